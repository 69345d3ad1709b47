//! The end of a turn, and the views of finished turns.

use prism_types::{Reason, Rejection, TimeMs};

use super::{AgentState, Json, StepError, StepView};

words! {
    /// How a turn ended.
    pub enum TurnState {
        /// The program returned a result.
        Completed = "COMPLETED",
        /// The program reported an error, or the turn was skipped. A cancelled turn has the error code `cancelled`.
        Failed = "FAILED",
    }
}

wire! {
    /// The outcome of a turn, which also answers its call. Without `error`, the turn has completed.
    #[request]
    pub struct TurnOutcome {
        /// The result. Default: `null`.
        pub result: Option<Json>,
        /// Why the turn failed.
        pub error: Option<TurnError>,
        /// Whether the turn has changed the program's state. It then cannot complete with an `adopt`
        /// that takes a fork's state. Default: `false`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub changed_state: Option<bool>,
    }

    /// The failure of a turn.
    #[request]
    pub struct TurnError {
        /// What went wrong.
        pub message: String,
        /// The program's name for the type of error, such as an exception class.
        pub kind: Option<String>,
    }

    /// A finished turn: one message or call, and the agent's work on it.
    pub struct TurnView {
        /// Turn number, from 1.
        pub number: u64,
        /// How the turn ended.
        pub state: TurnState,
        /// ID of the message.
        pub message: String,
        /// Name of the sending agent.
        pub from: Option<String>,
        /// Subject of the message, or the method of a call.
        pub subject: Option<String>,
        /// Content of the message. Absent if it is too large to show.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub body: Option<Json>,
        /// Whether `body` has asterisks in place of a secret.
        #[serde(default)]
        pub body_masked: bool,
        /// The note of the caller's task that this turn served.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub note: Option<String>,
        /// Result of a completed turn. Absent if it is too large to show.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
        /// Why the turn failed.
        pub error: Option<StepError>,
        /// Start time.
        pub started: TimeMs,
        /// Finish time.
        pub finished: TimeMs,
        /// Position in the order in which the agent's steps and turns finished.
        pub sequence: u64,
        /// The version of the agent's type that served the turn.
        pub version: Option<u32>,
        /// Model tokens that were reported during the turn.
        pub tokens: u64,
        /// Cost that was reported during the turn.
        pub cost: f64,
        /// Number of finished steps.
        pub step_count: u32,
        /// The last 50 of those steps, without large results.
        pub steps: Vec<StepView>,
        /// Whether a fork can start after this turn.
        #[serde(default)]
        pub forkable: bool,
        /// Why no fork can start after this turn, although its state and files are kept.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub fork_obstacle: Option<String>,
    }

    /// Why an agent serves no messages until an operator resumes it. They stay queued.
    pub struct AgentBlocked {
        /// `PARKED`, `PAUSED` or `FAILED`.
        pub state: AgentState,
        /// Machine-readable reason.
        pub reason: String,
        /// Human-readable explanation. Hidden from a browser token.
        pub message: Option<String>,
    }
}

/// The error of a cluster whose data format has no turns.
pub fn turns_unsupported() -> Rejection {
    let message = "`turn`, `changes`, `outside_work` and forks need data format 5; finish upgrading the servers";
    Rejection::new(Reason::Unsupported, message)
}
