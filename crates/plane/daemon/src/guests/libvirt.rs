//! Opens the libvirt backend, and stops its VMs, which do not end with the supervisor.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use prism_driver::{Driver, DriverResult};
use prism_driver_vm::backend::VmBackend;
use prism_driver_vm::libvirt::{LibvirtBackend, LibvirtConfig, SidecarJails, check_uri};
use prism_driver_vm::{StorageRoots, VmConfig, VmDriver};
use prism_types::NodeId;

use super::{GuestSettings, VM_DIR};
use crate::drivers::{block_on, destroy_runs, stop_runs};
use crate::identity;

/// Records the URI for `prismd end`, which runs without the node's settings.
const URI_FILE: &str = "worker/libvirt-uri";

impl GuestSettings {
    /// Checks the form of a libvirt URI.
    ///
    /// # Errors
    /// If it names no local QEMU driver.
    pub fn check_libvirt_uri(uri: &str) -> Result<(), String> {
        check_uri(uri)
    }
}

pub(super) fn backend(
    uri: &str,
    node: NodeId,
    data: &Path,
    allow_emulation: bool,
    sidecars: Option<SidecarJails>,
) -> DriverResult<Arc<dyn VmBackend>> {
    let config = LibvirtConfig {
        uri: uri.to_owned(),
        node,
        data_dir: data.to_owned(),
        dir: data.join(VM_DIR).join("libvirt"),
        allow_emulation,
    };
    Ok(Arc::new(LibvirtBackend::open(config, sidecars)?))
}

pub(super) fn record_uri(data: &Path, uri: Option<&str>) -> io::Result<()> {
    let path = data.join(URI_FILE);
    let old = fs::read_to_string(&path).ok();
    if old.as_deref() == uri {
        return Ok(());
    }
    if let Some(old) = old {
        tracing::warn!(
            "--libvirt-uri has changed, so this node no longer manages its VMs on {old}; stop any that remain with virsh"
        );
    }
    match uri {
        Some(uri) => fs::write(path, uri),
        None => fs::remove_file(path),
    }
}

/// Stops the libvirt VMs of a stopped node, and undefines them if `remove` is set. Returns how many
/// were running. Blocks.
///
/// # Errors
/// If the node uses libvirt, and it is unreachable or does not stop them.
pub fn end_libvirt_vms(data: &Path, remove: bool) -> Result<usize, String> {
    let path = data.join(URI_FILE);
    if !path.exists() {
        return Ok(0);
    }
    let ended = block_on(async {
        let uri = fs::read_to_string(&path)?;
        let node = identity::kept(data)?.ok_or("node.json is missing")?.id;
        let config = VmConfig {
            roots: StorageRoots::new(data),
            // The pools are unknown here, so a used image could look unused.
            expires_images: false,
            ..VmConfig::new(data.join(VM_DIR))
        };
        let driver = VmDriver::open(config, backend(&uri, node, data, true, None)?)?;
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
