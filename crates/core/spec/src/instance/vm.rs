//! The `vm` kind. CPUs and memory are in [`InstanceSpec::resources`].

use prism_types::{Millis, Right, Rights, is_default};
use serde::{Deserialize, Serialize};

use super::{InstanceSpec, KindSpec, VmDisk, VmImage, VmNetwork};

/// A virtual machine that boots from a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VmSpec {
    /// The initial content of the first disk. Without it, the first disk has a path.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image: Option<VmImage>,
    /// All disks, ordered by device. The guest boots from the first.
    pub disks: Vec<VmDisk>,
    /// Network interfaces. An empty list means one interface with DHCP.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: Vec<VmNetwork>,
    /// The account that cloud-init creates.
    #[serde(default, skip_serializing_if = "is_default")]
    pub login: Option<VmLogin>,
    /// User data for cloud-init, as text with LF line ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cloud_init: Option<String>,
    /// The firmware that boots the disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub firmware: VmFirmware,
    /// The time that the guest has to become ready.
    pub ready_timeout: Millis,
}

impl VmSpec {
    /// The name of this kind.
    pub const KIND: &str = "vm";
    /// The default of `ready_timeout`.
    pub const READY_TIMEOUT: Millis = Millis(600_000);

    /// Whether a second replica on the node would use the same address or write the same file.
    pub fn is_single(&self) -> bool {
        self.disks
            .iter()
            .any(|disk| disk.path().is_some() && !disk.read_only)
            || self
                .networks
                .iter()
                .any(|nic| nic.mac_address.is_some() || nic.ip_address.is_some())
    }

    /// Whether an interface joins a network other than `default`.
    pub fn has_named_network(&self) -> bool {
        self.networks
            .iter()
            .any(|nic| nic.network != VmNetwork::DEFAULT)
    }

    /// The field that opens a file or network of the node.
    pub fn host_access_field(&self) -> Option<&'static str> {
        self.host_access().next().map(|(_, field, _)| field)
    }

    /// The first setting that needs a right outside `allowed`, described for messages.
    pub fn denied_setting(&self, allowed: Rights) -> Option<(Right, &'static str)> {
        self.host_access()
            .map(|(right, _, setting)| (right, setting))
            .find(|(right, _)| !allowed.contains(*right))
    }

    /// The right, field and description of each setting that both the token and the node must allow.
    pub fn host_access(&self) -> impl Iterator<Item = (Right, &'static str, &'static str)> {
        let has_path = self.disks.iter().any(|disk| disk.path().is_some());
        let has_file = self
            .image
            .as_ref()
            .is_some_and(|image| image.file_path().is_some());
        [
            has_path.then_some((Right::HostPaths, "disks", "a disk's `path`")),
            self.has_named_network().then_some((
                Right::VmNetworks,
                "networks",
                "a network other than `default`",
            )),
            has_file.then_some((Right::HostPaths, "image", "a file:// image")),
        ]
        .into_iter()
        .flatten()
    }
}

/// The credentials of an account in the guest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct VmLogin {
    /// `None` is the image's default user.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// Public keys, as lines of `authorized_keys`.
    #[serde(skip_serializing_if = "is_default")]
    pub ssh_keys: Vec<String>,
    /// The name of the secret that holds the password.
    #[serde(skip_serializing_if = "is_default")]
    pub password_secret: Option<String>,
}

impl VmLogin {
    /// The password is staged like any secret, as this variable. Drivers must keep it out of the
    /// guest's environment.
    pub const PASSWORD_VARIABLE: &str = "PRISM_LOGIN_PASSWORD";
}

/// The firmware of a VM.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VmFirmware {
    /// A legacy BIOS.
    #[default]
    Bios,
    /// UEFI, with variables that last as long as the disks.
    Uefi,
}

impl InstanceSpec {
    /// The settings of a `vm`; `None` for other kinds.
    pub fn vm(&self) -> Option<&VmSpec> {
        match &self.kind {
            KindSpec::Vm(vm) => Some(vm),
            _ => None,
        }
    }

    /// Whether this VM joins the `default` network, but may not reach private addresses through it.
    pub fn needs_filtered_network(&self) -> bool {
        let is_default_network = |nic: &VmNetwork| nic.network == VmNetwork::DEFAULT;
        self.resolved.public_only
            && self.vm().is_some_and(|vm| {
                vm.networks.is_empty() || vm.networks.iter().any(is_default_network)
            })
    }

    /// Whether the instance has its own kernel.
    pub fn is_guest(&self) -> bool {
        self.kind.is_guest()
    }
}
