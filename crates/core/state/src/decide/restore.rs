//! Restores a backup into an empty cluster, which keeps its own id, nodes, members and tokens. Running tasks are
//! retried and running sandboxes are marked finished. Credentials of the old cluster grant no access.

use std::collections::BTreeMap;

use prism_types::{AttemptCause, Outcome, Reason, Rejection, TimeMs};

use super::draft::ChangeBuilder;
use super::restore_cold::ColdCommitter;
use crate::area::{RESTORE_ORDER, areas};
use crate::cluster::decide::node::abandon_work;
use crate::{
    AccessCommand, Change, ClusterChange, Command, JobChange, KeyValue, Node, Origin,
    RESTORED_FIRST, Reply, State, Subject, event_key,
};

/// Identifies the source of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSource {
    /// The source cluster, for messages.
    pub cluster: String,
    /// Store revision of the backup.
    pub revision: u64,
}

/// The records that a restore writes, apart from the backup's results and files, which are copied unchanged.
#[derive(Debug)]
pub struct RestoredRecords {
    /// Records under [`RESTORED_FIRST`], which may be written in advance in several batches.
    pub first: Vec<KeyValue>,
    /// Records that must be committed atomically to complete the restore.
    pub last: Vec<KeyValue>,
    /// Number of restored jobs.
    pub jobs: u32,
    /// Number of tasks that were on nodes and will be retried.
    pub retried: u32,
    /// Number of sandboxes that were running and are now finished.
    pub ended: u32,
    /// Number of restored events.
    pub events: u32,
}

/// Checks that the cluster has no data that would mix with a restore.
///
/// # Errors
/// Returns a conflict that names the existing resources.
pub fn check_empty(state: &State) -> Result<(), Rejection> {
    let mut conflicts = RestoreConflicts(Vec::new());
    areas(&[]).for_each(|area| area.restore_conflicts(state, &mut conflicts));
    let RestoreConflicts(existing) = conflicts;
    if existing.is_empty() {
        return Ok(());
    }
    Err(Rejection::new(
        Reason::Conflict,
        format!(
            "this cluster is not empty: it has {}; restore into a new single-server cluster before adding work or members",
            existing.join(", ")
        ),
    ))
}

/// Computes the records that restore a backup into the empty cluster `target`. `events` holds the
/// backup's events by key.
///
/// If `backup` reads its cold records from a store, `cold_committer` must write to that store. Cold
/// keys that `backup` holds in memory are returned with the other records.
///
/// # Errors
/// Fails if `target` is not empty or the backup's state is inconsistent.
pub fn restore(
    backup: State,
    events: BTreeMap<Vec<u8>, Vec<u8>>,
    target: &State,
    source: &BackupSource,
    origin: Option<&Origin>,
    now: TimeMs,
    cold_committer: Option<ColdCommitter>,
) -> Result<RestoredRecords, Rejection> {
    check_empty(target)?;
    backup.check_invariants().map_err(inconsistent)?;
    let mut builder = RestoreBuilder {
        state: backup,
        cold_committer,
        written: BTreeMap::new(),
        now,
        retried: 0,
        ended: 0,
    };
    builder.check_jobs_readable()?;
    // An older backup must not undo this cluster's upgrade.
    builder.state.meta.data_format = builder.state.data_format().max(target.data_format());
    builder.events(events, target);
    builder.apply(builder.state.skip_event_numbers());
    builder.remove_nodes(source);
    for area in areas(RESTORE_ORDER) {
        area.restore(&mut builder, target)?;
    }
    builder.emit_restored_event(source, origin);
    builder.state.check_invariants().map_err(inconsistent)?;
    builder.commit_cold()?;
    Ok(builder.finish())
}

pub(crate) fn inconsistent(why: String) -> Rejection {
    let message = format!("the state in the backup is inconsistent: {why}");
    Rejection::new(Reason::Invalid, message)
}

/// Describes the records that make a cluster unfit for a restore.
pub(crate) struct RestoreConflicts(Vec<String>);

impl RestoreConflicts {
    /// Adds `count` records of one kind, given the name of the first if there is any.
    pub fn add(&mut self, kind: &str, count: usize, first: Option<String>) {
        self.0.extend(first.map(|first| match count {
            1 => format!("{kind} {first}"),
            _ => format!("{kind} {first} and {} more", count - 1),
        }));
    }
}

pub(crate) struct RestoreBuilder {
    pub state: State,
    pub(super) cold_committer: Option<ColdCommitter>,
    /// Results and events, which are not part of `State`. `None` deletes the key.
    written: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    pub now: TimeMs,
    retried: u32,
    ended: u32,
}

