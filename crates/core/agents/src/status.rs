//! An agent's states and their reasons.

use serde::{Deserialize, Serialize};

use crate::{Divergence, Text};

prism_types::named_enum! {
    /// The state that users see.
    AgentState {
        /// Needs a process.
        Pending = "PENDING",
        /// Has a process.
        Running = "RUNNING",
        /// Waits for a step, with a frozen process or none.
        Waiting = "WAITING",
        /// Paused by request, by a budget or with its parent.
        Paused = "PAUSED",
        /// Needs an operator's decision.
        Parked = "PARKED",
        /// May only run cleanup steps.
        Cancelling = "CANCELLING",
        /// Finished successfully.
        Completed = "COMPLETED",
        /// Reported a failure, and can be resumed.
        Failed = "FAILED",
        /// Cancelled.
        Cancelled = "CANCELLED",
    }
}

impl AgentState {
    /// Whether the agent has completed, failed or been cancelled.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }
}

/// The stored part of [`AgentState`], which a pause leaves unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentPhase {
    /// Has or needs a process.
    Active,
    /// Suspended until an awaited step finishes.
    Waiting,
    /// Needs an operator's decision.
    Parked,
    /// May only run cleanup steps.
    Cancelling,
    /// Finished successfully.
    Completed,
    /// Reported a failure.
    Failed,
    /// Cancelled.
    Cancelled,
}

prism_types::named_enum! {
    /// Why an agent is in its state.
    AgentReason {
        /// A user or an ancestor asked for it.
        Requested = "requested",
        /// A budget is used up.
        BudgetReached = "budget_reached",
        /// An ancestor is paused or has failed.
        ParentPaused = "parent_paused",
        /// The parent finished or was cancelled.
        ParentFinished = "parent_finished",
        /// The process stopped during a step that must not be repeated.
        UnknownOutcome = "unknown_outcome",
        /// A recorded step was requested with different input.
        InputChanged = "input_changed",
        /// A run left the path that its journal records.
        Diverged = "diverged",
        /// A step may have run after the restored backup was taken.
        Restored = "restored",
        /// A step used all its attempts.
        AttemptsExhausted = "attempts_exhausted",
        /// The process crashed and will restart.
        Crashed = "crashed",
        /// The process crashed repeatedly without progress.
        CrashLoop = "crash_loop",
        /// A blob or directory version is missing.
        DataLost = "data_lost",
        /// The directory cannot be saved.
        SaveFailed = "save_failed",
        /// The directory has outgrown the namespace's disk quota.
        QuotaExceeded = "quota_exceeded",
        /// The process cannot be created.
        StartFailed = "start_failed",
        /// The program called `fail`.
        ProgramFailed = "program_failed",
        /// A step needs to submit a job, but the owner's token was revoked or has expired.
        Orphaned = "orphaned",
    }
}

/// A reason with its explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentCause {
    /// The machine-readable reason.
    pub reason: AgentReason,
    /// The explanation shown to users.
    pub message: Text,
    /// The step concerned.
    pub step: Option<Text>,
    /// Set for [`AgentReason::Diverged`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub divergence: Option<Box<Divergence>>,
}

impl AgentCause {
    pub(crate) fn new(reason: AgentReason, message: &str) -> Self {
        Self {
            reason,
            message: crate::name::truncate(message),
            step: None,
            divergence: None,
        }
    }
}
