//! Resolves a dependency on a group to its jobs, for both servers and local runs.

use std::collections::BTreeMap;

use prism_types::{JobId, JobState};

use crate::JobSpec;

/// A job of the group.
#[derive(Clone, Copy, Debug)]
pub struct GroupMember<'a> {
    /// Job ID.
    pub id: JobId,
    /// Job name.
    pub name: &'a str,
    /// Whether this job depends, directly or not, on an earlier submission of the dependent job.
    pub is_downstream: bool,
    /// Current state.
    pub state: JobState,
}

/// Earlier submissions, under the same name, of a job that depends on a group.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct GroupHistory {
    /// The latest submission that ran.
    pub ran: Option<JobId>,
    /// The group members that `ran` depended on.
    pub after: Vec<JobId>,
    /// Later submissions that were rejected because a group member had failed, newest first.
    pub tries: Vec<JobId>,
}

/// The outcomes of the group members that share one name.
#[derive(Default)]
struct NameHistory {
    /// Failures before the latest rejected submission, minus the jobs submitted since.
    failed: u32,
    /// Failures since that rejection.
    recent_failures: u32,
    /// Number of rejected submissions after the newest job with this name.
    rejections_after: usize,
    before_rejection: bool,
    after_rejection: bool,
}

impl GroupHistory {
    /// Selects the members of `group` (oldest first) to depend on: the active ones, and those
    /// submitted since the dependent job last ran. If none are newer, that run's dependencies are
    /// reused.
    ///
    /// A rejected submission is not a run. The failures that caused it still count until as many
    /// jobs with the same name are submitted, or until all new jobs have new names (for example,
    /// names with dates). A failed batch therefore does not block forever, but rerunning only one
    /// of two failed jobs is not enough.
    pub fn select_dependencies(&self, group: &[GroupMember<'_>]) -> Vec<JobId> {
        let group = &self.without_stale_downstream(group);
        let rejections_after =
            |job: &GroupMember<'_>| self.tries.partition_point(|id| *id > job.id);
        let is_new = |job: &GroupMember<'_>| self.ran.is_none_or(|ran| job.id > ran);
        let some_new = group.iter().any(is_new);

        let mut names: BTreeMap<&str, NameHistory> = BTreeMap::new();
        for job in group.iter().filter(|job| is_new(job)) {
            let history = names.entry(job.name).or_default();
            let after = rejections_after(job);
            if history.rejections_after != after {
                history.failed += std::mem::take(&mut history.recent_failures);
                history.rejections_after = after;
            }
            history.recent_failures +=
                u32::from(job.state.is_final() && job.state != JobState::Completed);
            history.failed = history.failed.saturating_sub(1);
            history.before_rejection |= after > 0;
            history.after_rejection |= after == 0;
        }
        let mut since = names
            .values()
            .filter(|history| history.after_rejection)
            .peekable();
        let all_names_new =
            since.peek().is_some() && since.all(|history| !history.before_rejection);
        let is_superseded = |job: &GroupMember<'_>| {
            let none_left = names.get(job.name).is_some_and(|history| {
                history.failed == 0 && history.rejections_after < rejections_after(job)
            });
            rejections_after(job) > 0 && job.state.is_final() && (all_names_new || none_left)
        };
        let is_dependency = |job: &&GroupMember<'_>| {
            let is_reused = !some_new && self.after.contains(&job.id);
            (is_new(job) && !is_superseded(job)) || is_reused || !job.state.is_final()
        };
        group
            .iter()
            .filter(is_dependency)
            .map(|job| job.id)
            .collect()
    }

    /// Drops the downstream jobs of an earlier batch once a newer job exists: those cancelled along
    /// with the dependent job, and those whose failure got it rejected. They can only be rerun
    /// after the dependent job, so they would block it forever.
    fn without_stale_downstream<'a>(&self, group: &[GroupMember<'a>]) -> Vec<GroupMember<'a>> {
        let newest = group
            .iter()
            .rfind(|job| !job.is_downstream)
            .map(|job| job.id);
        let is_stale = |job: &GroupMember<'_>| {
            let was_cancelled =
                job.state == JobState::Cancelled && self.tries.iter().any(|id| *id < job.id);
            let was_reported = job.state.is_final() && self.tries.first() > Some(&job.id);
            job.is_downstream && Some(job.id) < newest && (was_cancelled || was_reported)
        };
        group.iter().filter(|job| !is_stale(job)).copied().collect()
    }
}

impl JobSpec {
    /// Whether this job is in `group` and called `name`. A job does not depend on members of its
    /// own group that share its name.
    pub fn has_group_and_name(&self, group: &str, name: &str) -> bool {
        self.group.as_ref().is_some_and(|own| own.as_str() == group) && self.name.as_str() == name
    }

    /// Whether `after: [target]` includes the newest job named `target`, in addition to a group of
    /// that name. `job_group` is that job's group; a member of the group `target` follows the
    /// group's rules instead.
    pub fn waits_for_job_named(&self, target: &str, job_group: Option<&str>) -> bool {
        job_group != Some(target) || self.name.as_str() == target
    }
}
