//! Commands on schedules.

use prism_types::{Rejection, ScheduleId, TimeMs};

use super::decide::{schedule, schedule_run};
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State, Subject};

/// A command on schedules.
#[derive(Clone, Debug)]
pub enum ScheduleCommand {
    /// Creates a schedule, or updates the one with the same namespace and name. The caller becomes its owner.
    Apply(Box<crate::NewSchedule>),
    /// Pauses, resumes, runs or removes a schedule.
    Change {
        /// The schedule.
        id: ScheduleId,
        /// The action.
        change: crate::ScheduleChange,
    },
    /// Handles a due time and moves on to the next, in one commit.
    Advance {
        /// The schedule.
        id: ScheduleId,
        /// The step is refused unless this is the next due time.
        due: TimeMs,
        /// The step.
        step: crate::ScheduleStep,
    },
}

impl AreaCommand for ScheduleCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Apply(new) => schedule::apply(d, new),
            Self::Change { id, change } => schedule::change(d, *id, *change),
            Self::Advance { id, due, step } => schedule_run::advance(d, *id, *due, *step),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        match self {
            Self::Apply(new) => schedule_subject(state, &new.job),
            Self::Change { id, .. } => with_namespace(state, Subject::Schedule(*id)),
            Self::Advance { .. } => (Subject::Cluster, None),
        }
    }
}

fn schedule_subject(state: &State, job: &crate::Submission) -> AuditSubject {
    let existing = state.schedule_named(&job.spec.namespace, &job.spec.name);
    let id = existing.map_or(prism_types::ScheduleId(job.id.0), |schedule| schedule.id);
    (Subject::Schedule(id), Some(job.spec.namespace.clone()))
}
