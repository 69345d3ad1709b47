//! Rules out nodes whose virtual machine monitors lack a feature that a guest (a VM or microVM) needs.

use prism_spec::{Attachments, ContentSource, ImageRef, InstanceSpec, MicroVmSpec, VolumeSpec};
use prism_types::driver_feature::{
    FRACTIONAL_CPUS, NAMED_NETWORKS, NETWORK_RULES, SERVICE_NETWORK, SHARED_DIRECTORIES,
};

use crate::{NodeMismatch, NodeRecord};

/// The data format of the first release whose workers restrict image downloads.
const ADDRESS_POLICY_FORMAT: u32 = 4;
/// The data format of the first release whose workers run agents in microVMs.
const GUEST_AGENT_FORMAT: u32 = 4;

impl NodeRecord {
    /// Whether the node's worker is too old to keep this VM's image download away from private addresses.
    pub fn cannot_restrict_download(&self, spec: &InstanceSpec) -> bool {
        let image = spec.vm().and_then(|vm| vm.image.as_ref());
        spec.resolved.public_only
            && image.is_some_and(|image| image.file_path().is_none())
            && (1..ADDRESS_POLICY_FORMAT).contains(&self.facts.data_format)
    }
}

fn lacks_feature(
    node: &NodeRecord,
    kind: &str,
    feature: &str,
    setting: &str,
) -> Option<NodeMismatch> {
    let driver = node.offers.drivers.get(kind)?;
    driver.missing_features.contains(feature).then(|| {
        let monitors = Vec::from_iter(driver.monitors.keys().map(String::as_str)).join(" or ");
        NodeMismatch::other(format!(
            "does not support {setting}, because its {kind} driver uses {monitors}"
        ))
    })
}

pub(crate) fn guest_mismatch(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    if !spec.is_guest() {
        return None;
    }
    if node.cannot_restrict_download(spec) {
        return Some(NodeMismatch::other(
            "needs an upgrade to run VMs applied without the private-network right",
        ));
    }
    if spec.agent.is_some() && (1..GUEST_AGENT_FORMAT).contains(&node.facts.data_format) {
        return Some(NodeMismatch::other(
            "needs an upgrade to run agents in microVMs",
        ));
    }
    let (kind, attached) = (spec.kind.name(), &spec.attached);
    // A VM's `service.ports` include the targets of its workload's `publish` and `routes`.
    let has_ports = spec.service.is_required() || !attached.publish.is_empty();
    let has_named_network = spec.vm().is_some_and(|vm| vm.has_named_network());
    let has_fraction = !spec.resources.cpu.0.is_multiple_of(1000);
    let mounts_tree = spec
        .mounts
        .iter()
        .any(|mount| matches!(&mount.source, ContentSource::Tree { path, .. } if path.is_empty()));
    let needs = [
        (
            !attached.network.is_empty(),
            NETWORK_RULES,
            "`network` rules",
        ),
        (!attached.services.is_empty(), NETWORK_RULES, "`services`"),
        (
            spec.needs_filtered_network(),
            NETWORK_RULES,
            "VMs applied without the private-network right",
        ),
        (has_ports, SERVICE_NETWORK, "`ports`, `publish` or `routes`"),
        (has_named_network, NAMED_NETWORKS, "libvirt `networks`"),
        (
            has_fraction,
            FRACTIONAL_CPUS,
            "a fraction in `resources.cpu`",
        ),
        (spec.agent.is_some(), SHARED_DIRECTORIES, "agents"),
        (mounts_tree, SHARED_DIRECTORIES, "directories in `mounts`"),
    ];
    needs
        .into_iter()
        .filter(|(is_needed, ..)| *is_needed)
        .find_map(|(_, feature, setting)| lacks_feature(node, kind, feature, setting))
        .or_else(|| lacks_host_image(node, kind, spec.image()))
        .or_else(|| lacks_shared_volumes(node, kind, &[], attached))
}

pub(crate) fn lacks_host_image(
    node: &NodeRecord,
    kind: &str,
    image: &ImageRef,
) -> Option<NodeMismatch> {
    if kind != MicroVmSpec::KIND || *image != ImageRef::Host {
        return None;
    }
    lacks_feature(node, kind, SHARED_DIRECTORIES, "`image: host`")
}

/// Why the node's driver for `kind` cannot mount these volumes. A read-only path or subpath passes,
/// because it may be a single file, which every driver can copy.
pub fn lacks_shared_volumes(
    node: &NodeRecord,
    kind: &str,
    paths: &[VolumeSpec],
    attached: &Attachments,
) -> Option<NodeMismatch> {
    let shares_path = paths
        .iter()
        .chain(&attached.paths)
        .any(|path| !path.read_only);
    let shares_volume = attached.volumes.iter().any(|volume| {
        let is_managed = volume.managed.is_some() || volume.size.is_some();
        let is_writable = volume.read_only.map_or(is_managed, |read_only| !read_only);
        is_writable || volume.subpath.as_deref().is_none_or(str::is_empty)
    });
    if !shares_path && !shares_volume {
        return None;
    }
    lacks_feature(node, kind, SHARED_DIRECTORIES, "directories in `volumes`")
}
