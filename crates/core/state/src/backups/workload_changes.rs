//! Finds the changes of workloads that a cluster backup lacks.
//!
//! A restore takes the newest backups of volumes, but the workloads of the cluster backup.

use std::ops::RangeInclusive;

use prism_spec::InstanceSpec;
use prism_types::TimeMs;

use crate::volumes::image_volume_keys;
use crate::{DataSubject, State, WorkloadRecord};

/// The managed data that one replica mounts.
fn mounted_data(workload: &WorkloadRecord, spec: &InstanceSpec, slot: u32) -> Vec<DataSubject> {
    let named = spec.attached.volumes.iter();
    let keys = named
        .filter_map(|it| it.managed.clone())
        .chain(image_volume_keys(&workload.name, spec, slot));
    let disks = spec.has_pool_disks().then(|| DataSubject::Replica {
        namespace: workload.namespace.clone(),
        workload: workload.name.clone(),
        slot,
    });
    keys.map(DataSubject::Volume).chain(disks).collect()
}

impl State {
    /// The workload that last began to mount backed-up data within `period`, and when it did.
    /// A state from before then would restore that data without its user. `only` limits the data.
    pub(super) fn newest_data_user(
        &self,
        period: &RangeInclusive<TimeMs>,
        only: Option<&[DataSubject]>,
    ) -> Option<(TimeMs, &WorkloadRecord)> {
        self.workloads()
            .filter(|it| !it.deleting && it.updated >= *period.start())
            .filter_map(|it| Some((self.mounts_data_since(it)?, it)))
            .filter(|(since, it)| period.contains(since) && self.mounts_backed_up_data(it, only))
            .max_by_key(|(since, _)| *since)
    }

    /// When the workload got the managed data of its target revision.
    fn mounts_data_since(&self, workload: &WorkloadRecord) -> Option<TimeMs> {
        let target = mounted_data(workload, self.workload_spec(workload.id)?, 0);
        let same = self
            .revisions_of(workload.id)
            .rev()
            .skip_while(|it| it.number > workload.revision)
            .take_while(|it| mounted_data(workload, &it.spec, 0) == target);
        // Only `updated` follows a clock that was set back.
        Some(same.last()?.created.min(workload.updated))
    }

    /// Counts a backup that has only been requested, so that it can wait for the cluster's.
    fn mounts_backed_up_data(
        &self,
        workload: &WorkloadRecord,
        only: Option<&[DataSubject]>,
    ) -> bool {
        let Some(spec) = self.workload_spec(workload.id) else {
            return false;
        };
        let slots = self.slot_numbers(workload.policy.per_node, workload.replicas.max(1));
        let mut data = slots
            .into_iter()
            .flat_map(|slot| mounted_data(workload, spec, slot))
            .filter(|it| only.is_none_or(|only| only.contains(it)));
        data.any(|subject| {
            self.current_backups(&subject).next().is_some()
                || self
                    .operations_on(&subject)
                    .any(|it| it.kind.target_repository().is_some())
        })
    }

    /// When a request last changed a workload, a stack or a workload's secret within `period`.
    pub(super) fn last_workload_change(&self, period: &RangeInclusive<TimeMs>) -> Option<TimeMs> {
        let specs = self.workloads().filter_map(|it| self.workload_spec(it.id));
        let secrets = specs
            .flat_map(|spec| {
                let used = spec.attached.secrets.iter();
                used.filter_map(|it| self.secret(&spec.namespace, &it.name))
            })
            // A restored cluster reads these from Vault again.
            .filter(|it| it.vault.is_none());
        self.workloads()
            .map(|it| it.updated)
            .chain(self.stacks().map(|it| it.updated))
            .chain(secrets.map(|it| it.updated))
            .filter(|time| period.contains(time))
            .max()
    }
}
