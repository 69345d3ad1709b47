//! Collects the jobs of a group and the jobs that depended on it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use prism_spec::{GroupHistory, GroupMember, JobSpec};
use prism_types::{JobId, Name, Reason};

use crate::{Job, JobSummary, State};

/// Returns the members of a group that a new job depends on.
pub(crate) fn group_dependencies(state: &State, spec: &JobSpec, group: &Name) -> Vec<JobId> {
    let (namespace, history) = (&spec.namespace, history(state, spec, group));
    let is_other = |job: &JobSummary| !spec.has_group_and_name(group.as_str(), job.name.as_str());
    // Of the members up to the last run, only the active ones and that run's dependencies can count.
    let since = history.ran.map_or(Bound::Unbounded, Bound::Excluded);
    let newer = state.jobs_in_group(namespace, group, (since, Bound::Unbounded));
    let mut members = BTreeSet::from_iter(newer.filter(is_other));
    let downstream = downstream_jobs(state, &history, &members);
    let may_reuse = members.iter().all(|job| downstream.contains(&job.id));
    let reused = (history.after.iter().filter(|_| may_reuse))
        .filter_map(|id| state.job(*id))
        .filter(|job| job.spec.group.as_ref() == Some(group));
    let older = reused.chain(state.active_in_group(namespace, group));
    members.extend(older.map(JobSummary::of).filter(is_other));
    let members = Vec::from_iter(members.iter().map(|job| GroupMember {
        id: job.id,
        name: job.name.as_str(),
        is_downstream: downstream.contains(&job.id),
        state: job.state,
    }));
    history.select_dependencies(&members)
}

/// Collects the earlier submissions of a job that depends on a group, back to its last run.
fn history(state: &State, spec: &JobSpec, group: &Name) -> GroupHistory {
    let mut history = GroupHistory::default();
    for job in state.jobs_named_after(&spec.namespace, &spec.name, group) {
        match job.record.cancel {
            Some(Reason::DependencyFailed) => history.tries.push(job.id()),
            // A job cancelled before it started counts as neither a run nor a rejected submission.
            Some(_) if job.record.started.is_none() => {}
            _ => {
                history.ran = Some(job.id());
                history.after.clone_from(&job.record.after);
                break;
            }
        }
    }
    history
}

/// Returns the dependent job's submissions since its last run, and the `members` that depend on
/// them, directly or not. The members are needed only after a rejection.
fn downstream_jobs(
    state: &State,
    history: &GroupHistory,
    members: &BTreeSet<JobSummary>,
) -> BTreeSet<JobId> {
    let mut found: BTreeSet<JobId> = history.tries.iter().copied().chain(history.ran).collect();
    let Some(first) = found.first().copied().filter(|_| !history.tries.is_empty()) else {
        return found;
    };
    let mut upstream = BTreeMap::<JobId, &Job>::new();
    let mut todo = Vec::from_iter(members.iter().map(|job| job.id));
    while let Some(id) = todo.pop() {
        if id > first
            && let Some(job) = state.job(id)
            && upstream.insert(id, job).is_none()
        {
            todo.extend(&job.record.after);
        }
    }
    for (id, job) in upstream {
        if job.record.after.iter().any(|it| found.contains(it)) {
            found.insert(id);
        }
    }
    found
}
