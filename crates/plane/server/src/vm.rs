//! Opens the VM driver, and stops its libvirt VMs, which do not end with the supervisor.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use prism_daemon::{
    DriverContext, LIBVIRT_URI_FILE, NodeConfig, VM_DIR, libvirt_backend, storage_roots,
    stored_node_id,
};
use prism_driver::{Driver, DriverResult};
use prism_driver_vm::backend::VmBackend;
use prism_driver_vm::libvirt::SidecarJails;
use prism_driver_vm::{QemuBackend, StorageRoots, VmConfig, VmDriver};

use crate::end::{block_on, destroy_runs, stop_runs};

pub(crate) fn driver(
    config: &NodeConfig,
    context: DriverContext<'_>,
) -> DriverResult<Arc<dyn Driver>> {
    let DriverContext {
        node,
        runtime,
        files,
        router,
    } = context;
    let (dir, allow_emulation) = (config.data_dir.join(VM_DIR), config.guests.allow_emulation);
    let backend: Arc<dyn VmBackend> = match &config.guests.libvirt_uri {
        Some(uri) => {
            let sidecars = SidecarJails::open(dir.join("sidecars"), runtime, files, router)?;
            libvirt_backend(uri, node, &config.data_dir, allow_emulation, Some(sidecars))?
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
    Ok(Arc::new(VmDriver::open(settings, backend)?))
}

/// Stops the libvirt VMs of a stopped node, and undefines them if `remove` is set. Returns how many
/// were running. Blocks.
///
/// # Errors
/// If the node uses libvirt, and it is unreachable or does not stop them.
pub fn end_libvirt_vms(data: &Path, remove: bool) -> Result<usize, String> {
    let path = data.join(LIBVIRT_URI_FILE);
    if !path.exists() {
        return Ok(0);
    }
    let ended = block_on(async {
        let uri = fs::read_to_string(&path)?;
        let node = stored_node_id(data)?.ok_or("node.json is missing")?;
        let config = VmConfig {
            roots: StorageRoots::new(data),
            // The pools are unknown here, so a used image could look unused.
            expires_images: false,
            ..VmConfig::new(data.join(VM_DIR))
        };
        let driver = VmDriver::open(config, libvirt_backend(&uri, node, data, true, None)?)?;
        let (ids, running) = stop_runs(&driver).await?;
        if remove {
            for id in &ids {
                driver.release(*id).await?;
            }
            destroy_runs(&driver, &ids).await?;
        }
        Ok(running)
    });
    ended.map_err(|e| {
        format!(
            "cannot stop this node's libvirt VMs: {e}; if it has none, delete {}",
            path.display()
        )
    })
}
