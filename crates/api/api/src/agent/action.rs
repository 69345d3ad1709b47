//! Actions: the steps that Prism completes itself.

use std::collections::BTreeMap;

use prism_types::TimeMs;
use serde::{Deserialize, Serialize};

use super::{BudgetBody, Json, MethodSchemas, Span};

/// Smaller timestamps are before 1974, so they are almost certainly seconds.
const TIME_MIN: TimeMs = TimeMs(100_000_000_000);

/// The action of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Waits for a duration or until a time.
    Sleep(SleepAction),
    /// Runs a command in the agent's sandbox.
    Command(CommandAction),
    /// Submits a job spec and waits for the job.
    Job(Json),
    /// Submits a sweep spec and waits for the sweep.
    Sweep(Json),
    /// Sends a message to an agent.
    Send(SendAction),
    /// Sends a message to the subscribers of a topic.
    Publish(PublishAction),
    /// Subscribes to a topic.
    Subscribe(TopicAction),
    /// Ends a subscription.
    Unsubscribe(TopicAction),
    /// Takes the next message from the mailbox.
    Receive(ReceiveAction),
    /// Calls a method of another agent and waits for the reply.
    Call(CallAction),
    /// Replies to a call.
    Reply(ReplyAction),
    /// Waits for a person's decision.
    Approval(ApprovalAction),
    /// Starts a sub-agent.
    Spawn(SpawnAction),
    /// Waits for an agent's result.
    Join(TargetAction),
    /// Cancels a descendant.
    Cancel(TargetAction),
    /// Sets or removes a repeating timer.
    Timer(TimerAction),
    /// Reads a shared key.
    Get(GetAction),
    /// Writes or deletes a shared key.
    Set(SetAction),
    /// Waits for a shared key to change.
    Watch(WatchAction),
    /// Forks the agent into a sub-agent.
    Fork(super::ForkAction),
    /// Takes over the files of such a fork.
    Adopt(super::AdoptAction),
}

impl Action {
    /// Returns the action's field name, which is also the step's kind.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Sleep(_) => "sleep",
            Self::Command(_) => "command",
            Self::Job(_) => "job",
            Self::Sweep(_) => "sweep",
            Self::Send(_) => "send",
            Self::Publish(_) => "publish",
            Self::Subscribe(_) => "subscribe",
            Self::Unsubscribe(_) => "unsubscribe",
            Self::Receive(_) => "receive",
            Self::Call(_) => "call",
            Self::Reply(_) => "reply",
            Self::Approval(_) => "approval",
            Self::Spawn(_) => "spawn",
            Self::Join(_) => "join",
            Self::Cancel(_) => "cancel",
            Self::Timer(_) => "timer",
            Self::Get(_) => "get",
            Self::Set(_) => "set",
            Self::Watch(_) => "watch",
            Self::Fork(_) => "fork",
            Self::Adopt(_) => "adopt",
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let problem = match self {
            Self::Sleep(sleep) if sleep.r#for.is_some() == sleep.until.is_some() => {
                "give either `for` or `until`"
            }
            Self::Sleep(sleep) if sleep.until.is_some_and(|until| until < TIME_MIN) => {
                "`until` must be a Unix time in milliseconds, not in seconds"
            }
            Self::Command(command) if command.argv.is_empty() => "`argv` must name a program",
            Self::Job(spec) | Self::Sweep(spec) if !spec.as_str().starts_with('{') => {
                "expected a spec as a JSON object"
            }
            Self::Reply(reply) if reply.result.is_some() == reply.error.is_some() => {
                "give either `result` or `error`"
            }
            Self::Set(set) => return set.check(),
            _ => return Ok(()),
        };
        Err(format!("{}: {problem}", self.name()))
    }
}

impl SetAction {
    pub(super) fn check(&self) -> Result<(), String> {
        match self.value.is_some() == (self.delete == Some(true)) {
            true => Err("set: give either `value` or `delete: true`".to_owned()),
            false => Ok(()),
        }
    }
}

