//! Checks whether a node can run a job or instance, ignoring free capacity. Used by both the scheduler and `decide`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use prism_spec::{
    Attachments, Constraint, ImageRef, InstanceSpec, IsolationSpec, JobSpec, KindSpec, MicroVmSpec,
    VmSpec,
};
use prism_types::{FailureCause, MilliGpu, Right, VolumeAccess, driver_feature};

use super::gpu_fit::lacks_gpus;
use super::guest_fit::{guest_mismatch, lacks_host_image, lacks_shared_volumes};
use super::model_fit::lacks_model_support;
use super::stage_fit::lacks_stage_support;
use crate::NodeRecord;
use crate::pools::pool_node_mismatch;

/// Why a node cannot run some work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeMismatch {
    /// The cause, if clients can act on it.
    pub cause: Option<FailureCause>,
    /// A phrase that follows the node's name.
    pub message: String,
}

impl NodeMismatch {
    /// Creates a mismatch with a machine-readable cause.
    pub fn new(cause: FailureCause, message: impl Into<String>) -> Self {
        Self {
            cause: Some(cause),
            message: message.into(),
        }
    }

    /// The node still has an outdated copy of a volume that the work would create there.
    pub fn old_copy(node: &NodeRecord, volume: &str) -> Self {
        let message = format!(
            "has an old copy of the volume {volume} (delete it with prismctl volume rm {volume} --node {})",
            node.name
        );
        Self::new(FailureCause::VolumeMissing, message)
    }

    /// Creates a mismatch with only a message.
    pub fn other(message: impl Into<String>) -> Self {
        Self {
            cause: None,
            message: message.into(),
        }
    }
}

impl fmt::Display for NodeMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Why `node` can never run a task of this job; `None` if it can.
pub fn infeasible_reason(node: &NodeRecord, spec: &JobSpec) -> Option<NodeMismatch> {
    if let Some(mismatch) = pool_node_mismatch(node, &spec.namespace, &spec.attached) {
        return Some(mismatch);
    }
    if let Some(mismatch) = lacks_stage_support(node, spec) {
        return Some(mismatch);
    }
    if spec.project.needs_format_5()
        && crate::DataFormat::from_reported(node.facts.data_format) < crate::DataFormat::Turns
    {
        let message = "needs an upgrade for `map.columns`, `flags` and `objective.pattern`, and for pipelines";
        return Some(NodeMismatch::other(message));
    }
    if !spec.volumes.is_empty() && !node.rights().contains(Right::HostPaths) {
        return Some(NodeMismatch::new(FailureCause::NodePolicy, NO_HOST_DIRS));
    }
    if spec.has_gpus()
        && let Some(gpu_max) = node.offers.gpu_piece
        && spec.resources.gpu > gpu_max
    {
        let message = format!(
            "has at most {gpu_max} gpu available to one task: the rest is held by sandboxes, or by another `prismctl run` or prismd of the same user"
        );
        return Some(NodeMismatch::other(message));
    }
    lacks_isolation_or_image(node, &spec.image, spec.isolation)
        .or_else(|| lacks_gpus(node, &spec.attached.placement, spec.resources.gpu))
        .or_else(|| lacks_attached(node, &spec.attached))
        .or_else(|| {
            let kind = spec.isolation.guest_kind()?;
            lacks_shared_volumes(node, kind, &spec.volumes, &spec.attached)
        })
}

impl NodeRecord {
    /// Whether the node's version starts a service proxy when it is borrowed.
    fn can_host_borrowed_replicas(&self) -> bool {
        crate::DataFormat::from_reported(self.facts.data_format) >= crate::DataFormat::Volumes
    }

    /// Whether the worker can list an instance's own files, and move them into a volume.
    pub fn supports_own_files(&self) -> bool {
        crate::DataFormat::from_reported(self.facts.data_format) >= crate::DataFormat::Turns
    }

    /// Whether the worker can read a spec that has `network_updates`.
    pub fn supports_network_updates(&self) -> bool {
        crate::DataFormat::from_reported(self.facts.data_format) >= crate::DataFormat::Turns
    }

    /// Whether the files that `spec` writes outside volumes would be lost whenever it stops.
    pub(crate) fn keeps_files_in_memory(&self, spec: &InstanceSpec) -> bool {
        let driver = self.offers.drivers.get(spec.required_kind());
        driver.is_some_and(|it| it.missing_features.contains(driver_feature::FILES_ON_DISK))
    }
}

