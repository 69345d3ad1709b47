//! Detects mount changes that would make a workload's existing data inaccessible. Compares a new
//! spec's mounts with those of the running or removed workload.

use prism_spec::{InstanceSpec, WorkloadSpec};

use super::DataEffect;
use super::DataEffect::{Abandon, Keep};
use super::mounts::{DataMount, MountSource, ROOT_DISK};

/// The effect on existing data, and an explanation for the user.
pub(super) type Finding = (DataEffect, String);

pub(super) struct MountChange<'a> {
    new: &'a InstanceSpec,
    old_mounts: Vec<DataMount<'a>>,
    new_mounts: Vec<DataMount<'a>>,
}

impl<'a> MountChange<'a> {
    pub(super) fn new(old_mounts: Vec<DataMount<'a>>, new: &'a InstanceSpec) -> Self {
        Self {
            new,
            old_mounts,
            new_mounts: DataMount::all(new),
        }
    }

    /// Whether the workload mounted this source before.
    pub(super) fn had(&self, source: MountSource<'_>) -> bool {
        self.old_mounts.iter().any(|it| it.source == source)
    }

    /// Detects a source that is now mounted at a parent or subdirectory of its old mount point,
    /// which changes the paths of its files.
    pub(super) fn shifted(&self, old: &DataMount<'_>) -> Option<Finding> {
        if old.is_among(&self.new_mounts) {
            return None;
        }
        let new = self.new_mounts.iter().find(|new| {
            new.source == old.source
                && new.covers(old.at) != old.covers(new.at)
                && !new.is_among(&self.old_mounts)
        })?;
        let detail = format!(
            "it moves from {} to {}, so its files are no longer at their paths",
            old.at, new.at
        );
        Some((Abandon, detail))
    }

    /// Detects a new mount that hides a subdirectory of an old one. This needs no user
    /// confirmation, because the subdirectory is usually new.
    pub(super) fn partly_hidden(&self, old: &DataMount<'_>) -> Option<Finding> {
        let new = self.new_mounts.iter().find(|new| {
            new.is_writable
                && old.covers(new.at)
                && !old.shows(new)
                && self.old_mounts.iter().all(|it| it.at != new.at)
        })?;
        let detail = format!(
            "{} hides any files that it has in {}",
            new.source.describe(),
            new.at
        );
        Some((Keep, detail))
    }

    /// Detects an old mount that was replaced or removed. `was_declared` is [`image_declares`] for the old spec.
    pub(super) fn remounted(&self, old: &DataMount<'_>, was_declared: bool) -> Option<Finding> {
        let at = old.at;
        let covering = self.new_mounts.iter().filter(|new| new.covers(at));
        let next = covering.max_by_key(|new| new.at.len());
        if next.is_some_and(|next| next.shows(old)) {
            return None;
        }
        let is_mounted = self.new_mounts.iter().any(|new| new.source == old.source);
        let replacement = next.filter(|next| {
            // Mounting the old and new sources together indicates a deliberate migration, unless
            // the new one is an implicit image volume.
            let is_migration = is_mounted && !matches!(next.source, MountSource::Image(_));
            next.is_writable && !next.is_among(&self.old_mounts) && !is_migration
        });
        Some(match replacement {
            Some(next) => (
                Abandon,
                format!("{} takes its place as {at}", next.source.describe()),
            ),
            None if is_mounted => return None,
            None if at == ROOT_DISK => (Abandon, "the workload no longer boots from it".to_owned()),
            None if was_declared && !image_declares(self.new, old.source) => {
                (Abandon, format!("the new image has no VOLUME {at}"))
            }
            None => (Keep, format!("it is no longer mounted as {at}")),
        })
    }
}

/// Detects a source that passes to other workloads, and that all of them mount at a parent or
/// subdirectory of its old mount point.
pub(super) fn shifted_for_all(old: &DataMount<'_>, users: &[&WorkloadSpec]) -> Option<Finding> {
    let shifted = |user: &&WorkloadSpec| {
        let (effect, detail) = MountChange::new(vec![*old], &user.instance).shifted(old)?;
        Some((effect, format!("in {}, {detail}", user.name)))
    };
    let all: Option<Vec<Finding>> = users.iter().map(shifted).collect();
    all?.into_iter().next()
}

/// Whether the source is a `VOLUME` of the spec's image.
pub(super) fn image_declares(spec: &InstanceSpec, source: MountSource<'_>) -> bool {
    let mut paths = spec.resolved.image_config.volumes.iter();
    paths.any(|path| source == MountSource::Image(path))
}
