//! The `step` and `finish` calls, and the step that both return.

use prism_types::{JobId, TimeMs};
use serde::{Deserialize, Serialize};

use super::{
    Action, ApprovalAction, CallAction, CommandAction, GetAction, Json, OnExhausted, PublishAction,
    ReceiveAction, ReplyAction, SendAction, SetAction, SleepAction, Span, SpawnAction, StepBackoff,
    TargetAction, TimerAction, TopicAction, WatchAction,
};

const DEFAULT_ATTEMPTS: u32 = 3;

words! {
    /// What happens to a step that was in progress when the process died.
    pub enum OnCrash {
        /// Park the agent until an operator decides.
        Park = "park",
        /// Run the step again with the same effect key.
        Retry = "retry",
    }

    /// State of a step.
    pub enum StepState {
        /// The program must run the step and then call `finish`.
        Running = "RUNNING",
        /// Prism has not completed the action yet.
        Waiting = "WAITING",
        /// An attempt has failed, and another will follow.
        Retrying = "RETRYING",
        /// The result is recorded.
        Completed = "COMPLETED",
        /// The error is recorded.
        Failed = "FAILED",
        /// The process died during the step, which may have taken effect.
        Unknown = "UNKNOWN",
        /// The step was cancelled.
        Cancelled = "CANCELLED",
    }
}

impl StepState {
    /// Whether the step has a recorded outcome.
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Cancelled)
    }
}

