//! The tasks of an agent type that is served over A2A. A context is an agent, and a task is a turn.

use prism_types::TimeMs;

use super::{AgentBlocked, Json, Span, StepError};

words! {
    /// State of an agent's task.
    pub enum AgentTaskState {
        /// The message waits for its turn.
        Queued = "QUEUED",
        /// The turn is in progress.
        Working = "WORKING",
        /// The turn waits for an approval.
        InputRequired = "INPUT_REQUIRED",
        /// The turn returned a result.
        Completed = "COMPLETED",
        /// The turn failed, or the agent cannot serve it.
        Failed = "FAILED",
        /// The task or its agent was cancelled.
        Cancelled = "CANCELLED",
    }
}

impl AgentTaskState {
    /// Whether the task has completed, failed or been cancelled.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }
}

wire! {
    /// How an agent type is served over A2A.
    pub struct A2aSettingsView {
        /// Address of the endpoint. It is only a path, unless the leader has a `--public-url`.
        pub url: String,
        /// Whether the program gets each whole A2A message as its body.
        pub raw: bool,
        /// Media types of the files that a message may have.
        pub files: Vec<String>,
    }

    /// The public description of an agent type that is served over A2A.
    pub struct AgentTypeCard {
        /// Name of the type.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// The spec's description.
        pub description: Option<String>,
        /// Version that new agents get.
        pub version: u32,
        /// An object with the `input` and `output` schemas of each method.
        pub methods: Json,
        /// The spec's settings.
        pub a2a: A2aSettingsView,
    }

    /// A message that starts a task.
    #[request]
    #[derive(Default)]
    pub struct AgentTaskBody {
        /// Identifies the request, in up to 256 bytes. Repeating it in the same context returns the first task.
        pub key: String,
        /// The conversation, which is created if needed. Default: a new one that is derived from `key`.
        pub context: Option<String>,
        /// The method to run. Default: the handler of messages.
        pub method: Option<String>,
        /// Content of the message. Default: `null`.
        pub body: Option<Json>,
        /// Up to 512 bytes that Prism returns with the task. The program does not get them.
        pub note: Option<String>,
    }

    /// An answer to an approval that a task waits for.
    #[request]
    pub struct AgentTaskAnswer {
        /// Identifies the request, in up to 256 bytes. Repeating it answers no further approval.
        pub key: String,
        /// `true` approves, and `false` denies.
        pub approve: bool,
        /// Comment for the program.
        pub comment: Option<String>,
        /// ID of the approval. Default: the oldest pending one.
        pub approval: Option<String>,
    }

    /// A pending approval of a task.
    pub struct AgentTaskApproval {
        /// ID of the approval.
        pub id: String,
        /// The question.
        pub prompt: String,
        /// Data to show with the question. Hidden from a caller token that cannot answer.
        pub details: Option<Json>,
        /// The deadline.
        pub expires: Option<TimeMs>,
    }

    /// One message of a caller, and the agent's work on it.
    pub struct AgentTaskView {
        /// ID, which is valid for this caller and type.
        pub id: String,
        /// The conversation.
        pub context: String,
        /// Name of the agent that serves the context.
        pub agent: String,
        /// Current state.
        pub state: AgentTaskState,
        /// When the task entered that state.
        pub updated: TimeMs,
        /// The request's `note`.
        pub note: Option<String>,
        /// The request's `method`. Absent if Prism no longer has the message at hand.
        pub method: Option<String>,
        /// Content of the message. Absent if Prism no longer has it at hand, or it is too large to show.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub body: Option<Json>,
        /// Result of a completed task. Lists omit one above 64 KiB.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
        /// Why the task failed or was cancelled.
        pub error: Option<StepError>,
        /// The pending approvals, oldest first.
        pub approvals: Vec<AgentTaskApproval>,
        /// ID of the task in the same context that needs input before this queued task can start.
        pub behind: Option<String>,
        /// Set while an unfinished task waits for an operator.
        pub blocked: Option<AgentBlocked>,
    }

    /// A page of a caller's tasks.
    pub struct AgentTaskPage {
        /// The tasks, with the latest change first.
        pub items: Vec<AgentTaskView>,
        /// Cursor of the next page; `null` on the last.
        pub next: Option<String>,
        /// Number of matching tasks on all pages.
        pub total: u64,
    }

    /// A request for a token that can only use the tasks of one agent type.
    #[request]
    pub struct CallerTokenBody {
        /// The caller's name. Tokens with the same name share their contexts and tasks.
        pub caller: String,
        /// Lifetime, cut to that of your token. Default: no limit.
        pub expires_in: Option<Span>,
        /// Whether the token may answer the approvals of its own tasks. Default: `false`.
        pub approve: Option<bool>,
    }

    /// The turn to cancel.
    #[request]
    #[derive(Default)]
    pub struct CancelTurnBody {
        /// ID of its message, which may still be queued. Default: the turn in progress.
        pub message: Option<String>,
    }

    /// A cancelled turn.
    pub struct TurnCancelled {
        /// ID of its message.
        pub message: String,
    }
}
