//! Tokens that are valid for one agent.

use super::Span;
use crate::{Op, Role, Route};

words! {
    /// The holder of a token for one agent. Neither kind can approve requests or raise budgets.
    pub enum AgentTokenKind {
        /// A client that follows, messages and calls the agent.
        Client = "client",
        /// The program of an external agent and its sub-agents.
        Program = "program",
    }
}

impl AgentTokenKind {
    /// The kind of an agent token that has this role.
    pub fn of_role(role: Role) -> Self {
        if role == Role::Viewer {
            Self::Client
        } else {
            Self::Program
        }
    }

    /// Whether the token may use a route for its agent.
    pub fn allows(self, route: &Route) -> bool {
        match route.op {
            Op::CallerGet | Op::AgentGet | Op::AgentSteps => true,
            Op::AgentLogs
            | Op::AgentLogLines
            | Op::AgentStreamGet
            | Op::AgentSend
            | Op::AgentCallCreate
            | Op::AgentCallGet => self == Self::Client,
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
        /// Lifetime, cut to that of the caller's token. Default: `24h` for a client, and no limit for a program.
        pub expires_in: Option<Span>,
    }
}