/// Why `node` can never run an instance; `None` if it can.
pub fn instance_mismatch(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    if let Some(mismatch) = pool_node_mismatch(node, &spec.namespace, &spec.attached) {
        return Some(mismatch);
    }
    if node.pool.is_some() && spec.may_have_app_database() {
        return Some(NodeMismatch::other(crate::pools::NO_WRITABLE_APPS));
    }
    if spec.may_have_app_database() && node.keeps_files_in_memory(spec) {
        return Some(NodeMismatch::other(
            "keeps files in memory, so it runs an app only with `read_only: true`; move its data directory to a local file system",
        ));
    }
    if node.pool.is_some() && !node.can_host_borrowed_replicas() {
        return Some(NodeMismatch::other(
            "needs a newer prismd to run workloads for a pool",
        ));
    }
    if spec.file_mounts().next().is_some() && !node.supports_own_files() {
        return Some(NodeMismatch::other(
            "needs an upgrade to mount a volume for one file",
        ));
    }
    if spec.pause.idle.is_some() && node.facts.isolation && !node.can_pause_idle(spec) {
        return Some(NodeMismatch::other(
            "cannot pause an idle sandbox of this kind; upgrade the node, or remove `pause.idle`",
        ));
    }
    if spec.needs_isolation() && !node.facts.isolation {
        return Some(NodeMismatch::new(
            FailureCause::SandboxUnavailable,
            NO_SANDBOXES,
        ));
    }
    if let Some((right, setting)) = spec.vm().and_then(|vm| vm.denied_setting(node.rights())) {
        let message = format!("does not allow {setting}; start it with --allow {right}");
        return Some(NodeMismatch::new(FailureCause::NodePolicy, message));
    }
    driver_mismatch(node, spec)
        .or_else(|| lacks_monitor(node, spec))
        .or_else(|| guest_mismatch(node, spec))
        .or_else(|| lacks_storage_pool(node, spec))
        .or_else(|| has_old_image_volume(node, spec))
        .or_else(|| lacks_host_programs(node, uses_host_image(spec)))
        .or_else(|| lacks_image(node, spec.image()))
        .or_else(|| built_image_mismatch(node, spec.resolved.image.as_ref()?))
        .or_else(|| lacks_gpus(node, &spec.attached.placement, spec.resources.gpu))
        .or_else(|| lacks_attached(node, &spec.attached))
}

/// Checks that the node has a working driver for `kind`. `required` is the driver's name in the node's offers.
fn lacks_driver(node: &NodeRecord, kind: &str, required: &str) -> Option<NodeMismatch> {
    let driver = node.offers.drivers.get(required);
    if let Some(error) = driver.and_then(|driver| driver.error.as_ref()) {
        return Some(NodeMismatch::other(format!(
            "cannot use its {kind} driver: {error}"
        )));
    }
    if !node.offers.kinds.contains(required) {
        let hint = match kind {
            VmSpec::KIND | MicroVmSpec::KIND => NO_GUESTS,
            _ => "",
        };
        return Some(NodeMismatch::other(format!(
            "has no driver for the kind {kind}{hint}"
        )));
    }
    None
}

fn driver_mismatch(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    let (kind, required) = (spec.kind.name(), spec.required_kind());
    let driver = node.offers.drivers.get(required);
    if let Some(mismatch) = lacks_driver(node, kind, required) {
        return Some(mismatch);
    }
    if let Some(setting) = spec.privileged_setting()
        && driver.is_none_or(|driver| !driver.privileged)
    {
        return Some(NodeMismatch::new(
            FailureCause::NodePolicy,
            format!("does not allow privileged containers, which {setting} needs"),
        ));
    }
    // Nodes copy pulled images from each other, but not loaded ones or those of a Docker engine.
    if spec.resolved.local_image
        && let ImageRef::Named(pinned) = spec.image()
        && let Some((name, _)) = pinned.split_once('@')
        && !has_image(&node.facts.images, name)
        && !has_image(&node.facts.images, pinned)
    {
        let message =
            format!("lacks the loaded image {name} (load it there, or push it to a registry)");
        return Some(NodeMismatch::new(FailureCause::ImageMissing, message));
    }
    if spec.kind.has_own_image_store()
        && spec.resolved.local_image
        && let Some(id) = spec.resolved.image.as_ref().and_then(ImageRef::digest)
        && driver.is_none_or(|driver| !driver.local_images.contains(id))
    {
        let name = spec.written_image().unwrap_or(id);
        let message = format!(
            "lacks the local Docker image {name} (load it there, or push it to a registry)"
        );
        return Some(NodeMismatch::new(FailureCause::ImageMissing, message));
    }
    None
}

