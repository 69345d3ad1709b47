//! Collects the jobs of a group and the jobs that depended on it.

use std::collections::BTreeSet;

use prism_spec::{GroupHistory, GroupMember, JobSpec, after_target};
use prism_types::{JobId, Reason};

use crate::{Job, State};

/// The jobs of a group that another is to run after.
pub(crate) fn of_group(state: &State, spec: &JobSpec, text: &str) -> Vec<JobId> {
    let earlier = || {
        let named = state.jobs_named(&spec.namespace, &spec.name).rev();
        named.filter(|job| {
            let mut after = job.spec.after.iter();
            after.any(|after| after_target(after) == text)
        })
    };
    let was_refused = |job: &&Job| job.record.cancel == Some(Reason::DependencyFailed);
    // One that was cancelled before it began ran after nothing, and was no try either.
    let was_withdrawn = |job: &&Job| {
        job.record.cancel.is_some() && job.record.started.is_none() && !was_refused(job)
    };
    let earlier = || earlier().filter(|job| !was_withdrawn(job));
    let ran = earlier().find(|job| !was_refused(job));
    let history = GroupHistory {
        ran: ran.map(Job::id),
        after: ran.map(|ran| ran.record.after.clone()).unwrap_or_default(),
        tries: earlier().take_while(was_refused).map(Job::id).collect(),
    };
    let later = later_steps(state, &history);
    let group: Vec<GroupMember<'_>> = state
        .jobs_in_group(&spec.namespace, text)
        .filter_map(|id| state.jobs.get(&id))
        .filter(|job| !spec.is_own_in(text, job.spec.name.as_str()))
        .map(|job| GroupMember {
            id: job.id(),
            name: job.spec.name.as_str(),
            is_later_step: later.contains(&job.id()),
            state: job.record.state,
        })
        .collect();
    history.counted(&group)
}

/// What was to run after the follower since it last ran, directly or not. That matters only once it was refused.
fn later_steps(state: &State, history: &GroupHistory) -> BTreeSet<JobId> {
    let mut found: BTreeSet<JobId> = history.tries.iter().copied().chain(history.ran).collect();
    let first = found.first().copied().filter(|_| !history.tries.is_empty());
    for (id, job) in first
        .into_iter()
        .flat_map(|first| state.jobs.range(first..))
    {
        if job.record.after.iter().any(|before| found.contains(before)) {
            found.insert(*id);
        }
    }
    found
}
