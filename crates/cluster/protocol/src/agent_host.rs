//! Calls from the node that hosts an agent's run to the leader. Every call is idempotent.

use prism_agents::{BlobRef, Digest, JournalNames, StepTicket};
use prism_api::agent::{AgentCall, AgentReply, StepView};
use prism_types::agent::StepAttempt;
use prism_types::{AgentId, InstanceId, Millis};
use serde::{Deserialize, Serialize};

use crate::RedactedBytes;

/// A call on behalf of one run. The leader checks that the run is current and on the calling node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRequest {
    /// The agent.
    pub agent: AgentId,
    /// The run's instance.
    pub instance: InstanceId,
    /// The run's fence.
    pub fence: u64,
    /// The operation.
    pub call: HostCall,
    /// A durable directory version to commit with the call. `None` keeps the current version.
    pub directory: Option<BlobRef>,
    /// The secrets that the leader must mask in the call's values. `None` comes from a host that
    /// predates data format 5, and has masked them itself.
    #[serde(default)]
    pub secrets: Option<Vec<RedactedBytes>>,
    /// Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<Box<TicketRequest>>,
    /// The prefetched steps that the host has replayed, in order, until a reply confirms them. `None`
    /// means that the host knows of no prefetch, as after a restart. Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replayed: Option<Vec<String>>,
}

/// Spends a [`StepTicket`] before a call, or requests one with a `finish` call.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TicketRequest {
    /// The number of the ticket that the host has used or returns.
    pub spent: Option<u64>,
    /// The step that started on that ticket.
    pub step: Option<TicketedStep>,
    /// Whether the host wants a new ticket.
    pub renews: bool,
    /// Whether that ticket needs [`TicketGrant::names`].
    pub needs_names: bool,
}

// A backoff's factor is the only float, and JSON has no NaN.
impl Eq for TicketRequest {}

/// A local step that has started without the leader's knowledge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TicketedStep {
    /// The program's request, without its input.
    pub call: prism_api::agent::StepCall,
    /// The digest of the canonical input.
    pub input: Digest,
    /// How long the step has been running.
    pub age: Millis,
}

/// The answer to a `finish` call whose commit has granted a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketGrant {
    /// The answer without the ticket.
    pub reply: HostReply,
    /// The ticket.
    pub ticket: StepTicket,
    /// How long the host may keep the ticket, or keep its step from the leader.
    pub life: Millis,
    /// The steps that must not start on a ticket, because the journal has them.
    pub names: Option<JournalNames>,
}

/// The operation of a [`HostRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostCall {
    /// A call of the program.
    Program(Box<AgentCall>),
    /// Ends an idle run. Refused if an awaited step has finished.
    Suspend {
        /// The steps whose end wakes the agent.
        awaited: Vec<String>,
    },
    /// Like `Suspend`, but the host keeps the process, frozen. Needs [`RunStatus::keep_warm`].
    Freeze {
        /// The steps whose end wakes the agent.
        awaited: Vec<String>,
    },
    /// Reports that the process is no longer frozen.
    Thaw,
    /// Reports usage.
    Usage {
        /// CPU time of the run and its commands since the run started.
        cpu: Millis,
    },
    /// Parks the agent because its directory cannot be restored.
    DataLost {
        /// Names the missing data.
        message: String,
    },
    /// Parks the agent because its directory cannot be saved.
    SaveFailed {
        /// The cause.
        message: String,
    },
    /// Reads the [`RunStatus`].
    Status,
    /// Reports a command whose outcome is unknown. The leader then ends the run.
    Interrupted {
        /// The command's step.
        step: String,
        /// The cause.
        message: String,
    },
    /// The small fields of a `finish` call that was too large to read. Its step fails as `too_large`.
    Oversized(Box<AgentCall>),
    /// Reports files that are not saved.
    Warn {
        /// One line each.
        warnings: Vec<String>,
    },
    /// Precedes a save that may include partial writes of an open step that declared writes.
    PartlySaved {
        /// That step.
        step: String,
    },
    /// Reports a failed upload of the directory, which the host retries. An older leader refuses it.
    SaveBlocked {
        /// The cause.
        message: String,
    },
    /// Reads recorded steps, for the host to replay. Needs data format 5.
    Prefetch {
        /// The names, starting with the step that is needed first.
        steps: Vec<String>,
    },
    /// Only carries [`HostRequest::ticket`].
    Ticket,
    /// Reports a local step that has exceeded its timeout. The leader then ends the run.
    TimedOut {
        /// The step.
        step: String,
    },
}

/// The answer to a [`HostRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostReply {
    /// The answer for the program.
    Program(Box<AgentReply>),
    /// The step cannot begin yet, and a bounded wait has passed. The host repeats the call.
    Held,
    /// The answer to [`HostCall::Status`].
    Status(RunStatus),
    /// The answer to the host's other calls.
    Done,
    /// An answer for the program that contains these secrets. They may have been rotated since, so
    /// the host must add them to its mask.
    Unmasked(Box<AgentReply>, Vec<RedactedBytes>),
    /// An answer to a request that asked for a ticket.
    Ticketed(Box<TicketGrant>),
    /// The answer to [`HostCall::Prefetch`], for as many of the names as fit. `None` stands for a
    /// step that only the leader can replay.
    Prefetched(Vec<Option<RecordedStep>>),
}

/// A finished step that the host may replay without the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordedStep {
    /// The short digest of the canonical input and action.
    pub input: u64,
    /// The stash number of the step's fiber when the step began.
    pub stash: u64,
    /// The reply to a request with that input.
    pub view: StepView,
}

impl Eq for RecordedStep {}

/// The committed state that a host needs to start or adopt a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStatus {
    /// The directory version, if one was ever saved.
    pub directory: Option<BlobRef>,
    /// The local steps and commands that this run has begun and not finished.
    pub open_steps: Vec<OpenStep>,
    /// Whether the servers have the `replay` feature.
    #[serde(default)]
    pub supports_replay: bool,
    /// Whether the servers have the `turns` feature, and encrypt the secrets in values.
    #[serde(default)]
    pub supports_turns: bool,
    /// The patterns of the files that are not saved.
    #[serde(default)]
    pub ignore: Vec<String>,
    /// How long the process may stay frozen once it is idle. `None` stops it at once.
    #[serde(default)]
    pub keep_warm: Option<Millis>,
    /// Present if the program has requested a turn. Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<TurnStatus>,
    /// The number of the ticket that the run holds. Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<u64>,
}

/// The turn that a program is in, or waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnStatus {
    /// The `receive` step whose message starts the turn.
    pub receive: String,
    /// The turn's number, while it is in progress.
    pub open: Option<u64>,
}

/// A local step or command in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenStep {
    /// The step's name.
    pub name: String,
    /// As declared when the step began.
    pub writes: Option<bool>,
    /// Whether it is a cleanup step.
    #[serde(default)]
    pub cleanup: bool,
    /// The time limit of the attempt.
    pub timeout: Option<Millis>,
    /// Identifies the attempt in traces. Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<StepAttempt>,
}