fn lacks_monitor(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    let KindSpec::MicroVm(microvm) = &spec.kind else {
        return None;
    };
    let (monitor, driver) = (microvm.monitor?, node.offers.drivers.get(spec.kind.name()));
    driver
        .is_none_or(|driver| !driver.monitors.contains_key(monitor.as_str()))
        .then(|| {
            NodeMismatch::other(format!(
                "cannot run {monitor} (run `prismctl doctor` on the node)"
            ))
        })
}

/// Rejects a node that has an outdated copy of one of the workload's image volumes. Workers find
/// these volumes by name, so the old copy would be mounted.
fn has_old_image_volume(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    let workload = spec.name.as_ref()?;
    node.offers.replaced_volumes.iter().find_map(|key| {
        let (namespace, name) = key.split_once('.')?;
        let is_own =
            namespace == spec.namespace.as_str() && prism_spec::is_image_volume_of(workload, name);
        is_own.then(|| NodeMismatch::old_copy(node, name))
    })
}

fn lacks_storage_pool(node: &NodeRecord, spec: &InstanceSpec) -> Option<NodeMismatch> {
    let mut pools = spec.pool_disks().map(|disk| disk.pool);
    let pool = pools.find(|pool| !node.offers.storage.pools.contains_key(*pool))?;
    Some(NodeMismatch::other(format!(
        "lacks the storage pool {pool} (add it with prismd --storage-pool {pool}=DIR)"
    )))
}

/// The value of a constraint or spread key: `node.name`, `node.id`, `node.arch` or a label.
pub fn node_value<'a>(node: &'a NodeRecord, key: &str) -> Option<Cow<'a, str>> {
    Some(match key {
        "node.name" => Cow::Borrowed(node.name.as_str()),
        "node.id" => Cow::Owned(node.id.to_string()),
        "node.arch" => Cow::Borrowed(node.facts.arch.as_str()),
        label => Cow::Borrowed(node.labels.get(label)?.as_str()),
    })
}

/// The first constraint that `node` does not meet.
pub fn unmet_constraint<'a>(
    node: &NodeRecord,
    attached: &'a Attachments,
) -> Option<&'a Constraint> {
    let mut constraints = attached.placement.constraints.iter();
    constraints.find(|constraint| match constraint.is_for_gpus() {
        true => !node
            .offers
            .gpu_devices
            .iter()
            .any(|it| constraint.accepts_gpu(it)),
        false => !constraint.matches(node_value(node, &constraint.key).as_deref()),
    })
}

const NO_SANDBOXES: &str = "cannot create sandboxes (run `prismctl doctor` on the node to see why; in a container, use docker run --security-opt seccomp=unconfined --security-opt apparmor=unconfined; with --allow-plain the node can run jobs that set `isolation: none`)";
const NO_HOST_IMAGE: &str = "cannot provide the default image, `host` (name another image, such as --image debian:stable-slim; `prismctl doctor` on the node shows why)";
const NO_GUESTS: &str =
    " (run `prismctl doctor` on the node; without KVM, prismd needs --allow-emulation)";
const NO_HOST_DIRS: &str = "does not allow mounting host directories (`volumes`); start it with --allow host-paths, or offer a named volume with --volume NAME=DIR";

/// The first constraint, newer setting, volume or device that rules out `node`.
pub fn lacks_attached(node: &NodeRecord, attached: &Attachments) -> Option<NodeMismatch> {
    if let Some(mismatch) = lacks_gpus(node, &attached.placement, MilliGpu::NONE) {
        return Some(mismatch);
    }
    if let Some(constraint) = unmet_constraint(node, attached) {
        return Some(NodeMismatch::other(format!(
            "does not meet the constraint {constraint}"
        )));
    }
    if let Some(mismatch) = lacks_model_support(node, attached) {
        return Some(mismatch);
    }
    if !attached.paths.is_empty() && !node.rights().contains(Right::HostPaths) {
        return Some(NodeMismatch::new(FailureCause::NodePolicy, NO_HOST_DIRS));
    }
    if !attached.inputs.is_empty() && node.offers.bucket.is_none() {
        return Some(NodeMismatch::other(
            "has no bucket to read `inputs` from (prismd --bucket)",
        ));
    }
    for volume in &attached.volumes {
        let name = &volume.name;
        let access = match &volume.managed {
            Some(key) => node
                .offers
                .managed_volumes
                .contains_key(key)
                .then_some(VolumeAccess::ReadWrite),
            None => node.offers.volumes.get(name).copied(),
        };
        match access {
            None if volume.managed.is_some() => {
                let message = format!(
                    "lacks the managed volume {name} (prismctl volume ls shows its node and whether it is lost; if it is not listed, submit or apply again)"
                );
                return Some(NodeMismatch::new(FailureCause::VolumeMissing, message));
            }
            None => {
                let message = format!(
                    "lacks the volume {name} (`volumes`: list them with prismctl volume ls; add one with prismd --volume {name}=DIR or prismctl volume create)"
                );
                return Some(NodeMismatch::new(FailureCause::VolumeMissing, message));
            }
            Some(VolumeAccess::ReadOnly) if volume.read_only == Some(false) => {
                let message = format!("does not allow writing to the volume {name} (`volumes`)");
                return Some(NodeMismatch::new(FailureCause::NodePolicy, message));
            }
            Some(_) => {}
        }
    }
    let name = attached
        .devices
        .iter()
        .find(|name| !node.offers.devices.contains_key(*name))?;
    let message = format!(
        "lacks the device {name} (`devices`: add it with prismd --device {name}=/dev/FILE)"
    );
    Some(NodeMismatch::new(FailureCause::DeviceMissing, message))
}

