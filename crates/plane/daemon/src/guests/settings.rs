//! Settings of the VM and microVM drivers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use prism_driver_microvm::MicroVmConfig;
use prism_types::Name;

/// Settings of the VM and microVM drivers. By default both are off.
#[derive(Clone, Debug, Default)]
pub struct GuestSettings {
    /// Whether the node accepts VMs.
    pub vm: bool,
    /// Whether the node accepts microVMs.
    pub microvm: bool,
    /// Whether guests may run without KVM.
    pub allow_emulation: bool,
    /// The kernel of microVMs. `None` is the distribution's.
    pub kernel: Option<PathBuf>,
    /// The directory of that kernel's modules.
    pub modules: Option<PathBuf>,
    /// The libvirt that runs VMs. `None` runs QEMU directly.
    pub libvirt_uri: Option<String>,
    /// Storage pools. The pool `default` is in the data directory unless it is listed.
    pub pools: BTreeMap<Name, PathBuf>,
}

impl GuestSettings {
    /// Reads the variables that apply without `prismd`: emulation, kernel, modules and libvirt.
    ///
    /// # Errors
    /// If a value is invalid.
    pub fn from_env() -> Result<Self, String> {
        let value = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let path = |name: &str| {
            value(name)
                .map(std::path::absolute)
                .transpose()
                .map_err(|e| format!("{name}: {e}"))
        };
        let switch = value("PRISM_ALLOW_EMULATION").unwrap_or_default();
        let allow_emulation = match switch.to_string_lossy().to_lowercase().as_str() {
            "1" | "true" | "t" | "yes" | "y" | "on" => true,
            "" | "0" | "false" | "f" | "no" | "n" | "off" => false,
            other => {
                return Err(format!(
                    "PRISM_ALLOW_EMULATION: expected true or false, found {other:?}"
                ));
            }
        };
        Ok(Self {
            allow_emulation,
            kernel: path("PRISM_MICROVM_KERNEL")?,
            modules: path("PRISM_MICROVM_MODULES")?,
            libvirt_uri: value("PRISM_LIBVIRT_URI").map(|uri| uri.to_string_lossy().into_owned()),
            ..Self::default()
        })
    }

    pub(super) fn microvm_config(&self, worker_dir: &Path, cache_dir: &Path) -> MicroVmConfig {
        let mut config = MicroVmConfig::new(worker_dir.to_owned(), cache_dir.join("microvm-cache"));
        config.enabled = self.microvm;
        config.allow_emulation = self.allow_emulation;
        config.kernel.clone_from(&self.kernel);
        config.modules.clone_from(&self.modules);
        config
    }
}
