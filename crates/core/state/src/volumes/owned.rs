//! Selects the volumes that `workload rm --volumes` and `stack down --volumes` delete. The removal
//! and its preview share this selection.

use std::collections::BTreeSet;

use prism_spec::Attachments;

use crate::stacks::volumes::is_image_volume;
use crate::{StackRecord, State, VolumeRecord, WorkloadRecord};

impl State {
    /// The volumes to delete for a workload that is being deleted with its volumes.
    pub fn volumes_removed_with(&self, workload: &WorkloadRecord) -> Vec<&VolumeRecord> {
        let stack = self.origin_stack(workload).filter(|stack| stack.deleting);
        let owned = self.owned_volumes(&[workload], stack).into_iter();
        owned
            .filter_map(|(volume, is_shared)| (!is_shared).then_some(volume))
            .collect()
    }

    /// The image volumes of `members`, and the managed volumes that they created or could write
    /// to, including those of an app's removed servers. Each comes with whether other work uses it.
    pub(crate) fn owned_volumes(
        &self,
        members: &[&WorkloadRecord],
        stack: Option<&StackRecord>,
    ) -> Vec<(&VolumeRecord, bool)> {
        let owns = |w: &WorkloadRecord, key: &str| is_image_volume(&w.namespace, &w.name, key);
        let servers = members.iter().flat_map(|w| self.server_volumes(w));
        // A stack's record lists its volumes, which leaves out external ones.
        let mounted: BTreeSet<&str> = members
            .iter()
            .filter(|w| {
                self.revisions_of(w.id)
                    .all(|r| r.spec.service.stack.is_none())
            })
            .flat_map(|w| self.revisions_of(w.id))
            .flat_map(|revision| &revision.spec.attached.volumes)
            .filter(|volume| volume.size.is_some() || volume.read_only != Some(true))
            .filter_map(|volume| volume.managed.as_deref())
            .filter(|key| !self.workloads().any(|w| owns(w, key)))
            .chain(servers.map(String::as_str))
            .collect();
        let shared = self.volumes_used_beside(members);
        self.volumes()
            .filter(|volume| volume.is_available() || volume.is_lost())
            .filter(|volume| {
                let key = volume.key.as_str();
                mounted.contains(key)
                    || members.iter().any(|w| owns(w, key))
                    || stack.is_some_and(|stack| self.stack_releases_volume(stack, key))
            })
            .map(|volume| (volume, shared.contains(volume.key.as_str())))
            .collect()
    }

    fn volumes_used_beside(&self, members: &[&WorkloadRecord]) -> BTreeSet<&str> {
        let members = BTreeSet::from_iter(members.iter().map(|w| w.id));
        let mut users: Vec<&Attachments> = Vec::new();
        users.extend(self.agent_specs().map(|spec| &spec.attached));
        users.extend(self.deferred_specs().map(|(_, _, spec)| &spec.attached.0));
        for job in self.active_jobs() {
            users.push(&job.spec().attached.0);
        }
        for sandbox in self
            .sandboxes()
            .filter(|s| !s.state.is_final() || s.is_kept())
        {
            users.push(&sandbox.spec.attached);
        }
        for (workload, revision) in self.retained_revisions() {
            let is_leaving =
                members.contains(&workload.id) || (workload.deleting && workload.remove_volumes);
            if !is_leaving {
                users.push(&revision.spec.attached);
            }
        }
        users
            .into_iter()
            .flat_map(|attached| &attached.volumes)
            .filter_map(|volume| volume.managed.as_deref())
            .collect()
    }
}