/// Why `node` can never run work with this image and isolation; `None` if it can.
pub fn lacks_isolation_or_image(
    node: &NodeRecord,
    image: &ImageRef,
    isolation: IsolationSpec,
) -> Option<NodeMismatch> {
    let uses_host = isolation.is_isolated() && *image == ImageRef::Host;
    lacks_isolation(node, isolation)
        .or_else(|| match isolation {
            IsolationSpec::MicroVm => lacks_host_image(node, MicroVmSpec::KIND, image),
            _ => None,
        })
        .or_else(|| lacks_host_programs(node, uses_host))
        .or_else(|| lacks_image(node, image))
}

/// Why `node` can never run work with this isolation, whatever its image; `None` if it can.
pub fn lacks_isolation(node: &NodeRecord, isolation: IsolationSpec) -> Option<NodeMismatch> {
    match isolation {
        IsolationSpec::None if !node.rights().contains(Right::Unsandboxed) => {
            Some(NodeMismatch::new(
                FailureCause::NodePolicy,
                "does not allow unsandboxed processes (prismd --allow unsandboxed)",
            ))
        }
        IsolationSpec::Sandbox | IsolationSpec::MicroVm if !node.facts.isolation => Some(
            NodeMismatch::new(FailureCause::SandboxUnavailable, NO_SANDBOXES),
        ),
        IsolationSpec::MicroVm => lacks_driver(node, MicroVmSpec::KIND, MicroVmSpec::KIND),
        _ => None,
    }
}

fn lacks_host_programs(node: &NodeRecord, uses_host: bool) -> Option<NodeMismatch> {
    (uses_host && node.offers.lacks_host_image)
        .then(|| NodeMismatch::new(FailureCause::SandboxUnavailable, NO_HOST_IMAGE))
}

/// Whether an instance is known to need the `host` image. A snapshot's image is known only to its node.
fn uses_host_image(spec: &InstanceSpec) -> bool {
    match spec.build_step() {
        Some(step) => step.root.has_host_base,
        None => {
            spec.needs_isolation() && spec.snapshot().is_none() && *spec.image() == ImageRef::Host
        }
    }
}

fn lacks_image(node: &NodeRecord, image: &ImageRef) -> Option<NodeMismatch> {
    match image {
        ImageRef::Named(name)
            if image.digest().is_none() && !has_image(&node.facts.images, name) =>
        {
            let message = match name.contains('/') {
                true => format!(
                    "lacks the image {name} (it could not be pulled at submission: load it, or resubmit)"
                ),
                false => format!("lacks the image {name}"),
            };
            Some(NodeMismatch::new(FailureCause::ImageMissing, message))
        }
        _ => built_image_mismatch(node, image),
    }
}

fn built_image_mismatch(node: &NodeRecord, image: &ImageRef) -> Option<NodeMismatch> {
    let prism_types::BuiltReference { name, arch, .. } = image.built()?;
    if !crate::images::copies::supports_built_images(node) {
        return Some(NodeMismatch::other(format!(
            "needs a newer prismd to run the built image {name}"
        )));
    }
    let own = &node.facts.arch;
    (own != arch).then(|| {
        NodeMismatch::other(format!(
            "is {own}, and the image {name} was built for {arch}"
        ))
    })
}

/// Whether `images` contains `name`, by digest, full name or short name. Nodes report names with a
/// tag, which defaults to `latest`.
pub fn has_image(images: &BTreeSet<String>, name: &str) -> bool {
    let short = name.strip_prefix("docker.io/").unwrap_or(name);
    let short = short.strip_prefix("library/").unwrap_or(short);
    let by_digest = |at| images.iter().any(|image| image.ends_with(&name[at..]));
    name.find('@').is_some_and(by_digest)
        || images.contains(name)
        || images.contains(short)
        || images.contains(&format!("{short}:latest"))
}
