//! Decides which guest drivers a node needs, and opens the VM driver.

mod checks;
mod libvirt;
mod settings;

use std::cell::LazyCell;
use std::path::Path;
use std::sync::Arc;

use prism_driver::DriverResult;
use prism_driver_microvm::MicroVmConfig;
use prism_driver_native::EventRouter;
use prism_driver_vm::backend::VmBackend;
use prism_driver_vm::libvirt::SidecarJails;
use prism_driver_vm::{QemuBackend, StorageRoots, VmConfig, VmDriver};
use prism_runtime::{HostFiles, Runtime, make_own};
use prism_spec::{VmDisk, VmSpec};
use prism_types::NodeId;
use prism_vm_protocol::machine::MonitorKind;
use prism_vmm::probe;

use crate::{NodeConfig, NodeError};

pub use libvirt::end_libvirt_vms;
pub use settings::GuestSettings;

const VM_DIR: &str = "worker/vm";
pub(crate) const MICROVM_DIR: &str = "worker/microvm";
const DEFAULT_POOL_DIR: &str = "worker/pool";

/// The guest drivers to open. An open driver that cannot start guests counts as an outage, so a
/// host that is not set up for guests gets none. A driver that may have guests is always opened.
pub(crate) struct GuestDrivers {
    pub(crate) vm: bool,
    pub(crate) microvm: Option<MicroVmConfig>,
}

/// Selects the drivers, and adds their pools to the worker's settings. Starts no process.
pub(crate) fn select(
    config: &NodeConfig,
    worker: &mut prism_worker::Config,
) -> Result<GuestDrivers, NodeError> {
    let (settings, data) = (&config.guests, &config.data_dir);
    let has_kvm = LazyCell::new(|| probe::accelerator(false).is_ok());
    let can_use = |kind: MonitorKind| {
        settings.allow_emulation
            || (probe::find_program(probe::program_name(kind)).is_some() && *has_kvm)
    };
    let wants_vm = || {
        settings.libvirt_uri.is_some() || !settings.pools.is_empty() || can_use(MonitorKind::Qemu)
    };
    let wants_microvm = || settings.kernel.is_some() || probe::MONITORS.into_iter().any(can_use);
    let vm = has_files(&data.join(VM_DIR)) || (settings.vm && wants_vm());
    let microvm = has_files(&data.join(MICROVM_DIR)) || (settings.microvm && wants_microvm());
    if vm {
        let pool = data.join(DEFAULT_POOL_DIR);
        make_own(&worker.data_dir)
            .and_then(|()| make_own(&pool))
            .and_then(|()| libvirt::record_uri(data, settings.libvirt_uri.as_deref()))
            .map_err(|e| NodeError::Directory(worker.data_dir.display().to_string(), e))?;
        worker
            .storage_pools
            .extend(storage_roots(data, settings).pools);
        if !settings.vm {
            worker.disabled_kinds.push(VmSpec::KIND.to_owned());
        }
    }
    let skip_reseed = prism_faults::point!("node.microvm.reseed")
        .inspect_err(|e| tracing::warn!("restored microVMs will share random numbers: {e}"))
        .is_err();
    let microvm = microvm.then(|| MicroVmConfig {
        skip_reseed,
        ..settings.microvm_config(&worker.data_dir, &worker.cache_dir)
    });
    Ok(GuestDrivers { vm, microvm })
}

fn storage_roots(data: &Path, settings: &GuestSettings) -> StorageRoots {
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

pub(crate) fn open_vm(
    config: &NodeConfig,
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    files: Arc<dyn HostFiles>,
    router: &Arc<EventRouter>,
) -> DriverResult<VmDriver> {
    let (dir, allow_emulation) = (config.data_dir.join(VM_DIR), config.guests.allow_emulation);
    let backend: Arc<dyn VmBackend> = match &config.guests.libvirt_uri {
        Some(uri) => {
            let sidecars = SidecarJails::open(dir.join("sidecars"), runtime, files, router)?;
            libvirt::backend(uri, node, &config.data_dir, allow_emulation, Some(sidecars))?
        }
        None => Arc::new(QemuBackend::open(
            dir.join("runs"),
            allow_emulation,
            runtime,
            files,
            router,
        )?),
    };
    let mut settings = VmConfig::new(dir);
    settings.roots = storage_roots(&config.data_dir, &config.guests);
    settings.max_image_size = config.offers.max_image_size;
    VmDriver::open(settings, backend)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(guests: GuestSettings, existing: &[&str]) -> (GuestDrivers, prism_worker::Config) {
        let dir = tempfile::tempdir().unwrap();
        for path in existing {
            std::fs::create_dir_all(dir.path().join(path)).unwrap();
            std::fs::write(dir.path().join(path).join("record"), "").unwrap();
        }
        let mut config = NodeConfig::new(dir.path().to_owned());
        config.guests = guests;
        let mut worker = prism_worker::Config::new(
            NodeId::new(1, 1),
            "a".parse().unwrap(),
            dir.path().join("worker"),
        );
        (select(&config, &mut worker).unwrap(), worker)
    }

    #[test]
    fn only_a_node_with_the_vm_driver_has_a_default_pool() {
        for vm in [false, true] {
            let (drivers, worker) = selection(
                GuestSettings {
                    vm,
                    allow_emulation: true,
                    ..GuestSettings::default()
                },
                &[],
            );
            assert_eq!(
                (drivers.vm, worker.storage_pools.len()),
                (vm, usize::from(vm))
            );
        }
    }

    #[test]
    fn a_disabled_driver_still_manages_its_guests() {
        let (drivers, worker) = selection(GuestSettings::default(), &[VM_DIR, MICROVM_DIR]);
        assert!(drivers.vm && !drivers.microvm.unwrap().enabled);
        assert_eq!(worker.disabled_kinds, ["vm"]);
    }
}
