//! The status that a driver reports for a running instance.

use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::Bytes;

const MAX_ADDRESSES: usize = 16;
const MAX_DISKS: usize = 32;
const MAX_TEXT_CHARS: usize = 300;

/// A driver's report on the current run. Each status replaces the previous one. The instance
/// manager, the protocol and the state copy it whole, so a new field needs no change there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct DriverStatus {
    /// The program that runs the guest: `qemu`, `firecracker`, `cloud-hypervisor` or `libvirt`.
    pub monitor: String,
    /// Whether the CPU is emulated in software.
    pub emulated: bool,
    /// Whether the guest has finished booting.
    pub ready: bool,
    /// The step of the boot that the guest has reached. Empty once it is ready.
    pub progress: String,
    /// The guest's own addresses.
    pub addresses: Vec<IpAddr>,
    /// Why no address is known.
    pub no_address_reason: String,
    /// Where the guest accepts SSH, as seen from its node.
    pub ssh: Option<SocketAddr>,
    /// Whether the monitor has paused the guest because the host's disk is full.
    pub paused_for_disk: bool,
    /// The guest's disks.
    pub disks: Vec<GuestDisk>,
}

/// The sizes of one disk of a guest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct GuestDisk {
    /// The disk's name in the spec.
    pub name: String,
    /// The size of the block device.
    pub size: Bytes,
    /// The total size of the file systems on it, if the guest reports them.
    pub filesystem_size: Option<Bytes>,
}

impl DriverStatus {
    /// Whether the fields about a guest apply.
    pub fn has_guest(&self) -> bool {
        !self.monitor.is_empty()
    }

    /// Truncates lists and text and removes control characters, because guests are untrusted.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.addresses.truncate(MAX_ADDRESSES);
        self.disks.truncate(MAX_DISKS);
        let names = self.disks.iter_mut().map(|disk| &mut disk.name);
        for text in names.chain([
            &mut self.monitor,
            &mut self.progress,
            &mut self.no_address_reason,
        ]) {
            *text = text
                .chars()
                .filter(|c| !c.is_control())
                .take(MAX_TEXT_CHARS)
                .collect();
        }
        self
    }

    /// Why the guest cannot do its work now, if it cannot.
    pub fn waiting_reason(&self) -> Option<String> {
        if self.paused_for_disk {
            Some("the guest is paused because the node's disk is full; it resumes when space is freed".to_owned())
        } else if self.ready || !self.has_guest() {
            None
        } else if self.progress.is_empty() {
            Some("the guest is booting".to_owned())
        } else {
            Some(format!("the guest is booting: {}", self.progress))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InstancePhase, InstanceStatus, named};

    #[test]
    fn the_status_keeps_its_released_key() {
        #[derive(Deserialize)]
        struct Released {
            guest: DriverStatus,
        }
        let mut status = InstanceStatus::new(1, InstancePhase::Gone);
        status.driver_status = Some(Box::default());
        let bytes = named::append(&status, Vec::new()).unwrap();
        let released: Released = named::decode(&bytes).unwrap();
        assert_eq!(released.guest, DriverStatus::default());
    }

    #[test]
    fn a_run_without_a_guest_does_not_wait_for_a_boot() {
        assert_eq!(DriverStatus::default().waiting_reason(), None);
    }

    #[test]
    fn text_and_lists_from_a_guest_are_bounded() {
        let status = DriverStatus {
            progress: "\u{1b}x\n".repeat(1000),
            addresses: vec![IpAddr::from([192, 0, 2, 1]); 1000],
            ..DriverStatus::default()
        }
        .bounded();
        assert_eq!(status.progress, "x".repeat(MAX_TEXT_CHARS));
        assert_eq!(status.addresses.len(), MAX_ADDRESSES);
    }
}
