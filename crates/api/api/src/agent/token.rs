//! Tokens that are valid for one agent.

use super::Span;
use crate::{Op, Role, Route};

words! {
    /// The holder of a token for one agent. No kind can raise budgets.
    pub enum AgentTokenKind {
        /// A client that follows, messages and calls the agent.
        Client = "client",
        /// The program of an external agent and its sub-agents.
        Program = "program",
        /// An end user's browser. It reads only the feed, and messages and calls the agent.
        Browser = "browser",
        /// A caller of one agent type, which uses only its own tasks. The type's route creates it.
        Caller = "caller",
    }
}

impl AgentTokenKind {
    /// The kind of an agent token that has this role, unless it is a browser token.
    pub fn of_role(role: Role) -> Self {
        if role == Role::Viewer {
            Self::Client
        } else {
            Self::Program
        }
    }

    /// Whether the token may use a route for its agent. `approves` is [`AgentTokenBody::approve`].
    pub fn allows(self, route: &Route, approves: bool) -> bool {
        match route.op {
            Op::CallerGet
            | Op::AgentTypeList
            | Op::AgentTypeGet
            | Op::AgentTaskCreate
            | Op::AgentTaskList
            | Op::AgentTaskGet
            | Op::AgentTaskFeed
            | Op::AgentTaskCancel
                if self == Self::Caller =>
            {
                true
            }
            _ if self == Self::Caller => route.op == Op::AgentTaskApprove && approves,
            Op::CallerGet | Op::AgentGet | Op::AgentSteps => self != Self::Browser,
            Op::AgentLogs | Op::AgentLogLines | Op::AgentStreamGet | Op::AgentTurns => {
                self == Self::Client
            }
            Op::AgentApprove => self == Self::Browser && approves,
            Op::AgentFeed | Op::AgentSend | Op::AgentCallCreate | Op::AgentCallGet => {
                self != Self::Program
            }
            _ => self == Self::Program && route.agent_call().is_some(),
        }
    }
}

wire! {
    /// A request for a token that is valid for one agent.
    #[request]
    pub struct AgentTokenBody {
        /// The token's holder.
        pub kind: AgentTokenKind,
        /// Lifetime, cut to that of the caller's token. Default: `24h` for a client, `1h` for a browser, and no limit for a program.
        pub expires_in: Option<Span>,
        /// Whether a browser token may answer the agent's approvals. Default: `false`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub approve: Option<bool>,
    }
}
