//! Forks: agents that start from a past turn of another agent, which is called the original.

use prism_types::AgentId;

use super::{AgentView, BudgetBody, Json, MessageBody, StepState, TurnState};

wire! {
    /// A request for a new agent with the state and files that an agent had after a turn.
    #[request]
    #[derive(Default)]
    pub struct ForkBody {
        /// Name of the new agent. For an agent of a type, it is `TYPE/KEY` with the same type.
        /// That key only addresses the fork, whose program still sees the original's key.
        pub name: String,
        /// The fork starts after this turn. Default: the last finished turn.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub at: Option<u64>,
        /// An agent spec as for an upgrade, in which `agent` is the fork's name. Default: the
        /// program that served the turn. An agent of a type keeps its type's program.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub program: Option<Json>,
        /// A message for the fork. It follows any that `resend` adds.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub message: Option<MessageBody>,
        /// Give the fork the messages of the original's later turns, which repeats their effects.
        /// Needs `consent`. Default: `false`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub resend: Option<bool>,
        /// The `consent` of the fork's plan. It accepts the effects that this plan lists.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub consent: Option<String>,
        /// Copy the original's timers and subscriptions, so that both agents get their messages.
        /// Default: `false`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub keep_triggers: Option<bool>,
    }

    /// Result of forking an agent.
    pub struct AgentForked {
        /// `false` if the same request had already created the fork.
        pub created: bool,
        /// The fork at the time of the response.
        pub agent: AgentView,
        /// Number of the original's messages that the fork was given.
        pub resent: u32,
        /// ID of the request's `message` in the fork's mailbox.
        pub message: Option<String>,
    }

    /// A fork of the running program: a sub-agent with the state from before the open turn, and the
    /// present files. It is cancelled when that turn ends.
    #[request]
    pub struct ForkAction {
        /// A name that is unique within the turn.
        pub name: String,
        /// Limits in addition to those of its ancestors.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub budget: Option<BudgetBody>,
    }

    /// The choice of a fork, whose files replace the agent's when the open turn completes.
    #[request]
    pub struct AdoptAction {
        /// The full name that the `fork` step returned.
        pub fork: String,
        /// Take the fork's state instead of the state with which the turn ends. Default: `false`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub state: Option<bool>,
        /// Discard the changes that the agent makes to its files after it created the fork. By
        /// default, such a change fails the step or the turn with `adoption_conflict`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub overwrite_files: Option<bool>,
    }

    /// The origin of a fork.
    pub struct ForkSource {
        /// Name of the original, which may have been deleted since.
        pub agent: String,
        /// ID of the original.
        pub id: AgentId,
        /// The fork started after this turn.
        pub turn: u64,
    }

    /// The work that an agent did after a turn. A fork repeats it only if it gets the same messages.
    pub struct ForkPlan {
        /// A fork would start after this turn.
        pub at: u64,
        /// The later turns, oldest first, including one in progress.
        pub turns: Vec<LaterTurn>,
        /// Number of later turns that are not listed, because their records are lost.
        pub missing_turns: u64,
        /// Whether every later step is listed. If not, a fork can repeat more effects than the plan shows.
        pub complete: bool,
        /// The value that a fork with `resend` must give. `null` if the messages cannot be resent.
        pub consent: Option<String>,
        /// Why the messages cannot be resent.
        pub obstacle: Option<String>,
    }

    /// A turn of the original that follows the fork's start.
    pub struct LaterTurn {
        /// Turn number.
        pub number: u64,
        /// How the turn ended; `null` if it is in progress.
        pub state: Option<TurnState>,
        /// Name of the sending agent.
        pub from: Option<String>,
        /// Subject of the message, or the method of a call.
        pub subject: Option<String>,
        /// The start of the message.
        pub preview: Option<String>,
        /// Whether `resend` includes the message. It omits those that the original or its sub-agents
        /// sent after the fork's start, because the fork sends its own.
        pub resent: bool,
        /// The turn's steps, except those that only wait or read.
        pub effects: Vec<TurnEffect>,
        /// Number of the turn's steps that were counted but are not recorded. Each may have had an effect.
        pub unlisted_steps: u32,
        /// Whether `effects` is complete. A stash inside the turn drops steps without counting them.
        pub complete: bool,
    }

    /// A step that a fork would run again, with a new effect key.
    pub struct TurnEffect {
        /// Step name.
        pub name: String,
        /// `local`, or the name of the action.
        pub kind: String,
        /// The step's state in the original. A failed step may also have had an effect.
        pub state: StepState,
        /// The start of the step's input, with secrets masked.
        pub preview: Option<String>,
    }
}

impl AgentView {
    /// Names the agent and turn that a fork started from, such as `shop after turn 3`.
    pub fn fork_origin(&self) -> Option<String> {
        let source = self.forked_from.as_ref()?;
        // A sub-agent was forked by its parent's program, during the next turn.
        Some(match self.parent {
            Some(_) => format!("{} in turn {}", source.agent, source.turn + 1),
            None => format!("{} after turn {}", source.agent, source.turn),
        })
    }
}
