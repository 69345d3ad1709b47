//! Collects the jobs of a group and the jobs that depended on it.

use std::collections::BTreeSet;

use prism_spec::{GroupHistory, GroupMember, JobSpec, after_target};
use prism_types::{JobId, Reason};

use crate::{Job, State};

/// Returns the members of a group that a new job depends on.
pub(crate) fn group_dependencies(state: &State, spec: &JobSpec, group_name: &str) -> Vec<JobId> {
    let earlier = || {
        let named = state.jobs_named(&spec.namespace, &spec.name).rev();
        named.filter(|job| {
            let mut after = job.spec.after.iter();
            after.any(|after| after_target(after) == group_name)
        })
    };
    let was_rejected = |job: &&Job| job.record.cancel == Some(Reason::DependencyFailed);
    // A job cancelled before it started counts as neither a run nor a rejected submission.
    let was_withdrawn = |job: &&Job| {
        job.record.cancel.is_some() && job.record.started.is_none() && !was_rejected(job)
    };
    let earlier = || earlier().filter(|job| !was_withdrawn(job));
    let ran = earlier().find(|job| !was_rejected(job));
    let history = GroupHistory {
        ran: ran.map(Job::id),
        after: ran.map(|ran| ran.record.after.clone()).unwrap_or_default(),
        tries: earlier().take_while(was_rejected).map(Job::id).collect(),
    };
    let downstream = downstream_jobs(state, &history);
    let group: Vec<GroupMember<'_>> = state
        .jobs_in_group(&spec.namespace, group_name)
        .filter_map(|id| state.jobs.get(&id))
        .filter(|job| !spec.has_group_and_name(group_name, job.spec.name.as_str()))
        .map(|job| GroupMember {
            id: job.id(),
            name: job.spec.name.as_str(),
            is_downstream: downstream.contains(&job.id()),
            state: job.record.state,
        })
        .collect();
    history.select_dependencies(&group)
}

/// Returns the dependent job's submissions since its last run, and their transitive dependents. The
/// dependents are needed only after a rejection.
fn downstream_jobs(state: &State, history: &GroupHistory) -> BTreeSet<JobId> {
    let mut found: BTreeSet<JobId> = history.tries.iter().copied().chain(history.ran).collect();
    let first = found.first().copied().filter(|_| !history.tries.is_empty());
    for (id, job) in first
        .into_iter()
        .flat_map(|first| state.jobs.range(first..))
    {
        if job
            .record
            .after
            .iter()
            .any(|dependency| found.contains(dependency))
        {
            found.insert(*id);
        }
    }
    found
}
