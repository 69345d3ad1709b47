//! Decides which guest drivers a node needs.

mod checks;
mod libvirt;
mod settings;

use std::cell::LazyCell;
use std::path::Path;

use prism_driver_microvm::MicroVmConfig;
use prism_driver_vm::StorageRoots;
use prism_runtime::create_dir_with_own_group;
use prism_spec::{VmDisk, VmSpec};
use prism_vm_protocol::machine::MonitorKind;
use prism_vmm::probe;

use crate::{NodeConfig, NodeError};

pub use libvirt::{LIBVIRT_URI_FILE, libvirt_backend};
pub use settings::GuestSettings;

/// The VM driver's directory, relative to the data directory.
pub const VM_DIR: &str = "worker/vm";
/// The microVM driver's directory, relative to the data directory.
pub const MICROVM_DIR: &str = "worker/microvm";
const DEFAULT_POOL_DIR: &str = "worker/pool";

/// The guest drivers to open. An open driver that cannot start guests counts as an outage, so a
/// host that is not set up for guests gets none. A driver that may have guests is always opened.
#[derive(Debug)]
pub struct GuestDrivers {
    /// Whether to open the VM driver.
    pub vm: bool,
    /// The settings of the microVM driver, if it is needed.
    pub microvm: Option<MicroVmConfig>,
}

/// Selects the drivers, and adds their pools to the worker's settings. Starts no process.
pub fn select(
    config: &NodeConfig,
    worker: &mut prism_worker::Config,
) -> Result<GuestDrivers, NodeError> {
    let (settings, data) = (&config.guests, &config.data_dir);
    let has_kvm = LazyCell::new(|| probe::accelerator(false).is_ok());
    let can_use = |kind: MonitorKind| {
        settings.allow_emulation
            || (probe::find_program(probe::program_name(kind)).is_some() && *has_kvm)
    };
    let configures_vm = settings.libvirt_uri.is_some() || !settings.pools.is_empty();
    let needs_vm = has_files(&data.join(VM_DIR)) || (settings.vm && configures_vm);
    let needs_microvm =
        has_files(&data.join(MICROVM_DIR)) || (settings.microvm && settings.kernel.is_some());
    let vm = needs_vm || (settings.vm && can_use(MonitorKind::Qemu));
    let microvm = needs_microvm || (settings.microvm && probe::MONITORS.into_iter().any(can_use));
    for (kind, is_needed) in [
        (VmSpec::KIND, needs_vm),
        (prism_spec::MicroVmSpec::KIND, needs_microvm),
    ] {
        worker
            .optional_kinds
            .extend((!is_needed).then(|| kind.to_owned()));
    }
    if vm {
        let pool = data.join(DEFAULT_POOL_DIR);
        create_dir_with_own_group(&worker.data_dir)
            .and_then(|()| create_dir_with_own_group(&pool))
            .and_then(|()| libvirt::record_uri(data, settings.libvirt_uri.as_deref()))
            .map_err(|e| NodeError::Directory(worker.data_dir.display().to_string(), e))?;
        worker
            .storage_pools
            .extend(storage_roots(data, settings).pools);
        if !settings.vm {
            worker.disabled_kinds.push(VmSpec::KIND.to_owned());
        }
    }
    let skip_reseed = prism_failpoints::point!("node.microvm.reseed")
        .inspect_err(|e| tracing::warn!("restored microVMs will share random numbers: {e}"))
        .is_err();
    let microvm = microvm.then(|| MicroVmConfig {
        skip_reseed,
        ..settings.microvm_config(&worker.data_dir, &worker.cache_dir)
    });
    Ok(GuestDrivers { vm, microvm })
}

/// Returns the storage pools of a node, including the default pool.
pub fn storage_roots(data: &Path, settings: &GuestSettings) -> StorageRoots {
    let mut roots = StorageRoots::new(data);
    let name = VmDisk::DEFAULT_POOL.parse().expect("the name is valid");
    roots.pools.insert(name, data.join(DEFAULT_POOL_DIR));
    roots.pools.extend(settings.pools.clone());
    roots
}

fn has_files(dir: &Path) -> bool {
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .any(|entry| !entry.file_type().is_ok_and(|kind| kind.is_dir()) || has_files(&entry.path()))
}