wire! {
    /// A step to begin or look up, with at most one action. Without an action, the program runs the
    /// step itself.
    #[request]
    pub struct StepBody {
        /// Name, unique between stashes. The step `f/x` belongs to the fiber `f`.
        pub name: String,
        /// Input. Using the name again with another input parks the agent.
        pub input: Option<Json>,
        /// Text that shows people what the step does. It is masked and shortened, and may differ on a
        /// replay. Default: the input or action. An empty string records no preview.
        pub preview: Option<String>,
        /// A unique string that identifies a resend of this request.
        pub token: Option<String>,
        /// The fiber's stash number as the caller knows it.
        pub stash: Option<u64>,
        /// Default: `park`.
        pub on_crash: Option<OnCrash>,
        /// Default: 3.
        pub max_attempts: Option<u32>,
        /// Time limit of each attempt of a local step, or of the action.
        pub timeout: Option<Span>,
        /// Delays between attempts. If given, Prism may stop the process during them.
        pub backoff: Option<StepBackoff>,
        /// Default: `park`.
        pub on_exhausted: Option<OnExhausted>,
        /// Leave the action's outcome unread, so that a stash keeps it.
        pub peek: Option<bool>,
        /// Whether to save the directory with the result. By default, it is saved if it has changed
        /// and no step with `writes: true` is open.
        pub writes: Option<bool>,
        /// Allow the step while the agent is being cancelled.
        pub cleanup: Option<bool>,
        /// A replay need not request this step, because the program keeps its own progress.
        pub skippable: Option<bool>,
        /// Complete the step at once: with `false` while the run replays steps that an earlier
        /// program recorded, and otherwise with `true`.
        pub patch: Option<bool>,
        /// Labels of the program's local steps. A recorded step with an unlisted label counts as
        /// renamed, which is a divergence, if it has the same input or the replay has not ended.
        pub defined: Option<Vec<String>>,
        /// Start a turn with the message of this `receive`. A stash with `turn` ends it.
        pub turn: Option<bool>,
        /// Wait for the action to finish. Default: `true`.
        pub wait: Option<bool>,
        /// Allow Prism to stop the process during the wait. Default: `true`.
        pub suspend: Option<bool>,
        /// Waits for a duration or until a time.
        pub sleep: Option<SleepAction>,
        /// Runs a command in the agent's sandbox.
        pub command: Option<CommandAction>,
        /// Submits a job spec and waits for the job.
        pub job: Option<Json>,
        /// Submits a sweep spec and waits for the sweep.
        pub sweep: Option<Json>,
        /// Sends a message to an agent.
        pub send: Option<SendAction>,
        /// Sends a message to the subscribers of a topic.
        pub publish: Option<PublishAction>,
        /// Subscribes to a topic.
        pub subscribe: Option<TopicAction>,
        /// Ends a subscription.
        pub unsubscribe: Option<TopicAction>,
        /// Takes the next message from the mailbox.
        pub receive: Option<ReceiveAction>,
        /// Calls a method of another agent and waits for the reply.
        pub call: Option<CallAction>,
        /// Replies to a call.
        pub reply: Option<ReplyAction>,
        /// Waits for a person's decision.
        pub approval: Option<ApprovalAction>,
        /// Starts a sub-agent.
        pub spawn: Option<SpawnAction>,
        /// Waits for an agent's result.
        pub join: Option<TargetAction>,
        /// Cancels a descendant.
        pub cancel: Option<TargetAction>,
        /// Sets or removes a repeating timer.
        pub timer: Option<TimerAction>,
        /// Reads a shared key.
        pub get: Option<GetAction>,
        /// Writes or deletes a shared key.
        pub set: Option<SetAction>,
        /// Waits for a shared key to change.
        pub watch: Option<WatchAction>,
        /// Forks the agent into a sub-agent. Needs an open turn.
        pub fork: Option<super::ForkAction>,
        /// Takes over the files of such a fork when the turn completes.
        pub adopt: Option<super::AdoptAction>,
    }

    /// The outcome of a local step. Give either `result` or `error`. All fields are committed
    /// together.
    #[request]
    pub struct FinishBody {
        /// Step name.
        pub name: String,
        /// The step's `attempt`, to refuse the outcome of an earlier attempt.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub attempt: Option<u32>,
        /// The step's `effect_key`, to refuse an outcome from before a stash.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub effect_key: Option<String>,
        /// The result, which can be `null`.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
        /// Why the attempt failed.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<FinishError>,
        /// Usage to charge to the budget.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub usage: Option<StepUsage>,
        /// Shared keys to write.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub set: Option<Vec<SetAction>>,
        /// Messages to send.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub send: Option<Vec<SendAction>>,
        /// Work outside Prism that the attempt has started, or seen end. Also recorded with an `error`. Needs the feature `turns`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub outside_work: Option<Vec<OutsideWorkReport>>,
    }

    /// The start or end of work outside Prism, which the program must stop if it is cancelled.
    #[request]
    pub struct OutsideWorkReport {
        /// Identifies the work within the agent.
        pub key: String,
        /// Names the work for people. Omit it to report that the work has ended.
        pub description: Option<String>,
        /// What a later process needs to stop the work. It is stored as plain text, so leave out credentials.
        pub note: Option<String>,
    }

    /// The failure of an attempt.
    #[request]
    pub struct FinishError {
        /// What went wrong.
        pub message: String,
        /// Whether another attempt may succeed. Default: `true`.
        pub retry: Option<bool>,
        /// The program's name for the type of error, such as an exception class.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
        /// Whether the program stopped the attempt at its time limit, so that it may have taken effect.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub timed_out: Option<bool>,
        /// The least delay before the next attempt, as from a `Retry-After` header. At most 24 hours apply.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retry_after: Option<Span>,
    }

    /// Usage that a program reports.
    #[request]
    #[derive(Default)]
    pub struct StepUsage {
        /// Model tokens.
        pub tokens: Option<u64>,
        /// Cost, in the currency of the budget.
        pub cost: Option<f64>,
    }

    /// A step in an agent's journal.
    pub struct StepView {
        /// Step name.
        pub name: String,
        /// `local`, or the name of the action.
        pub kind: String,
        /// Current state.
        pub state: StepState,
        /// Attempt number, from 1.
        pub attempt: u32,
        /// Idempotency key for outside services, the same for all attempts.
        pub effect_key: String,
        /// The turn in which the step began, or that its message started. Absent outside turns.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub turn: Option<u64>,
        /// The start of the step's input, with secrets masked.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub preview: Option<String>,
        /// Recorded result. Absent if there is none or the response omits it.
        #[serde(default, deserialize_with = "super::json::present", skip_serializing_if = "Option::is_none")]
        pub result: Option<Json>,
        /// The last error.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<StepError>,
        /// Start time.
        pub started: TimeMs,
        /// Finish time.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub finished: Option<TimeMs>,
        /// Position in the order in which the agent's steps finished.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub sequence: Option<u64>,
        /// The job or sweep that the step submitted.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub job: Option<JobId>,
    }

    /// Why a step or call failed.
    pub struct StepError {
        /// Machine-readable reason.
        pub code: String,
        /// Human-readable description.
        pub message: String,
        /// The program's name for the type of error, such as an exception class.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
    }
}

