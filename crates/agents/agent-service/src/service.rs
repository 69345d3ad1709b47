//! The service of one leadership.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prism_agents::{AgentCommand, AgentReason, AgentRecord, Caller, CommandReply};
use prism_control::Control;
use prism_state::{AgentStateCommand, Command, Reply, State};
use prism_types::{AgentId, Name, Reason, Rejection, TokenId};

use crate::blocked_saves::BlockedSaves;
use crate::hosts::VerifiedRuns;
use crate::inline_budget::InlineBudget;
use crate::replays::TrackedRuns;
use crate::sealing::{CallSecrets, SealingKeys};
use crate::{JobAdmission, PayloadStore, Result};

/// Serves agents' programs while this server is the leader.
#[derive(Debug)]
pub struct AgentService {
    pub(crate) control: Control,
    pub(crate) admission: Weak<dyn JobAdmission>,
    pub(crate) verified: VerifiedRuns,
    pub(crate) replay_supported: AtomicBool,
    pub(crate) turns_supported: AtomicBool,
    pub(crate) keys: SealingKeys,
    pub(crate) blocked: BlockedSaves,
    pub(crate) inline_budget: InlineBudget,
    pub(crate) replays: Mutex<TrackedRuns>,
}

/// The authenticated source of a program's call.
#[derive(Clone, Debug)]
pub struct CallContext {
    /// The run. The state checks its fence.
    pub caller: Caller,
    /// The agent's namespace, which is the only one that the call can reach.
    pub namespace: Name,
    /// The token of a call through the gateway.
    pub token: Option<TokenId>,
    /// Set for a call through the run's host, with the ID that encrypts the agent's values. Any
    /// other caller reads values masked.
    pub(crate) secrets: Option<(AgentId, Arc<CallSecrets>)>,
    /// Whether that host predates data format 5.
    pub(crate) has_older_host: bool,
}

impl CallContext {
    /// The context of a call through the gateway.
    pub fn outside(caller: Caller, namespace: Name, token: Option<TokenId>) -> Self {
        Self {
            caller,
            namespace,
            token,
            secrets: None,
            has_older_host: false,
        }
    }
}

impl AgentService {
    /// Creates a service. Hosts reach it once [`Self::run`] has started.
    pub fn new(control: Control, admission: Weak<dyn JobAdmission>) -> Self {
        Self {
            control,
            admission,
            verified: VerifiedRuns::default(),
            replay_supported: AtomicBool::new(false),
            turns_supported: AtomicBool::new(false),
            keys: SealingKeys::default(),
            blocked: BlockedSaves::default(),
            inline_budget: InlineBudget::default(),
            replays: Mutex::default(),
        }
    }

    /// The storage for a namespace's JSON values.
    pub fn payloads<'a>(&'a self, namespace: &'a Name) -> PayloadStore<'a> {
        PayloadStore {
            service: self,
            namespace,
            run: None,
        }
    }

    /// The storage for the values that a program records and reads.
    pub(crate) fn payloads_of<'a>(&'a self, context: &'a CallContext) -> PayloadStore<'a> {
        PayloadStore {
            run: (context.secrets.as_ref()).map(|(family, secrets)| (*family, &**secrets)),
            ..self.payloads(&context.namespace)
        }
    }

    /// Reads an agent's record.
    pub async fn agent(&self, id: AgentId) -> Result<Arc<AgentRecord>> {
        self.control.read(|s| find(s, id).cloned()).await
    }

    pub(crate) async fn propose(&self, command: AgentCommand) -> Result<CommandReply> {
        self.commit(Command::Agent(AgentStateCommand::Table(command)))
            .await
    }

    pub(crate) async fn commit(&self, command: Command) -> Result<CommandReply> {
        match self.control.propose(command, None).await? {
            Reply::Agent(CommandReply::Refused(error)) => Err(error),
            Reply::Agent(reply) => Ok(reply),
            other => Err(internal(format!(
                "unexpected reply to an agent command: {other:?}"
            ))),
        }
    }

    /// Parks the agent if `result` reports that its `item` is permanently lost.
    pub(crate) async fn park_if_lost<T>(
        &self,
        id: AgentId,
        item: &str,
        result: Result<T>,
    ) -> Result<T> {
        if let Err(error) = &result
            && error.reason == Reason::Lost
            && !error.retryable
        {
            let message = format!("cannot read {item}: {}", error.message);
            self.propose(AgentCommand::Park(
                id,
                AgentReason::DataLost,
                message.into(),
            ))
            .await?;
        }
        result
    }
}

pub(crate) fn find(state: &State, id: AgentId) -> Result<&Arc<AgentRecord>> {
    state
        .agents()
        .agent(id)
        .ok_or_else(|| Rejection::new(Reason::NotFound, format!("agent {id} was deleted")))
}

pub(crate) fn invalid(problem: impl ToString) -> Rejection {
    Rejection::new(Reason::Invalid, one_line(&problem.to_string()))
}

pub(crate) fn internal(problem: impl ToString) -> Rejection {
    Rejection::new(Reason::Internal, one_line(&problem.to_string()))
}

/// Bounds a message that can quote a request.
pub(crate) fn one_line(text: &str) -> String {
    text.chars()
        .take(600)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}
