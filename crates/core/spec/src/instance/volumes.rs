//! The data that an instance keeps on its node, including the volumes that its image declares.

use prism_types::Name;

use super::InstanceSpec;
use crate::contents::digest;
use crate::paths::is_within;

/// Images declare these as volumes for temporary files, which must not tie an instance to a node.
const TEMPORARY: &[&str] = &["/tmp", "/var/tmp"];
/// The runtime provides these directories and everything below them.
const RUNTIME: &[&str] = &["/dev", "/proc", "/run", "/sys", "/var/run"];

/// Hexadecimal digits of each of the two hashes in a volume name.
const HASH_LEN: usize = 12;
/// Leaves space in a 63-byte name for the largest slot and both hashes.
const PREFIX_MAX: usize = 27;

impl crate::NamedVolume {
    /// Whether this is a managed volume, or becomes one at admission.
    pub fn is_managed(&self) -> bool {
        self.managed.is_some() || self.size.is_some()
    }
}

impl InstanceSpec {
    /// The image's `VOLUME` paths that need a managed volume, and the anonymous volumes, parents first.
    pub fn image_volumes(&self) -> Vec<&str> {
        if self
            .program()
            .is_none_or(|program| program.ignore_image_volumes)
        {
            return Vec::new();
        }
        let declared = self.resolved.image_config.volumes.iter();
        let mut paths: Vec<&str> = declared
            .map(String::as_str)
            .filter(|path| *path != "/" && !TEMPORARY.contains(path) && !self.has_mount_over(path))
            .chain(self.anonymous_volumes().map(String::as_str))
            .collect();
        paths.sort_unstable();
        paths
    }

    pub(crate) fn anonymous_volumes(&self) -> impl Iterator<Item = &String> {
        self.program()
            .into_iter()
            .flat_map(|program| &program.anonymous_volumes)
    }

    fn has_mount_over(&self, path: &str) -> bool {
        RUNTIME.iter().any(|at| is_within(path, at))
            || self.attached.paths.iter().any(|v| is_within(path, &v.at))
            || self.attached.volumes.iter().any(|v| is_within(path, &v.at))
            || self.project.trees.iter().any(|t| is_within(path, &t.at))
            || self.anonymous_volumes().any(|at| is_within(path, at))
            || self.mounts.iter().any(|m| is_within(path, &m.at))
            || self.options.tmpfs.iter().any(|m| is_within(path, &m.at))
    }

    /// Whether all replicas on a node mount a volume that may be writable.
    pub fn has_shared_writable_volume(&self) -> bool {
        self.attached.paths.iter().any(|v| !v.read_only)
            || self
                .attached
                .volumes
                .iter()
                .any(|v| v.read_only != Some(true))
    }

    /// Names the first data that the instance keeps on its node outside managed volumes.
    /// `is_writable` says whether the node allows writing to a volume that it offers.
    pub fn unmanaged_data(&self, is_writable: impl Fn(&Name) -> bool) -> Option<String> {
        if let Some(disk) = self.vm().and_then(|vm| vm.disks.first()) {
            return Some(format!("disk {}", disk.name));
        }
        if let Some(volume) = self.attached.paths.iter().find(|v| !v.read_only) {
            return Some(format!("host path {}", volume.path));
        }
        let mut volumes = self.attached.volumes.iter();
        volumes
            .find(|v| !v.is_managed() && v.read_only != Some(true) && is_writable(&v.name))
            .map(|volume| format!("volume {}", volume.name))
    }

    /// Whether the runtime can kill the instance when a lease expires, even if the daemon is dead.
    pub fn supports_lease(&self) -> bool {
        matches!(
            self.kind,
            crate::KindSpec::Process(_) | crate::KindSpec::Container(_)
        )
    }

    /// Whether the instance writes data that its replacement needs, and that stays on the node.
    pub fn has_node_data(&self) -> bool {
        self.has_shared_writable_volume()
            || !self.image_volumes().is_empty()
            || (self.vm().is_some() && !self.fetch_only)
    }
}

/// The name of the managed volume for one `VOLUME` path of one replica: `WORKLOAD-SLOT-HASHES`.
/// Existing data is found by this name, so the format must not change.
pub fn image_volume_name(workload: &Name, slot: u32, path: &str) -> Name {
    let (owner, path) = (short_hash(workload.as_str()), short_hash(path));
    let name = format!("{}-{slot}-{owner}{path}", prefix(workload));
    name.parse()
        .expect("the parts are valid and at most 63 bytes long")
}

/// Whether `volume`, a name without its namespace, is an [`image_volume_name`] of `workload`.
pub fn is_image_volume_of(workload: &Name, volume: &str) -> bool {
    split_name(volume).is_some_and(|(start, _, hashes)| {
        start == prefix(workload) && hashes.starts_with(&short_hash(workload.as_str()))
    })
}

/// The slot in `volume`, if that has the form of an [`image_volume_name`].
pub fn image_volume_slot(volume: &str) -> Option<u32> {
    split_name(volume).map(|(_, slot, _)| slot)
}

fn split_name(volume: &str) -> Option<(&str, u32, &str)> {
    let (rest, hashes) = volume.rsplit_once('-')?;
    let (start, slot) = rest.rsplit_once('-')?;
    (hashes.len() == 2 * HASH_LEN).then_some((start, slot.parse().ok()?, hashes))
}

fn prefix(workload: &Name) -> &str {
    let name = workload.as_str();
    name.get(..PREFIX_MAX).unwrap_or(name)
}

fn short_hash(text: &str) -> String {
    digest(text.as_bytes())[..HASH_LEN].to_owned()
}
