//! Views of agents, their budgets and their saved state.

use std::collections::BTreeMap;

use prism_types::{AgentId, InstanceId, Labels, NodeId, TimeMs, TokenId};

use super::{ApprovalView, DivergenceView, ForkSource, Json, Span, StashView};
use crate::FileType;

words! {
    /// State of an agent.
    pub enum AgentState {
        /// The agent is waiting for a node or a restart.
        Pending = "PENDING",
        /// The program is running.
        Running = "RUNNING",
        /// The agent has a frozen process or none, and wakes when an awaited step finishes.
        Waiting = "WAITING",
        /// A user or a budget has paused the agent.
        Paused = "PAUSED",
        /// The agent cannot continue until an operator resumes it.
        Parked = "PARKED",
        /// The agent is cleaning up.
        Cancelling = "CANCELLING",
        /// The program has finished.
        Completed = "COMPLETED",
        /// The program has reported a failure.
        Failed = "FAILED",
        /// The agent was cancelled.
        Cancelled = "CANCELLED",
    }
}

impl AgentState {
    /// Whether the agent has completed, failed or been cancelled.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }

    /// Whether the agent has finished or needs to be resumed.
    pub const fn is_settled(self) -> bool {
        self.is_finished() || matches!(self, Self::Paused | Self::Parked)
    }
}

wire! {
    /// A durable agent: a program with a journal, a directory and a mailbox.
    pub struct AgentView {
        /// Unique ID.
        pub id: AgentId,
        /// Name, unique within the namespace. A sub-agent's name is `PARENT/CHILD`.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Name of the owner's token, if known.
        pub owner: Option<String>,
        /// ID of the owner's token.
        pub owner_token: Option<TokenId>,
        /// Name of the parent agent.
        pub parent: Option<String>,
        /// The agent and turn that this agent was forked from.
        pub forked_from: Option<ForkSource>,
        /// The type of a top-level agent named `TYPE/KEY`.
        pub agent_type: Option<String>,
        /// The version of that type whose program the agent has.
        pub version: Option<u32>,
        /// Current state.
        pub state: AgentState,
        /// Machine-readable reason for the state.
        pub reason: Option<String>,
        /// Human-readable explanation of `reason`.
        pub message: Option<String>,
        /// The step that parked or failed the agent.
        pub step: Option<String>,
        /// Whether a resume must give `retry`, `result` or `fail` for that step.
        pub needs_decision: bool,
        /// Where the replay left the recorded path, if `reason` is `diverged`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub divergence: Option<DivergenceView>,
        /// Whether the agent came from a backup and parks before each step that may have run since.
        #[serde(default)]
        pub restored: bool,
        /// Whether the program runs outside Prism.
        pub external: bool,
        /// The `rights` of the spec; `null` if the agent inherits its owner's.
        pub rights: Option<Json>,
        /// Pinned image of the program.
        pub image: Option<String>,
        /// Number of the current or last run; 0 before the first.
        pub fence: u64,
        /// Instance of the current run.
        pub instance: Option<InstanceId>,
        /// Node of the current or last run.
        pub node: Option<NodeId>,
        /// Name of that node.
        pub node_name: Option<String>,
        /// Number of steps in the journal.
        pub steps: u64,
        /// Number of the last finished turn; `null` if the program does not use turns.
        pub turns: Option<u64>,
        /// Whether a turn has started and not ended.
        #[serde(default)]
        pub turn_in_progress: bool,
        /// Whether an upgrade waits for the end of the turn in progress.
        #[serde(default)]
        pub upgrade_pending: bool,
        /// Number of unread messages.
        pub mailbox: u64,
        /// Number of direct sub-agents.
        pub children: u64,
        /// Number of direct forks, without those that the program created. It is 0 in lists.
        #[serde(default)]
        pub forks: u64,
        /// Size of the saved files, rounded up to 64 KiB. It counts against the disk quota.
        pub directory_bytes: Option<u64>,
        /// The newest warnings about unsaved files and steps added to old turns. An upgrade clears them. Also warns of a journal or state near its limit.
        pub warnings: Option<Vec<String>>,
        /// Pending approvals. Empty in lists.
        pub approvals: Vec<ApprovalView>,
        /// Limits for the agent and everything that it starts.
        pub budget: BudgetView,
        /// Usage of the agent and everything that it has started.
        pub usage: AgentUsage,
        /// For a fork that shares a budget, the agent that `budget` and `usage` belong to.
        pub budget_of: Option<String>,
        /// Key-value labels.
        pub labels: Labels,
        /// Creation time.
        pub created: TimeMs,
        /// Finish time.
        pub finished: Option<TimeMs>,
        /// Input of the agent. Absent in lists.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub input: Option<Json>,
        /// Result of the agent. Absent in lists.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
    }

    /// Result of starting an agent.
    pub struct AgentApplied {
        /// `false` if the agent already existed with the same spec.
        pub created: bool,
        /// The agent at the time of the response.
        pub agent: AgentView,
    }

    /// Limits to set.
    #[request]
    #[derive(Default)]
    pub struct BudgetBody {
        /// CPU time.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cpu_time: Option<Span>,
        /// Time with a process.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub wall_time: Option<Span>,
        /// Reported model tokens.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub tokens: Option<u64>,
        /// Reported cost.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cost: Option<f64>,
    }

    /// The limits of an agent. `null` means unlimited.
    pub struct BudgetView {
        /// CPU time in milliseconds.
        pub cpu_ms: Option<u64>,
        /// Time with a process, in milliseconds.
        pub wall_ms: Option<u64>,
        /// Reported model tokens.
        pub tokens: Option<u64>,
        /// Reported cost.
        pub cost: Option<f64>,
    }

    /// Usage that counts against a budget.
    pub struct AgentUsage {
        /// CPU time in milliseconds.
        pub cpu_ms: u64,
        /// Time with a process, in milliseconds.
        pub wall_ms: u64,
        /// Reported model tokens.
        pub tokens: u64,
        /// Reported cost.
        pub cost: f64,
    }

    /// The state from which an agent's next run starts.
    pub struct AgentStateView {
        /// The last stash of each fiber. The root fiber has the empty name.
        pub stashes: BTreeMap<String, StashView>,
        /// Digest of the committed directory; `null` if none was saved.
        pub version: Option<String>,
        /// All entries of that directory.
        pub files: Vec<AgentFile>,
    }

    /// An entry of an agent's directory.
    pub struct AgentFile {
        /// Path relative to the directory.
        pub path: String,
        /// Type of the entry.
        pub kind: FileType,
        /// Size in bytes.
        pub size: u64,
        /// Permission bits.
        pub mode: u32,
        /// Target of a symbolic link.
        pub target: Option<String>,
    }
}
