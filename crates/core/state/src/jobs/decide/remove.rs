//! Removes finished jobs with their results and any files that no other job uses.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{JobId, Reason, Rejection};

use super::any_dependencies::ActiveDependencies;
use crate::cluster::retention::Footprints;
use crate::decide::draft::ChangeBuilder;
use crate::jobs::cold::COLD_BYTES_MAX;
use crate::{
    Action, Change, ClusterChange, Job, JobChange, RemovedKind, RemovedRecord, Reply,
    ScheduleRecordChange, State, StoredJob, Subject,
};

/// A command stops removing jobs after this many keys, to keep commits short.
pub(crate) const BATCH_KEYS_MAX: u64 = 20_000;

/// The usual number of cold keys of a job. Resident jobs are charged too, so that a batch does not
/// depend on which jobs have cooled.
const COLD_KEYS: u64 = 8;
/// The bytes of a job that count as one more key, because removing a cold job warms it first.
const BYTES_PER_KEY: u64 = 1 << 10;

pub(crate) fn on_request(d: &mut ChangeBuilder<'_>, id: JobId) -> Result<Reply, Rejection> {
    let job = d.require_job(id)?;
    let name = &job.spec.name;
    let reject = |why: String| Err(Rejection::new(Reason::WrongState, why));
    if !job.record.state.is_final() {
        return reject(format!(
            "job {name} is {}; wait for it, or cancel it first: prismctl job cancel {id}",
            job.record.state
        ));
    }
    if let Some(other) = ActiveDependencies::of(d.state).dependent_of(job) {
        return reject(format!(
            "job {} ({}) depends on {name} and is still active; wait for it, or cancel it",
            other.spec.name,
            other.id()
        ));
    }
    let mut runs = d.state.active_pipeline_runs();
    if let Some(run) = runs.find(|run| run.jobs().any(|it| it == id)) {
        return reject(format!(
            "pipeline {} ({}) needs {name} and is still active; wait for it, or cancel it",
            run.name, run.id
        ));
    }
    crate::agents::decide::jobs::check_unlinked(d.state, id, "rm")?;
    let why = d.by_caller();
    with_tombstone(d, job, why);
    Ok(Reply::Ok)
}

/// Removes a job and records an event and a tombstone. Returns the number of changed keys.
pub(crate) fn with_tombstone(d: &mut ChangeBuilder<'_>, job: &Job, why: String) -> u64 {
    let message = format!("{} was removed {why}", job.spec.name);
    d.event("job.removed", Subject::Job(job.id()), None, message);
    d.push(ClusterChange::Removed(RemovedRecord {
        id: job.id().0,
        kind: RemovedKind::Job(job.record.state),
        name: Some(job.spec.name.clone()),
        group: job.spec.group.clone(),
        namespace: job.spec.namespace.clone(),
        at: d.now,
        why,
    }));
    without_tombstone(d, job) + 2
}

/// Removes a job without an event or tombstone. Returns the number of changed keys.
pub(crate) fn without_tombstone(d: &mut ChangeBuilder<'_>, job: &Job) -> u64 {
    let beams = job.sweep().map(|sweep| sweep.beams().keys().copied());
    let stored = StoredJob {
        id: job.id(),
        blocks: job.blocks.iter().map(|(n, b)| (*n, b.results)).collect(),
        beams: beams.map(Iterator::collect),
        attempts: job.attempts.keys().copied().collect(),
    };
    let mut nodes = Vec::from_iter(
        job.ran_on()
            .into_iter()
            .filter_map(|no| d.state.node_id(no)),
    );
    // The servers keep the logs and outputs of tasks that ran on borrowed nodes.
    if !job.spec().attached.offload.pools.is_empty() {
        nodes.retain(|node| d.state.server(*node).is_none());
        nodes.extend(d.state.servers().map(|server| server.id));
    }
    let id = job.id().0;
    d.actions.extend(
        nodes
            .into_iter()
            .map(|node| Action::RemoveLogs { node, id }),
    );
    let size = d.state.finished_job_size(job.id()).min(COLD_BYTES_MAX);
    let keys = stored.key_count() + COLD_KEYS + size / BYTES_PER_KEY;
    d.push(JobChange::Removed(stored));
    keys
}

/// Returns changes that delete the blobs that no job, schedule or stage references after `changes`.
pub(crate) fn unused_files(state: &State, changes: &[Change]) -> Vec<Change> {
    let (mut released, mut referenced) = (BTreeMap::<&str, u64>::new(), BTreeSet::new());
    for change in changes {
        let old = match change {
            Change::Job(JobChange::Removed(job)) => state.job(job.id).map(|job| &job.spec),
            Change::Job(JobChange::Spec(id, spec)) => {
                referenced.extend(Footprints::contents(spec).into_keys());
                state.job(*id).map(|job| &job.spec)
            }
            Change::Schedule(ScheduleRecordChange::Removed(id)) => state.scheduled_spec(*id),
            Change::Schedule(ScheduleRecordChange::Spec(id, spec)) => {
                referenced.extend(Footprints::contents(spec).into_keys());
                state.scheduled_spec(*id)
            }
            Change::Pipeline(crate::PipelineChange::SpecRemoved(id, stage)) => {
                state.stage_spec(*id, *stage)
            }
            _ => continue,
        };
        let contents = old.map(|spec| Footprints::contents(spec));
        for sha in contents.into_iter().flat_map(BTreeMap::into_keys) {
            *released.entry(sha).or_default() += 1;
        }
    }
    released.retain(|sha, times| !referenced.contains(sha) && *times >= state.blob_users(sha));
    let unused = released.into_keys();
    unused
        .map(|sha| Change::Job(JobChange::BlobRemoved(sha.into())))
        .collect()
}
