//! Settings for VMs, microVMs and storage pools.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use prism_daemon::GuestSettings;
use prism_types::Name;

use crate::{help, offers};

pub(crate) const FILE_KEYS: [&str; 8] = [
    "vm_driver",
    "microvm_driver",
    "allow_emulation",
    "allow_nested_virtualization",
    "microvm_kernel",
    "microvm_modules",
    "libvirt_uri",
    "storage_pool",
];

// Both the flags and the keys of the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct GuestArgs {
    /// Accept `vm` workloads, if this machine can run them [default: true]
    #[arg(long, global = true, env = "PRISM_VM_DRIVER", value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::GUESTS)]
    vm_driver: Option<bool>,
    /// Accept `microvm` workloads and `isolation: microvm`, if this machine can run them [default: true]
    #[arg(long, global = true, env = "PRISM_MICROVM_DRIVER", value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::GUESTS)]
    microvm_driver: Option<bool>,
    /// Without KVM, run guests on a CPU emulated by QEMU, which is many times slower [default: false]
    #[arg(
        long,
        global = true,
        env = "PRISM_ALLOW_EMULATION",
        value_name = "BOOL"
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::GUESTS)]
    allow_emulation: Option<bool>,
    /// Let microVMs run their own VMs, which exposes more of the host's KVM to them [default: false]
    #[arg(
        long,
        global = true,
        env = "PRISM_ALLOW_NESTED_VIRTUALIZATION",
        value_name = "BOOL"
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::GUESTS)]
    allow_nested_virtualization: Option<bool>,
    /// Boot microVMs with this Linux kernel [default: the distribution's, in /boot]
    #[arg(long, global = true, env = "PRISM_MICROVM_KERNEL", value_name = "FILE")]
    #[arg(help_heading = help::GUESTS)]
    pub(crate) microvm_kernel: Option<PathBuf>,
    /// Load that kernel's modules from this directory, which contains modules.dep [default: in /lib/modules]
    #[arg(long, global = true, env = "PRISM_MICROVM_MODULES", value_name = "DIR")]
    #[arg(help_heading = help::GUESTS)]
    pub(crate) microvm_modules: Option<PathBuf>,
    /// Run `vm` workloads through this local libvirt, such as qemu:///system [default: run QEMU directly]
    #[arg(long, global = true, env = "PRISM_LIBVIRT_URI", value_name = "URI")]
    #[arg(help_heading = help::GUESTS)]
    libvirt_uri: Option<String>,
    /// Offer a directory for the disks of VMs; can be repeated [default: the pool `default`, in the data directory]
    #[arg(
        long,
        global = true,
        env = "PRISM_STORAGE_POOL",
        value_name = "NAME=DIR"
    )]
    #[arg(value_delimiter = ',', help_heading = help::GUESTS)]
    storage_pool: Vec<String>,
}

pub(crate) fn read(flags: GuestArgs, file: GuestArgs) -> Result<GuestSettings, String> {
    let libvirt_uri = flags.libvirt_uri.or(file.libvirt_uri);
    if let Some(uri) = &libvirt_uri {
        GuestSettings::check_libvirt_uri(uri).map_err(|why| format!("--libvirt-uri: {why}"))?;
    }
    let kernel = flags.microvm_kernel.or(file.microvm_kernel);
    let modules = flags.microvm_modules.or(file.microvm_modules);
    Ok(GuestSettings {
        vm: flags.vm_driver.or(file.vm_driver).unwrap_or(true),
        microvm: flags.microvm_driver.or(file.microvm_driver).unwrap_or(true),
        allow_emulation: flags
            .allow_emulation
            .or(file.allow_emulation)
            .unwrap_or(false),
        allow_nested_virtualization: flags
            .allow_nested_virtualization
            .or(file.allow_nested_virtualization)
            .unwrap_or(false),
        kernel: checked_path("--microvm-kernel", kernel, "file", Path::is_file)?,
        modules: checked_path("--microvm-modules", modules, "directory", Path::is_dir)?,
        libvirt_uri,
        pools: pools(match flags.storage_pool.is_empty() {
            true => &file.storage_pool,
            false => &flags.storage_pool,
        })?,
    })
}

/// The driver reports a missing path, so that a kernel upgrade cannot prevent the node's start.
fn checked_path(
    flag: &str,
    path: Option<PathBuf>,
    noun: &str,
    has_type: fn(&Path) -> bool,
) -> Result<Option<PathBuf>, String> {
    match path {
        Some(path) if path.exists() && !has_type(&path) => {
            Err(format!("{flag}: {} is not a {noun}", path.display()))
        }
        path => path
            .map(std::path::absolute)
            .transpose()
            .map_err(|e| format!("{flag}: {e}")),
    }
}

fn pools(given: &[String]) -> Result<BTreeMap<Name, PathBuf>, String> {
    let mut pools = BTreeMap::new();
    for text in given {
        let (name, path, found) = offers::parse_named_path("--storage-pool", text)?;
        if found.is_some_and(|kind| !kind.is_dir()) {
            return Err(format!("--storage-pool {text}: expected a directory"));
        }
        if pools.insert(name, path).is_some() {
            return Err(format!("--storage-pool {text}: duplicate pool name"));
        }
    }
    Ok(pools)
}
