//! Changes a workload's target revision, and drops revisions that are no longer needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{InstanceRole, RevisionCause, RolloutPhase, WorkloadId, is_ephemeral_port};

use crate::decide::draft::ChangeBuilder;
use crate::workloads::pages;
use crate::workloads::record::RevisionKey;
use crate::{
    Change, InstanceChange, InstanceRecord, PortExposure, RevisionRecord, Rollout, State,
    WorkloadRecord, WorkloadRecordChange,
};

pub(super) fn new(
    d: &ChangeBuilder<'_>,
    number: u64,
    spec: Arc<InstanceSpec>,
    cause: RevisionCause,
) -> RevisionRecord {
    RevisionRecord {
        number,
        spec,
        before: None,
        revision_id: None,
        cause,
        created: d.now,
        author: d.caller_name.clone(),
        completed: false,
        failure: None,
        released_data_nodes: BTreeMap::new(),
        exposure: PortExposure::default(),
        one_shot: false,
        open_ports: BTreeSet::new(),
        pages: Vec::new(),
    }
}

pub(super) fn store(d: &mut ChangeBuilder<'_>, id: WorkloadId, revision: RevisionRecord) {
    if d.state.revision(id, revision.number) != Some(&revision) {
        d.push(WorkloadRecordChange::Revision(id, Box::new(revision)));
    }
}

/// Keeps a replica's open ports and answers in its revision, where they outlast a stop-first update.
pub(crate) fn record_open_ports(
    d: &mut ChangeBuilder<'_>,
    old: &InstanceRecord,
    new: &InstanceRecord,
) {
    let open_of = |i: &InstanceRecord| {
        i.ports
            .as_ref()
            .map(|ports| ports.open.clone())
            .unwrap_or_default()
    };
    let (state, open_ports) = (d.state, open_of(new));
    // A run that has not listened yet says nothing about its revision.
    let has_listened = !open_ports.is_empty()
        || (old.is_ready() && old.restarts == new.restarts && !open_of(old).is_empty());
    // Random ports differ between replicas, so only their number is compared.
    let fixed = |port: &u16| (!is_ephemeral_port(*port)).then_some(*port);
    if has_listened
        && new.role == InstanceRole::Replica
        && new.health.is_ready()
        && let Some((id, number)) = new.parent.revision_key()
        && let Some(revision) = state.revision(id, number)
    {
        let known = revision.open_ports.iter().map(fixed);
        let mut updated = revision.clone();
        if open_ports.iter().map(fixed).ne(known) {
            updated.open_ports = open_ports;
        }
        if let Some(ports) = &new.ports {
            updated.pages = pages::merge(&revision.pages, &ports.pages);
        }
        store(d, id, updated);
    }
}

/// Begins a rollout to a new revision.
pub(super) fn advance_to(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    next: RevisionRecord,
) {
    let hook_done = next.before.is_none();
    workload.last_revision = next.number;
    let has_dependencies = !next.spec.service.depends_on.is_empty();
    retarget(d, workload, next, hook_done);
    workload.rollout.awaits_dependencies = has_dependencies;
}

/// Begins a rollout to a retained revision, without its hook. If an app's files have moved into a
/// volume since, the target is a new revision that also mounts that volume.
pub(super) fn return_to(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    earlier: &RevisionRecord,
) {
    let mut target = RevisionRecord {
        failure: None,
        ..earlier.clone()
    };
    if let Some(spec) = d.state.rollback_spec(workload, earlier) {
        workload.last_revision += 1;
        target.number = workload.last_revision;
        target.spec = spec;
        target.created = d.now;
        target.released_data_nodes.clear();
    }
    retarget(d, workload, target, true);
}

impl State {
    /// The spec that a rollback to `earlier` runs, if that is not the revision's own.
    pub fn rollback_spec(
        &self,
        workload: &WorkloadRecord,
        earlier: &RevisionRecord,
    ) -> Option<Arc<InstanceSpec>> {
        let left = self.workload_spec(workload.id)?;
        earlier.spec.with_volumes_of(left).map(Arc::new)
    }
}

/// Until a rollout has completed, a target that is interrupted with all replicas ready counts as
/// stable, so that a later failure has a revision to return to.
pub(super) fn keep_as_fallback(state: &State, workload: &mut WorkloadRecord) {
    let stable = workload
        .stable_revision
        .and_then(|number| state.revision(workload.id, number));
    if stable.is_some_and(|stable| stable.completed) || workload.rollout.failure.is_some() {
        return;
    }
    let ready: BTreeSet<u32> = state
        .instances_of(workload.id)
        .filter(|i| i.role == InstanceRole::Replica && i.is_ready())
        .filter_map(|i| i.parent.replica())
        .filter(|replica| replica.revision == workload.revision)
        .map(|replica| replica.slot)
        .collect();
    if !ready.is_empty() && ready.len() >= state.desired_replicas(workload) as usize {
        workload.stable_revision = Some(workload.revision);
    }
}

fn retarget(
    d: &mut ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    target: RevisionRecord,
    hook_done: bool,
) {
    keep_as_fallback(d.state, workload);
    if let Some(left) = d.state.revision(workload.id, workload.revision) {
        let failure = workload
            .rollout
            .failure
            .take()
            .filter(|failure| failure.revision == left.number);
        let left = RevisionRecord {
            released_data_nodes: super::data::rebind(d.state, workload, left, &target),
            failure: failure.or_else(|| left.failure.clone()),
            // The stored record has no unallocated ports.
            exposure: d
                .state
                .workload(workload.id)
                .map(PortExposure::of)
                .unwrap_or_default(),
            one_shot: d
                .state
                .workload(workload.id)
                .is_some_and(|stored| stored.policy.one_shot),
            ..left.clone()
        };
        store(d, workload.id, left);
    }
    workload.revision = target.number;
    workload.only_node = crate::workloads::exposure::pinned_node(&target.spec);
    workload.rollout = Rollout::begin(RolloutPhase::Fetching, hook_done, d.now);
    store(d, workload.id, target);
}

/// Removes the revisions that, after `changes`, have no instances and are not retained.
pub(crate) fn unused_revisions(state: &State, changes: &[Change]) -> Vec<Change> {
    let mut removed: BTreeMap<RevisionKey, usize> = BTreeMap::new();
    let mut workloads: BTreeMap<WorkloadId, Option<&WorkloadRecord>> = BTreeMap::new();
    for change in changes {
        match change {
            Change::Instance(InstanceChange::Removed(id)) => {
                if let Some(key) = state.instance(*id).and_then(|i| i.parent.revision_key()) {
                    *removed.entry(key).or_default() += 1;
                    workloads
                        .entry(key.0)
                        .or_insert_with(|| state.workload(key.0));
                }
            }
            Change::Workload(WorkloadRecordChange::Put(record)) => {
                workloads.insert(record.id, Some(&**record));
            }
            Change::Workload(WorkloadRecordChange::Removed(id)) => {
                workloads.insert(*id, None);
            }
            _ => {}
        }
    }
    let mut unused = Vec::new();
    for (id, workload) in workloads {
        for number in state.revisions_of(id).map(|revision| revision.number) {
            let instances = state
                .index
                .instances
                .by_revision
                .get(&(id, number))
                .map_or(0, BTreeSet::len);
            let is_used = instances > removed.get(&(id, number)).copied().unwrap_or(0);
            if !is_used && workload.is_none_or(|workload| !workload.retains(number)) {
                unused.push(Change::Workload(WorkloadRecordChange::RevisionRemoved(
                    id, number,
                )));
            }
        }
    }
    unused
}