/// A validated [`StepBody`] with its defaults filled in.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepCall {
    /// Step name.
    pub name: String,
    /// Input; `null` counts as none.
    pub input: Option<Json>,
    /// Describes the input. A host that records previews always sets it, after masking.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
    /// Identifies a resend.
    pub token: Option<String>,
    /// The fiber's stash number as the caller knows it.
    pub stash: Option<u64>,
    /// What happens if the process dies during the step.
    pub on_crash: OnCrash,
    /// At least 1.
    pub max_attempts: u32,
    /// The time limit of each attempt.
    pub timeout: Option<Span>,
    /// The delays between attempts.
    pub backoff: Option<StepBackoff>,
    /// What happens when no attempt is left.
    pub on_exhausted: Option<OnExhausted>,
    /// Whether the outcome stays unread.
    #[serde(default)]
    pub peek: bool,
    /// Whether to save the directory with the result, if declared.
    pub writes: Option<bool>,
    /// Whether the step may run during cancellation.
    pub cleanup: bool,
    /// Whether a replay may skip the step. `None` comes from a host that predates the option.
    #[serde(default)]
    pub skippable: Option<bool>,
    /// Whether the step is a patch marker.
    #[serde(default)]
    pub patch: bool,
    /// Labels of the program's local steps.
    #[serde(default)]
    pub defined: Option<Vec<String>>,
    /// Whether the message of the `receive` starts a turn.
    #[serde(default, skip_serializing_if = "prism_types::is_default")]
    pub turn: bool,
    /// Whether to wait for the action.
    pub wait: bool,
    /// Whether the process may be stopped during the wait.
    pub suspend: bool,
    /// `None` for a local step.
    pub action: Option<Action>,
}

impl StepCall {
    /// Returns the text whose digest identifies the step's input and action.
    pub fn canonical_input(&self) -> String {
        Json::of(&(&self.input, &self.action)).canonical()
    }
}

impl TryFrom<StepBody> for StepCall {
    type Error = String;

    fn try_from(body: StepBody) -> Result<Self, String> {
        let actions = [
            body.sleep.map(Action::Sleep),
            body.command.map(Action::Command),
            body.job.map(Action::Job),
            body.sweep.map(Action::Sweep),
            body.send.map(Action::Send),
            body.publish.map(Action::Publish),
            body.subscribe.map(Action::Subscribe),
            body.unsubscribe.map(Action::Unsubscribe),
            body.receive.map(Action::Receive),
            body.call.map(Action::Call),
            body.reply.map(Action::Reply),
            body.approval.map(Action::Approval),
            body.spawn.map(Action::Spawn),
            body.join.map(Action::Join),
            body.cancel.map(Action::Cancel),
            body.timer.map(Action::Timer),
            body.get.map(Action::Get),
            body.set.map(Action::Set),
            body.watch.map(Action::Watch),
            body.fork.map(Action::Fork),
            body.adopt.map(Action::Adopt),
        ];
        let mut actions = actions.into_iter().flatten();
        let action = actions.next();
        if let (Some(first), Some(second)) = (&action, actions.next()) {
            return Err(format!(
                "a step takes one action, but this one has `{}` and `{}`",
                first.name(),
                second.name()
            ));
        }
        action.iter().try_for_each(Action::check)?;
        if body.patch == Some(true) && action.is_some() {
            return Err("a step with `patch` takes no action".to_owned());
        }
        if body.turn == Some(true) && !matches!(action, Some(Action::Receive(_))) {
            return Err("only a `receive` can have `turn`".to_owned());
        }
        if body.max_attempts == Some(0) {
            return Err("`max_attempts` must be at least 1".to_owned());
        }
        Ok(Self {
            name: body.name,
            input: body.input,
            preview: body.preview,
            token: body.token,
            stash: body.stash,
            on_crash: body.on_crash.unwrap_or(OnCrash::Park),
            max_attempts: body.max_attempts.unwrap_or(DEFAULT_ATTEMPTS),
            writes: body.writes,
            timeout: body.timeout,
            backoff: body.backoff,
            on_exhausted: body.on_exhausted,
            peek: body.peek.unwrap_or(false),
            cleanup: body.cleanup.unwrap_or(false),
            skippable: Some(body.skippable.unwrap_or(false)),
            patch: body.patch.unwrap_or(false),
            defined: body.defined,
            turn: body.turn.unwrap_or(false),
            wait: body.wait.unwrap_or(true),
            suspend: body.suspend.unwrap_or(true),
            action,
        })
    }
}

impl FinishBody {
    pub(super) fn check(&self) -> Result<(), String> {
        if self.result.is_some() == self.error.is_some() {
            return Err("give either `result`, which can be null, or `error`".to_owned());
        }
        let cost = self.usage.as_ref().and_then(|usage| usage.cost);
        if cost.is_some_and(|cost| cost < 0.0) {
            return Err("`usage.cost` must not be negative".to_owned());
        }
        self.set.iter().flatten().try_for_each(SetAction::check)
    }
}