impl RestoreBuilder {
    /// Replaces the target cluster's events with the backup's.
    fn events(&mut self, events: BTreeMap<Vec<u8>, Vec<u8>>, target: &State) {
        let target_keys = target.index.cluster.events.seqs().map(event_key);
        let target_keys =
            target_keys.chain((target.meta.events_first..target.meta.events_next).map(event_key));
        let target_keys = target_keys.chain(
            target
                .removed
                .keys()
                .map(|id| crate::cluster::key::removed(*id)),
        );
        let single = [crate::cluster::key::HISTORY.to_owned()];
        self.written
            .extend(target_keys.chain(single).map(|key| (key.into(), None)));
        let next = event_key(self.state.meta.events_next).into_bytes();
        for (key, value) in events.into_iter().filter(|(key, _)| *key < next) {
            self.state.account(&key, &value);
            self.written.insert(key, Some(value));
        }
    }

    /// Deletes a key of the target cluster, unless the restored state has it too.
    pub fn discard(&mut self, key: String) {
        self.written.insert(key.into_bytes(), None);
    }

    pub fn apply(&mut self, mut changes: Vec<Change>) {
        // Changes that move records come from a decision or from cooling, and are complete.
        if !changes.iter().any(|it| matches!(it, Change::Cold(_))) {
            self.state.warm_changed(&mut changes);
        }
        self.state.apply(&changes);
        let store_only = changes.iter().filter(|change| {
            let events = matches!(
                change,
                Change::Cluster(ClusterChange::Event(_))
                    | Change::Cluster(ClusterChange::EventsRemoved(..))
            );
            events || matches!(change, Change::Job(JobChange::Results { .. }))
        });
        let format = self.state.data_format();
        self.written
            .extend(store_only.flat_map(|c| c.encode(format)));
    }

    /// Abandons all running work and removes the backup's nodes.
    fn remove_nodes(&mut self, source: &BackupSource) {
        let nodes: Vec<Node> = self.state.nodes.values().cloned().collect();
        for node in nodes {
            let mut draft = ChangeBuilder::new(&self.state, self.now);
            self.retried += node.tasks;
            for id in &node.instances {
                let Some(instance) = self.state.instances.get(id) else {
                    continue;
                };
                self.ended += u32::from(instance.is_sandbox());
                let why = format!(
                    "it was running on node {} of cluster {} when the restored backup was taken",
                    node.record.name, source.cluster
                );
                crate::instances::decide::instance::abandon(&mut draft, instance, why);
            }
            let without_instances = Node {
                instances: std::collections::BTreeSet::new(),
                ..node.clone()
            };
            abandon_work(&mut draft, &without_instances, AttemptCause::Restored);
            let changes = draft.finish(Reply::Ok).changes;
            self.apply(changes);
            let mut draft = ChangeBuilder::new(&self.state, self.now);
            crate::instances::decide::disconnect::node_removed(&mut draft, &without_instances);
            let changes = draft.finish(Reply::Ok).changes;
            self.apply(changes);
            self.apply(vec![Change::Cluster(ClusterChange::NodeRemoved(
                node.record.id,
            ))]);
        }
    }

    fn emit_restored_event(&mut self, source: &BackupSource, origin: Option<&Origin>) {
        let (retried, ended) = (self.retried, self.ended);
        let mut draft = ChangeBuilder::new(&self.state, self.now);
        let message = format!(
            "restored from a backup of cluster {} at revision {}: {retried} tasks that were on nodes will be retried, and {ended} sandboxes are no longer running",
            source.cluster, source.revision
        );
        draft.event("cluster.restored", Subject::Cluster, None, message);
        if let Some(origin) = origin {
            let note = Command::Access(AccessCommand::RecordAudit {
                subject: Subject::Cluster,
                outcome: Outcome::Applied,
            });
            draft.audit(origin, &note);
        }
        let changes = draft.finish(Reply::Ok).changes;
        self.apply(changes);
    }

    fn finish(self) -> RestoredRecords {
        let mut all = self.written;
        let entries = self.state.entries().into_iter();
        all.extend(entries.map(|(key, value)| (key, Some(value))));
        let is_staged = |key: &[u8]| RESTORED_FIRST.iter().any(|p| key.starts_with(p.as_bytes()));
        let (first, last) = all.into_iter().partition(|(key, _)| is_staged(key));
        let events = self.state.index.cluster.events.seqs().count();
        RestoredRecords {
            first,
            last,
            jobs: u32::try_from(self.state.job_count()).unwrap_or(u32::MAX),
            retried: self.retried,
            ended: self.ended,
            events: u32::try_from(events).unwrap_or(u32::MAX),
        }
    }
}
