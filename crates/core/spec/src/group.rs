//! Resolves a dependency on a group to its jobs, for both servers and local runs.

use std::collections::BTreeMap;

use prism_types::{JobId, JobState};

use crate::JobSpec;

/// A job of the group.
#[derive(Clone, Copy, Debug)]
pub struct GroupMember<'a> {
    /// Its id.
    pub id: JobId,
    /// Its name.
    pub name: &'a str,
    /// Whether it was to run after an earlier job of the follower's name, directly or not.
    pub is_later_step: bool,
    /// How it stands.
    pub state: JobState,
}

/// The earlier jobs of the name of the one that is to run after the group.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct GroupHistory {
    /// The last that ran after the group.
    pub ran: Option<JobId>,
    /// What that one ran after.
    pub after: Vec<JobId>,
    /// Those since then that were refused because some of the group had failed, the newest first.
    pub tries: Vec<JobId>,
}

/// What became of the jobs of one name in a group.
#[derive(Default)]
struct NameHistory {
    /// Failures before the last try, less those that came since.
    failed: u32,
    /// Failures after it.
    fresh: u32,
    /// How many tries came after the last of them.
    tries_after: usize,
    old: bool,
    new: bool,
}

impl GroupHistory {
    /// Of a group, given oldest first: those that still run, and those since an earlier job ran after it. Without newer ones it is the same
    /// night, and they count once more.
    ///
    /// One that was refused ran after nothing. What failed then counts until as many of the same name came after it; or until none of the
    /// new ones has a name of before, as where names have dates in them. So a bad night ends, and one of two that are to be mended is not enough.
    pub fn counted(&self, group: &[GroupMember<'_>]) -> Vec<JobId> {
        let group = &self.without_later_steps(group);
        let tries_after = |job: &GroupMember<'_>| self.tries.partition_point(|id| *id > job.id);
        let is_new = |job: &GroupMember<'_>| self.ran.is_none_or(|ran| job.id > ran);
        let some_new = group.iter().any(is_new);

        let mut names: BTreeMap<&str, NameHistory> = BTreeMap::new();
        for job in group.iter().filter(|job| is_new(job)) {
            let named = names.entry(job.name).or_default();
            let after = tries_after(job);
            if named.tries_after != after {
                named.failed += std::mem::take(&mut named.fresh);
                named.tries_after = after;
            }
            named.fresh += u32::from(job.state.is_final() && job.state != JobState::Completed);
            named.failed = named.failed.saturating_sub(1);
            named.old |= after > 0;
            named.new |= after == 0;
        }
        let mut since = names.values().filter(|named| named.new).peekable();
        let others = since.peek().is_some() && since.all(|named| !named.old);
        let is_mended = |job: &GroupMember<'_>| {
            let none_left = names
                .get(job.name)
                .is_some_and(|named| named.failed == 0 && named.tries_after < tries_after(job));
            tries_after(job) > 0 && job.state.is_final() && (others || none_left)
        };
        let counts = |job: &&GroupMember<'_>| {
            let again = !some_new && self.after.contains(&job.id);
            (is_new(job) && !is_mended(job)) || again || !job.state.is_final()
        };
        group.iter().filter(counts).map(|job| job.id).collect()
    }

    /// Leaves out the later steps of an earlier night, once another job has come: those that were cancelled with the follower, and those
    /// whose failure it was refused for. They can only be mended after it, so they would keep it from running for ever.
    fn without_later_steps<'a>(&self, group: &[GroupMember<'a>]) -> Vec<GroupMember<'a>> {
        let newest = group
            .iter()
            .rfind(|job| !job.is_later_step)
            .map(|job| job.id);
        let is_past = |job: &GroupMember<'_>| {
            let was_cut_off =
                job.state == JobState::Cancelled && self.tries.iter().any(|id| *id < job.id);
            let was_told = job.state.is_final() && self.tries.first() > Some(&job.id);
            job.is_later_step && Some(job.id) < newest && (was_cut_off || was_told)
        };
        group.iter().filter(|job| !is_past(job)).copied().collect()
    }
}

impl JobSpec {
    /// One that is of a group itself does not run after the jobs of its own name there.
    pub fn is_own_in(&self, group: &str, name: &str) -> bool {
        self.group.as_ref().is_some_and(|own| own.as_str() == group) && self.name.as_str() == name
    }

    /// Whether `after: [word]` means the newest job of that name, which is in `its_group`, beside a group of that name. A member of
    /// that group counts by the group's rules.
    pub fn waits_for_job_named(&self, word: &str, its_group: Option<&str>) -> bool {
        its_group != Some(word) || self.name.as_str() == word
    }
}