wire! {
    /// A durable sleep. Give exactly one field.
    #[request]
    #[derive(Default)]
    pub struct SleepAction {
        /// Time to sleep.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub r#for: Option<Span>,
        /// Time to wake up.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub until: Option<TimeMs>,
    }

    /// A command to run in the agent's sandbox.
    #[request]
    pub struct CommandAction {
        /// Program and arguments.
        pub argv: Vec<String>,
        /// Additional environment variables.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub env: Option<BTreeMap<String, String>>,
        /// Working directory.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub cwd: Option<String>,
        /// Whether the command can reach the agent's socket. Default: `true`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub socket: Option<bool>,
        /// Kill the command after this long.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timeout: Option<Span>,
    }

    /// The result of a command step.
    pub struct CommandResult {
        /// Exit code of the command.
        pub exit_code: i32,
        /// Whether the command was killed at its timeout.
        pub timed_out: bool,
        /// Standard output.
        pub stdout: String,
        /// Standard error.
        pub stderr: String,
        /// Whether some output was dropped.
        pub truncated: bool,
    }

    /// A message to an agent.
    #[request]
    pub struct SendAction {
        /// Name of an agent in the same namespace.
        pub to: String,
        /// Subject by which the receiver can select messages.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub subject: Option<String>,
        /// Content of the message.
        pub body: Json,
    }

    /// A message to a topic.
    #[request]
    pub struct PublishAction {
        /// Topic name.
        pub topic: String,
        /// Content of the message.
        pub body: Json,
    }

    /// The topic of a subscription.
    #[request]
    pub struct TopicAction {
        /// Topic name.
        pub topic: String,
    }

    /// A wait for a message.
    #[request]
    #[derive(Default)]
    pub struct ReceiveAction {
        /// Take only a message with this subject.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub subject: Option<String>,
        /// Stop waiting after this long. By default, there is no limit.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timeout: Option<Span>,
    }

    /// A call to another agent.
    #[request]
    pub struct CallAction {
        /// Name of an agent in the same namespace.
        pub to: String,
        /// Method name.
        pub method: String,
        /// Input of the method.
        pub body: Json,
        /// Time to wait for the reply. Default: `1h`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timeout: Option<Span>,
    }

    /// The reply to a call. Give either `result` or `error`.
    #[request]
    pub struct ReplyAction {
        /// The `call` field of the received message.
        pub call: String,
        /// Output of the method.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
        /// Why the call failed.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
    }

    /// A request for a person's decision.
    #[request]
    pub struct ApprovalAction {
        /// The question.
        pub prompt: String,
        /// Data to show with the question.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub details: Option<Json>,
        /// Expire after this long. By default, the request never expires.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timeout: Option<Span>,
    }

    /// A sub-agent, which runs its parent's program.
    #[request]
    pub struct SpawnAction {
        /// Last segment of the sub-agent's name.
        pub name: String,
        /// Value of `PRISM_AGENT_ENTRY`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub entry: Option<String>,
        /// Command to run instead of the parent's.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub command: Option<Vec<String>>,
        /// Input of the sub-agent.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub input: Option<Json>,
        /// Limits in addition to those of its ancestors.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub budget: Option<BudgetBody>,
        /// Methods that it accepts, by name.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub methods: Option<BTreeMap<String, MethodSchemas>>,
    }

    /// The agent to join or cancel.
    #[request]
    pub struct TargetAction {
        /// Agent name.
        pub agent: String,
    }

    /// A repeating timer.
    #[request]
    pub struct TimerAction {
        /// Subject of the timer's messages.
        pub name: String,
        /// Interval; `null` removes the timer.
        pub every: Option<Span>,
    }

    /// A read of a shared key.
    #[request]
    pub struct GetAction {
        /// Key name.
        pub key: String,
    }

    /// A write to a shared key. Give either `value` or `delete`.
    #[request]
    pub struct SetAction {
        /// Key name.
        pub key: String,
        /// New value.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub value: Option<Json>,
        /// Delete the key.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub delete: Option<bool>,
        /// Write only if the key has this version; 0 means that it does not exist.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub if_version: Option<u64>,
    }

    /// A wait for a change of a shared key.
    #[request]
    pub struct WatchAction {
        /// Key name.
        pub key: String,
        /// The version that the caller has seen.
        pub after_version: u64,
        /// Stop waiting after this long. By default, there is no limit.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timeout: Option<Span>,
    }
}
