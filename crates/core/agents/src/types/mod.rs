//! Agent types: versioned programs whose agents are created by key. See ADR 49.

mod command;
mod query;
mod record;
mod rollout;
mod standing;

pub use command::{AgentTypeCommand, KeyedCall, NewVersion, ScheduleFiring};
pub(crate) use query::TypeIndex;
pub use query::{RolloutPlan, VersionCount};
pub use record::{AgentType, TypeSchedule, TypeTemplate, TypeVersion};
pub use rollout::{RolloutHalt, Trial, TrialTally, TypeMembership, TypeRollout};
pub(crate) use standing::MemberStanding;
