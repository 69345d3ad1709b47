//! Derives counters and queue times from state changes, so that repeated reports count once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prism_agents::{AgentChange, Record};
use prism_state::{
    AgentStateChange, BLOCK, Cell, Change, ClusterChange, InstanceChange, InstanceRecord, Job,
    JobChange, JobRecord, MeterMark, ModelChange, State, WorkloadRecord, WorkloadRecordChange,
};
use prism_telemetry::{Registry, catalog, global};
use prism_types::model::RefusalCause;
use prism_types::{InstanceState, JobState, Reason, RolloutPhase, TaskState, TimeMs};

/// Creates the series of final states, because `rate` misses the first increase of a new series.
pub(crate) fn initialise() {
    for state in TaskState::ALL.iter().filter(|state| state.is_final()) {
        global().add(&catalog::TASKS_FINISHED, [state.as_str()], 0);
    }
    for state in JobState::ALL.iter().filter(|state| state.is_final()) {
        global().add(&catalog::JOBS_FINISHED, [state.as_str()], 0);
    }
    for cause in RefusalCause::ALL {
        global().add(&catalog::MODEL_CALLS_REFUSED, [cause.as_str()], 0);
    }
}

/// Counts the changes of one decision, before they are applied to `state`.
pub(crate) fn count(state: &State, changes: &[Change], metrics: &Registry) {
    let removed =
        |kind: &str, count: usize| metrics.add(&catalog::GC_REMOVED, [kind], count as u64);
    // A decision may write a record several times, and the last version counts.
    let mut seen = BTreeSet::new();
    for change in changes.iter().rev() {
        match change {
            Change::Job(JobChange::Block { job, number, block })
                if seen.insert((job.0, Some(*number))) =>
            {
                let old = state
                    .job(*job)
                    .into_iter()
                    .flat_map(|job| job.cells(number * BLOCK));
                let old = old
                    .map(|(_, cell)| cell)
                    .chain(std::iter::repeat(Cell::UNTOUCHED));
                count_tasks(block.to_vec().into_iter().zip(old), metrics);
            }
            Change::Job(JobChange::Put(new)) | Change::Job(JobChange::Added(new, _))
                if seen.insert((new.id.0, None)) =>
            {
                count_job(state.job(new.id).map(Job::record), new, metrics);
            }
            Change::Instance(InstanceChange::Put(new)) if seen.insert((new.id.0, None)) => {
                count_instance(state, new, metrics)
            }
            Change::Workload(WorkloadRecordChange::Put(new)) if seen.insert((new.id.0, None)) => {
                count_rollout(state, new, metrics)
            }
            Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Step(new))))
                if new.state.is_finished() =>
            {
                let table = state.agents();
                // A step that returns from an archive, or is rewritten, has an old sequence number.
                if table
                    .agent(new.agent)
                    .is_some_and(|agent| new.sequence > Some(agent.sequence))
                {
                    metrics.add(
                        &catalog::AGENT_STEPS_FINISHED,
                        [new.kind.as_str(), new.state.as_str()],
                        1,
                    );
                }
            }
            Change::Model(ModelChange::Mark(meter, Some(new))) => {
                count_model_calls(state.meter_mark(*meter), new, metrics)
            }
            Change::Job(JobChange::Removed(_)) => removed("job", 1),
            Change::Instance(InstanceChange::Removed(_)) => removed("instance", 1),
            Change::Job(JobChange::BlobRemoved(_)) => removed("file", 1),
            Change::Cluster(ClusterChange::EventsRemoved(events)) => removed("event", events.len()),
            _ => {}
        }
    }
}

/// Takes each task's new and old cell.
pub fn count_tasks(cells: impl Iterator<Item = (Cell, Cell)>, metrics: &Registry) {
    let mut entered: BTreeMap<(TaskState, Option<&str>), u64> = BTreeMap::new();
    for (new, old) in cells.filter(|(new, old)| new.state != old.state) {
        let has_failed =
            matches!(new.state, TaskState::Failed | TaskState::Retrying) || new.losses > old.losses;
        let failure = has_failed.then(|| new.reason.unwrap_or(Reason::Lost).as_str());
        *entered.entry((new.state, failure)).or_default() += 1;
    }
    for ((state, failure), count) in entered {
        if let Some(reason) = failure {
            metrics.add(&catalog::TASK_FAILURES, [reason], count);
        }
        if state.is_final() {
            metrics.add(&catalog::TASKS_FINISHED, [state.as_str()], count);
        } else if failure.is_some() {
            metrics.add(&catalog::TASK_RETRIES, [], count);
        } else if state == TaskState::Assigned {
            metrics.add(&catalog::PLACEMENTS, ["task"], count);
        }
    }
}

fn count_job(old: Option<&JobRecord>, new: &JobRecord, metrics: &Registry) {
    if let Some(started) = new.started
        && old.is_none_or(|old| old.started.is_none())
    {
        let waited = between(new.created, started);
        metrics.observe(&catalog::QUEUE_DURATION, ["job"], waited);
    }
    if new.state.is_final() && old.is_none_or(|old| !old.state.is_final()) {
        metrics.add(&catalog::JOBS_FINISHED, [new.state.as_str()], 1);
    }
}

fn count_instance(state: &State, new: &InstanceRecord, metrics: &Registry) {
    let Some(old) = state.instance(new.id) else {
        return;
    };
    let kind = new.parent.noun();
    if (old.state, new.state) == (InstanceState::Pending, InstanceState::Starting) {
        metrics.add(&catalog::PLACEMENTS, [kind], 1);
        // An instance that is started again has not been waiting since its creation.
        if old.started.is_none() && old.disk_node.is_none() {
            let waited = between(new.created, state.time());
            metrics.observe(&catalog::QUEUE_DURATION, [kind], waited);
        }
    }
    let restarts = new.restarts.saturating_sub(old.restarts);
    if restarts > 0 {
        metrics.add(&catalog::INSTANCE_RESTARTS, [], restarts.into());
    }
    let has_failed = new.state == InstanceState::Failed && old.state != new.state;
    if (has_failed || restarts > 0)
        && let Some(reason) = new.reason.or_else(|| new.last_exit.as_ref()?.reason)
    {
        metrics.add(&catalog::INSTANCE_FAILURES, [kind, reason.as_str()], 1);
    }
}

fn count_model_calls(old: Option<&MeterMark>, new: &MeterMark, metrics: &Registry) {
    let growth = new.spent.since(old.map(|it| it.spent).unwrap_or_default());
    let namespace = new.attribution.namespace.as_str();
    metrics.add(&catalog::MODEL_CALLS, [namespace], growth.calls);
    for (direction, tokens) in [
        ("input", growth.input_tokens),
        ("output", growth.output_tokens),
    ] {
        metrics.add(&catalog::MODEL_TOKENS, [namespace, direction], tokens);
    }
    metrics.add_fraction(&catalog::MODEL_COST, [namespace], growth.cost.dollars());
}

fn count_rollout(state: &State, new: &WorkloadRecord, metrics: &Registry) {
    let phase = new.rollout.phase;
    let has_ended = matches!(
        phase,
        RolloutPhase::Complete | RolloutPhase::Failed | RolloutPhase::RolledBack
    );
    if has_ended && state.workload(new.id).map(|old| old.rollout.phase) != Some(phase) {
        let took = between(new.rollout.started, state.time());
        metrics.observe(&catalog::ROLLOUT_DURATION, [phase.as_str()], took);
    }
}

fn between(start: TimeMs, end: TimeMs) -> Duration {
    Duration::from_millis(end.since(start).0)
}
