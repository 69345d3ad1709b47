//! Records how a job's `after` list was resolved at submission.

use prism_spec::AfterCondition;
use prism_types::{JobId, JobState, Name};
use serde::{Deserialize, Serialize};

use crate::JobRecord;

/// Details of a job's dependencies. Empty for jobs submitted under the legacy data format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResolvedAfter {
    /// The jobs in [`JobRecord::after`] that need only one completed task, sorted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partial: Vec<JobId>,
    /// The job that each name selected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<SelectedJob>,
    /// The outputs that each of the spec's job inputs selects. Needs data format 5.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<crate::ResolvedInput>,
}

/// The job that a name in `after` selected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelectedJob {
    /// The name.
    pub name: Name,
    /// The newest job with that name at submission.
    pub id: JobId,
    /// How many active jobs with that name were not selected.
    pub other_active: u32,
}

impl JobRecord {
    /// The outcome that this job requires of a job it waits for.
    pub(crate) fn condition_on(&self, dependency: JobId) -> AfterCondition {
        if self.resolved.partial.binary_search(&dependency).is_ok() {
            AfterCondition::SomeCompleted
        } else if self.after.binary_search(&dependency).is_ok() {
            AfterCondition::Completed
        } else {
            AfterCondition::Finished
        }
    }

    /// Whether a dependency in this state lets this job start.
    pub fn accepts(&self, dependency: JobId, state: JobState) -> bool {
        self.condition_on(dependency).accepts(state)
    }

    /// Whether a dependency finished with an outcome that keeps this job from running.
    pub(crate) fn is_blocked_by(&self, dependency: &Self) -> bool {
        dependency.state.is_final() && !self.accepts(dependency.id, dependency.state)
    }
}
