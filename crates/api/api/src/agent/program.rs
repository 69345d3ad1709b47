//! Request and response bodies of the API that an agent's program calls, except for `step` and `finish`.
//!
//! A fiber is a named sequence of steps within an agent. A stash is a checkpoint of a fiber's
//! state, which replaces the fiber's finished steps.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::StateChange;
use super::{Json, Span, StepView, TurnOutcome};
use crate::{Definitions, Described};

wire! {
    /// Request that an agent's program sends when it starts.
    #[request]
    #[derive(Default)]
    pub struct StartBody {
        /// Methods that the agent accepts, by name.
        pub methods: Option<BTreeMap<String, MethodSchemas>>,
        /// Version of code that Prism does not pin, such as a commit ID. A change counts as an
        /// upgrade. If omitted, every start of an external agent counts as an upgrade.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
    }

    /// The JSON Schemas of a method.
    #[request]
    #[derive(Default)]
    pub struct MethodSchemas {
        /// Schema of a call's body.
        pub input: Option<Json>,
        /// Schema of a reply's result.
        pub output: Option<Json>,
    }

    /// What a program needs to start or recover.
    pub struct StartReply {
        /// Agent name.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Fencing token: the number of this run. Calls with an older number are rejected.
        pub fence: u64,
        /// Entry point that the parent chose.
        pub entry: Option<String>,
        /// Input of the agent; `null` if it has none.
        pub input: Json,
        /// Whether the agent is being cancelled.
        pub cancelled: bool,
        /// The latest saved state of each fiber, by fiber name. The root fiber's name is empty.
        pub stashes: BTreeMap<String, StashView>,
        /// Steps that have not finished.
        pub open_steps: Vec<StepView>,
        /// Optional parts of the API that the servers and the node support: `replay`, `queries`, `turns` and `forks`.
        #[serde(default)]
        pub features: Vec<String>,
        /// Steps with a recorded outcome, in the order in which they finished.
        #[serde(default)]
        pub history: Vec<HistoryEntry>,
        /// Names of the read-only methods that a run has declared.
        #[serde(default)]
        pub queries: Vec<String>,
        /// The work outside Prism that steps have started, and that has not ended.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub outside_work: Vec<OutsideWorkView>,
    }

    /// Unfinished work outside Prism.
    pub struct OutsideWorkView {
        /// Identifies the work within the agent.
        pub key: String,
        /// The program's note.
        pub note: String,
        /// The fiber of the step that last reported the work. After a turn is cancelled, only cleanup steps in such a fiber may run.
        pub fiber: String,
    }

    /// A step whose outcome a replay returns.
    pub struct HistoryEntry {
        /// Step name.
        pub name: String,
        /// Position in the order in which the agent's steps finished.
        pub sequence: u64,
        /// Whether the program cancelled the step.
        pub cancelled: bool,
        /// Whether a replay may omit the step.
        pub skippable: bool,
    }

    /// The saved state of a fiber.
    pub struct StashView {
        /// Stash number, from 1.
        pub number: u64,
        /// The saved value.
        pub state: Json,
    }

    /// Request to wait until one of several steps finishes.
    #[request]
    pub struct WaitBody {
        /// Names of steps that have begun.
        pub steps: Vec<String>,
        /// Stop waiting after this long.
        pub timeout: Option<Span>,
        /// Allow Prism to stop the process during the wait. Default: `true`.
        pub suspend: Option<bool>,
        /// Only check for completion: omit the result, leave it unread, and keep competing `receive` steps open.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub peek: Option<bool>,
    }

    /// Request to save a fiber's state, which replaces its finished steps.
    #[request]
    pub struct StashBody {
        /// Fiber name. Default: the root fiber, whose name is empty.
        pub fiber: Option<String>,
        /// The fiber's previous stash number plus 1.
        pub number: u64,
        /// The value to save. Give this or `changes`.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub state: Option<Json>,
        /// Changes to the fiber's previous state, which starts as an empty object.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub changes: Option<Vec<StateChange>>,
        /// Ends the turn in progress with this outcome.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub turn: Option<TurnOutcome>,
        /// Names of finished steps to keep.
        pub keep: Option<Vec<String>>,
    }

    /// A committed stash.
    pub struct StashReply {
        /// The fiber's stash number.
        pub number: u64,
    }

    /// Request to mark the agent as completed.
    #[request]
    #[derive(Default)]
    pub struct CompleteBody {
        /// Result of the agent.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
    }

    /// Request to mark the agent as failed.
    #[request]
    pub struct FailBody {
        /// What went wrong.
        pub message: String,
        /// The step that caused the failure, which a resume retries.
        pub step: Option<String>,
    }

    /// Partial output of a step, such as a model's tokens.
    #[request]
    pub struct StreamBody {
        /// Step name.
        pub step: String,
        /// Attempt number.
        pub attempt: u32,
        /// Number of bytes that the attempt has streamed before.
        pub offset: u64,
        /// Text to append.
        pub text: String,
    }
}

impl StashBody {
    pub(super) fn check(&self) -> Result<(), String> {
        if self.state.is_some() == self.changes.is_some() {
            return Err("give either `state`, which can be null, or `changes`".to_owned());
        }
        self.changes
            .iter()
            .flatten()
            .try_for_each(StateChange::check)
    }
}

/// An object without fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyBody {}

impl Described for EmptyBody {
    fn schema(_: &mut Definitions) -> Value {
        json!({"type": "object", "maxProperties": 0})
    }

    fn sample() -> Self {
        Self {}
    }
}
