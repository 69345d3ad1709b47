//! Which jobs of a group another is to run after.

use std::collections::BTreeMap;

use prism_spec::{ANYHOW, JobSpec};
use prism_types::{JobId, JobState, Reason};

use crate::{Job, State};

/// What became of the jobs of one name in a group.
#[derive(Default)]
struct Named {
    /// Failures before the last try, less those that came since.
    failed: u32,
    /// Failures after it.
    fresh: u32,
    /// How many tries came after the last of them.
    tries_after: usize,
    old: bool,
    new: bool,
}

/// The jobs of a group that another is to run after: those that still run, and those since an earlier job of this one's name ran after
/// the group. Without newer ones it is the same night, and they count once more.
///
/// One that was cancelled, since some of the group had failed, ran after nothing. What failed then counts until as many of the same
/// name came after it; or until none of the new ones has a name of before, as where names have dates in them. So a bad night ends, and
/// one of two that are to be mended is not enough.
pub(super) fn of_group(state: &State, spec: &JobSpec, text: &str) -> Vec<JobId> {
    let earlier = || {
        let named = state.jobs_named(&spec.namespace, &spec.name).rev();
        named.filter(|job| {
            let mut after = job.spec.after.iter();
            after.any(|after| after.strip_prefix(ANYHOW).unwrap_or(after) == text)
        })
    };
    let ran_after_nothing = |job: &&Job| job.record.cancel == Some(Reason::DependencyFailed);
    let ran = earlier().find(|job| !ran_after_nothing(job));
    let tries: Vec<JobId> = earlier()
        .take_while(ran_after_nothing)
        .map(Job::id)
        .collect();
    // How many tries came after a job.
    let tries_after = |job: &Job| tries.partition_point(|tried| *tried > job.id());
    // One that is of the group itself does not run after those of its own name.
    let is_own = |id: &JobId| {
        let job = state.jobs.get(id);
        spec.group
            .as_ref()
            .is_some_and(|group| group.as_str() == text)
            && job.is_some_and(|job| job.spec.name == spec.name)
    };
    let group = || {
        let group = state.jobs_in_group(&spec.namespace, text);
        group.filter(|id| !is_own(id))
    };
    let job = |id: &JobId| state.jobs.get(id);
    let is_new = |id: &JobId| ran.is_none_or(|ran| *id > ran.id());
    let some_new = group().any(|id| is_new(&id));

    let mut names: BTreeMap<&str, Named> = BTreeMap::new();
    for job in group().filter(is_new).filter_map(|id| job(&id)) {
        let named = names.entry(job.spec.name.as_str()).or_default();
        let after = tries_after(job);
        if named.tries_after != after {
            named.failed += std::mem::take(&mut named.fresh);
            named.tries_after = after;
        }
        let failed = job.record.state.is_final() && job.record.state != JobState::Completed;
        named.fresh += u32::from(failed);
        named.failed = named.failed.saturating_sub(1);
        named.old |= after > 0;
        named.new |= after == 0;
    }
    let mut since = names.values().filter(|named| named.new).peekable();
    let others = since.peek().is_some() && since.all(|named| !named.old);
    let is_mended = |job: &Job| {
        let named = names.get(job.spec.name.as_str());
        let none_left =
            named.is_some_and(|named| named.failed == 0 && named.tries_after < tries_after(job));
        tries_after(job) > 0 && job.record.state.is_final() && (others || none_left)
    };
    let counts = |id: &JobId| {
        let Some(job) = job(id) else { return false };
        let again = !some_new && ran.is_some_and(|ran| ran.record.after.contains(id));
        (is_new(id) && !is_mended(job)) || again || !job.record.state.is_final()
    };
    group().filter(counts).collect()
}
