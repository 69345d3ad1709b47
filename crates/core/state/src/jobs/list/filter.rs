//! The conditions by which jobs are listed.

use std::ops::Range;

use prism_types::{JobState, Name, TimeMs};

use crate::jobs::cold::key::JobClass;
use crate::{Job, JobSummary, OwnerRecord, State, Visibility};

/// Conditions that a job must all meet. The default matches every job.
#[derive(Clone, Debug, Default)]
pub struct JobFilter {
    /// The namespaces to search.
    pub visibility: Visibility,
    /// The accepted states.
    pub states: Option<Vec<JobState>>,
    /// Whether the job is a sweep.
    pub is_sweep: Option<bool>,
    /// Whether a task has failed.
    pub has_failures: Option<bool>,
    /// The job's name.
    pub name: Option<String>,
    /// The job's group.
    pub group: Option<String>,
    /// A part of the name, or the ID, in lower case.
    pub search: Option<String>,
    /// Label keys, each with its accepted values.
    pub labels: Vec<(String, Vec<String>)>,
    /// The name or ID of the owner's token or user, or the owning agent.
    pub owner: Option<String>,
    /// The range of submission times.
    pub created: Option<Range<u64>>,
    /// The range of finish times.
    pub finished: Option<Range<u64>>,
    /// If set, the job must have an uploaded directory or output files.
    pub has_project_files: bool,
}

impl JobFilter {
    /// The number of conditions that a summary cannot answer.
    pub(super) fn record_conditions(&self) -> usize {
        self.labels.len() + usize::from(self.owner.is_some()) + usize::from(self.has_project_files)
    }

    /// Whether the matching cold jobs are exactly those of some lists.
    pub(super) fn has_totals(&self) -> bool {
        let names = usize::from(self.name.is_some()) + usize::from(self.group.is_some());
        names + self.record_conditions() <= 1
            && self.search.is_none()
            && self.created.is_none()
            && self.finished.is_none()
    }

    pub(super) fn matches_class(&self, namespace: &Name, class: JobClass) -> bool {
        self.visibility.searches(namespace)
            && (self.states.as_ref()).is_none_or(|states| states.contains(&class.state))
            && self.is_sweep.is_none_or(|it| it == class.is_sweep)
            && self.has_failures.is_none_or(|it| it == class.has_failures)
    }

    pub(super) fn matches_summary(&self, job: &JobSummary) -> bool {
        let is_within = |period: &Option<Range<u64>>, at: Option<TimeMs>| {
            (period.as_ref()).is_none_or(|period| at.is_some_and(|at| period.contains(&at.0)))
        };
        let (name, group) = (job.name.as_str(), job.group.as_ref().map(Name::as_str));
        let is_found = |text: &str| name.contains(text) || text.parse() == Ok(job.id);
        self.matches_class(&job.namespace, JobClass::of(job))
            && self.name.as_deref().is_none_or(|it| it == name)
            && self.group.as_deref().is_none_or(|it| Some(it) == group)
            && self.search.as_deref().is_none_or(is_found)
            && is_within(&self.created, Some(job.created))
            && is_within(&self.finished, job.finished)
    }

    pub(super) fn matches(&self, state: &State, job: &Job) -> bool {
        let has_label = |(key, values): &(String, Vec<String>)| {
            (job.spec.labels.get(key)).is_some_and(|value| values.contains(value))
        };
        let is_owned = || (state.owner(job.id().0)).is_some_and(|it| self.matches_owner(state, it));
        self.labels.iter().all(has_label)
            && (!self.has_project_files || job.has_project_files())
            && self.matches_summary(&JobSummary::of(job))
            && (self.owner.is_none() || is_owned())
    }

    pub(super) fn matches_owner(&self, state: &State, owner: &OwnerRecord) -> bool {
        self.owner.as_deref().is_none_or(|text| {
            let user = owner.user.and_then(|user| state.user(user));
            owner.matches(text)
                || user.is_some_and(|it| it.name == text || text.parse() == Ok(it.id))
        })
    }
}
