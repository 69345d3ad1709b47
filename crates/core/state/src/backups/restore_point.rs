//! Prepares a state from a repository for its restore, and selects the backups that belong to it.

use std::collections::BTreeMap;

use prism_types::{Id, Millis, Name, NodeId, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{
    AccessChange, BackupRecord, Change, DataSubject, LostSlot, RepositoryRecord, ScheduleRecord,
    ScheduleRecordChange, State, VolumeRecord, VolumeState,
};

/// A schedule requests a few backups at a time, so some follow the cluster's own by up to this long.
const SCHEDULE_LAG: Millis = Millis(3_600_000);

/// The backup that a cluster was restored from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The snapshot's ID.
    pub backup: String,
    /// When it was taken.
    pub time: TimeMs,
    /// The cluster that wrote it, followed by those that it was restored from in turn.
    pub clusters: Vec<Id>,
    /// The clusters whose volumes are restored as of a time, instead of from their newest backups.
    pub as_of: Vec<(Id, TimeMs)>,
}

impl RestorePoint {
    /// Whether the restore should include a backup that is newer than the state.
    pub fn includes_later(&self, backup: &BackupRecord) -> bool {
        self.clusters.first() == Some(&backup.cluster)
            && backup.time > self.time
            && self.chosen_time(backup.cluster).is_none()
    }

    fn chosen_time(&self, cluster: Id) -> Option<TimeMs> {
        self.as_of.iter().find(|it| it.0 == cluster).map(|it| it.1)
    }

    fn select<'a>(&self, all: &'a [BackupRecord]) -> Option<&'a BackupRecord> {
        self.clusters.iter().find_map(|id| {
            let own = all.iter().filter(|it| it.cluster == *id);
            let Some(time) = self.chosen_time(*id) else {
                return latest_intact(own);
            };
            own.filter(|it| requested(it) <= time.after(SCHEDULE_LAG))
                .min_by_key(|it| requested(it).0.abs_diff(time.0))
        })
    }
}

/// Falls back on a damaged backup, so that its restore reports the damage.
fn latest_intact<'a>(all: impl Iterator<Item = &'a BackupRecord>) -> Option<&'a BackupRecord> {
    all.max_by_key(|it| (!it.integrity.is_damaged, it.position()))
}

/// A backup may have been queued for long before it started.
fn requested(backup: &BackupRecord) -> TimeMs {
    TimeMs(backup.operation.unix_ms())
}

impl State {
    /// The repository and the backup that this cluster was restored from.
    pub fn restore_point(&self) -> Option<(&RepositoryRecord, &RestorePoint)> {
        self.repositories()
            .find_map(|it| Some((it, it.restored_from.as_ref()?)))
    }

    /// Records the origin of a state that is about to be restored.
    pub fn prepare_restore(&mut self, repository: &Name, mut point: RestorePoint, is_drill: bool) {
        for record in self.backups.repositories.values_mut() {
            if let Some(earlier) = record.restored_from.take() {
                point.clusters.extend(earlier.clusters);
                point.as_of.extend(earlier.as_of);
            }
        }
        if let Some(record) = self.backups.repositories.get_mut(repository) {
            record.restored_from = Some(point);
        }
        if is_drill {
            self.prepare_drill();
        }
    }

    /// A drill runs beside the live cluster, and must not repeat its actions. Every restore pauses pools.
    fn prepare_drill(&mut self) {
        self.backups.policies.clear();
        let schedules = self.schedules().map(|old| {
            let paused = ScheduleRecord {
                paused: true,
                next_due: None,
                ..old.clone()
            };
            Change::Schedule(ScheduleRecordChange::Put(Box::new(paused)))
        });
        let webhooks = self.webhooks().map(|it| {
            Change::Access(AccessChange::WebhookRemoved(
                it.namespace.clone(),
                it.name.clone(),
            ))
        });
        let changes: Vec<Change> = schedules.chain(webhooks).collect();
        self.apply(&changes);
    }

    /// Marks the volumes and VM disks that are newer than this state as lost, so that they are
    /// recovered and nothing starts without them. `later` is sorted oldest first.
    pub fn add_later_volumes(&mut self, later: &[BackupRecord]) {
        // Volumes of one operation are used together, and are recovered together only from one node.
        let mut nodes = BTreeMap::<Id, (NodeId, Name)>::new();
        for backup in later {
            if let DataSubject::Volume(key) = &backup.key.subject
                && let Some(known) = self.volume(key)
            {
                nodes.insert(backup.operation, (known.node, known.node_name.clone()));
            }
        }
        let unknown: (NodeId, Name) = (NodeId::new(0, 0), "unknown".parse().expect("it is a name"));
        for backup in later.iter().rev() {
            let (node, node_name) = nodes.get(&backup.operation).unwrap_or(&unknown).clone();
            if let DataSubject::Replica {
                namespace,
                workload,
                slot,
            } = &backup.key.subject
                && let Some(id) = self.workload_named(namespace, workload).map(|it| it.id)
                && let Some(record) = self.workloads.get_mut(&id)
                && !record.policy.per_node
                && !record.data_nodes.contains_key(slot)
            {
                record.lost_slots.entry(*slot).or_insert(LostSlot {
                    node,
                    node_name,
                    had_disks: true,
                });
                continue;
            }
            if let DataSubject::Volume(key) = &backup.key.subject
                && let Some((namespace, name)) = key.split_once('.')
                && name.parse::<Name>().is_ok()
                && self
                    .find_namespace(namespace, &crate::Visibility::everything())
                    .is_ok()
                && self.volume(key).is_none()
            {
                self.volumes.put(VolumeRecord {
                    key: key.clone(),
                    node,
                    node_name,
                    size: backup.size_limit,
                    state: VolumeState::Lost,
                    since: backup.time,
                    removing: false,
                    generation: 0,
                    backup_generation: 0,
                });
            }
        }
    }

    /// The newest backup by this cluster, or else the one that belongs to its restore point.
    /// One in a lost repository is returned only if the volume has no other.
    pub fn latest_related_backup(&self, subject: &DataSubject) -> Option<&BackupRecord> {
        let all = self.backups_of(subject);
        self.current_backups(subject)
            .next()
            .or_else(|| all.iter().rfind(|it| self.owns_backup(it)))
            .or_else(|| self.restore_point()?.1.select(all))
    }
}
