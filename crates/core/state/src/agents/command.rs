//! Commands on agents.

use std::sync::Arc;

use prism_agents::TaskCommand;
use prism_agents::{
    AgentChange, AgentCommand, AgentId, AgentName, AgentTypeCommand, NewAgent, Record, Upgrade,
};
use prism_spec::AgentProgram;
use prism_types::{JobId, Name, Rejection, TimeMs, TokenId};

use super::decide;
use crate::access::audit::{AuditSubject, with_namespace};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{AgentStateChange, Change, EventRecord, Reply, State, Subject, Submission};

/// A command on agents.
#[derive(Clone, Debug)]
pub enum AgentStateCommand {
    /// A command for the agent table. Those that need a program, job or instance have their own variants.
    Table(AgentCommand),
    /// Creates an agent with a pinned program, or attaches to the agent that the same request created.
    Create(Box<NewAgent>, Arc<AgentProgram>),
    /// Replaces an agent's program. The caller becomes its owner.
    Upgrade(AgentId, Box<Upgrade>, Arc<AgentProgram>),
    /// Forks an agent, optionally with a new program. The caller owns the fork, unless it has a type.
    Fork(Box<prism_agents::NewFork>, Option<Arc<AgentProgram>>),
    /// Stores a version of an agent type. The caller becomes the type's owner.
    Deploy(Box<prism_agents::NewVersion>, Arc<AgentProgram>),
    /// Adds the pending instance of an agent's next run.
    StartRun(AgentId),
    /// Stops an agent's instance.
    StopRun(AgentId),
    /// Ends a run whose process has certainly stopped, and removes its instance.
    EndRun(AgentId),
    /// Begins a step and submits its job in one commit. A repeated step submits nothing.
    BeginJobStep(Box<JobStep>),
    /// Pauses, resumes or cancels a step's job, as [`crate::State::agent_job_change`] requires.
    SyncJob(JobId),
    /// Creates a token for one agent, which expires no later than the caller's.
    CreateToken(Box<NewAgentToken>),
    /// Revokes an agent's tokens, or one of them.
    RevokeTokens(AgentId, Option<TokenId>),
    /// Revokes a type's caller tokens: all, or those with this caller's name or this ID.
    RevokeCallers(AgentId, Option<Name>, Option<TokenId>),
    /// Records that a token runs an external agent.
    AddRunner(AgentId, TokenId),
}

/// A token to create for one agent.
#[derive(Clone, Debug)]
pub struct NewAgentToken {
    /// The token's ID.
    pub id: TokenId,
    /// The agent or, with `caller`, the type.
    pub agent: AgentId,
    /// The name in audit events.
    pub name: String,
    /// Submitter for the agent's program, viewer for a client.
    pub role: crate::Role,
    /// Set for an end user's browser.
    pub browser: Option<crate::BrowserGrant>,
    /// Set for a caller of a type.
    pub caller: Option<crate::CallerGrant>,
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// The requested expiry.
    pub expires: Option<TimeMs>,
}

/// An agent's step that runs a job or sweep.
#[derive(Clone, Debug)]
pub struct JobStep {
    /// The run that requests the step.
    pub caller: prism_agents::Caller,
    /// The step, whose action names `job`.
    pub step: prism_agents::BeginStep,
    /// The job.
    pub job: Submission,
    /// The token of an outside caller. `None` submits as the agent's owner.
    pub token: Option<crate::OwnerRecord>,
}

impl AreaCommand for AgentStateCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Table(command) => decide::command(d, command),
            Self::Create(new, program) => decide::programs::create(d, new, program),
            Self::Upgrade(id, to, program) => decide::programs::upgrade(d, *id, to, program),
            Self::Fork(new, program) => decide::forks::fork(d, new, program.as_ref()),
            Self::Deploy(new, program) => decide::types::deploy(d, new, program),
            Self::StartRun(id) => decide::runs::start(d, *id),
            Self::StopRun(id) => decide::runs::stop(d, *id),
            Self::EndRun(id) => decide::runs::end(d, *id),
            Self::BeginJobStep(step) => decide::jobs::begin(d, step),
            Self::CreateToken(new) => decide::credentials::create_token(d, new),
            Self::RevokeTokens(id, only) => decide::credentials::revoke(d, *id, *only),
            Self::RevokeCallers(of, name, only) => {
                decide::credentials::revoke_callers(d, *of, name.as_ref(), *only)
            }
            Self::AddRunner(id, token) => decide::credentials::add_runner(d, *id, *token),
            Self::SyncJob(id) => Ok(decide::jobs::sync(d, *id)),
        }
    }

    fn audit_subject(&self, state: &State) -> AuditSubject {
        use prism_agents::AgentCommand::{
            Answer, Call, Cancel, Delete, Pause, Program, Publish, ReleaseRestored, Resume, Send,
            SetKey,
        };
        let named = |namespace, name| Some(state.agents.named(namespace, name)?.id);
        let subject = match self {
            Self::Create(new, _) => {
                let id = named(&new.namespace, &new.name).unwrap_or(new.id);
                return (Subject::Agent(id), Some(new.namespace.clone()));
            }
            Self::Fork(new, _) => Subject::Agent(new.original),
            Self::Deploy(new, _) => Subject::Namespace(new.namespace.clone()),
            Self::Table(AgentCommand::Type(command)) => type_subject(command),
            Self::CreateToken(new) => agent_or_type(state, new.agent),
            Self::RevokeCallers(of, ..) => agent_or_type(state, *of),
            Self::Table(AgentCommand::CancelTurn(id, _)) => Subject::Agent(*id),
            Self::Table(AgentCommand::Task(command)) => match &**command {
                TaskCommand::Send { namespace, .. } => Subject::Namespace(namespace.clone()),
                TaskCommand::Cancel(agent, _) | TaskCommand::Answer { agent, .. } => {
                    Subject::Agent(*agent)
                }
            },
            Self::Upgrade(id, ..)
            | Self::RevokeTokens(id, _)
            | Self::AddRunner(id, _)
            | Self::Table(
                Pause(id)
                | Resume(id, _)
                | Cancel(id)
                | ReleaseRestored(id)
                | Delete(id)
                | Answer(id, _)
                | Call { agent: id, .. },
            ) => Subject::Agent(*id),
            Self::Table(Program(caller, _)) => Subject::Agent(caller.agent),
            Self::BeginJobStep(step) => Subject::Agent(step.caller.agent),
            Self::Table(Send(namespace, message)) => named(namespace, &message.to)
                .map_or(Subject::Namespace(namespace.clone()), Subject::Agent),
            Self::Table(Publish { namespace, .. } | SetKey(namespace, _)) => {
                Subject::Namespace(namespace.clone())
            }
            // The remaining commands do not come from the API.
            Self::Table(_)
            | Self::StartRun(_)
            | Self::StopRun(_)
            | Self::EndRun(_)
            | Self::SyncJob(_) => Subject::Cluster,
        };
        with_namespace(state, subject)
    }

    fn refine_audit(&self, d: &ChangeBuilder<'_>, event: &mut EventRecord) {
        use AgentTypeCommand::{Call, Open, Pause, Remove, Rollback};
        let of_type = |name: &Name| Some(format!("agent-type/{name}"));
        let recipient = match self {
            Self::Deploy(new, _) => {
                event.resource = of_type(&new.name);
                None
            }
            Self::Table(AgentCommand::Type(
                Rollback(_, name, _) | Pause(_, name) | Remove(_, name, _),
            )) => {
                event.resource = of_type(name);
                None
            }
            Self::Fork(new, _) => (d.state.agents.agent(new.original))
                .and_then(|original| agent_named(d, &original.namespace, &new.name)),
            Self::Table(AgentCommand::Send(namespace, message)) => {
                agent_named(d, namespace, &message.to)
            }
            Self::Table(AgentCommand::Task(command)) => match &**command {
                TaskCommand::Send {
                    namespace, message, ..
                } => agent_named(d, namespace, &message.to),
                TaskCommand::Cancel(..) | TaskCommand::Answer { .. } => None,
            },
            Self::Table(AgentCommand::Type(Open(namespace, name))) => {
                agent_named(d, namespace, name)
            }
            Self::Table(AgentCommand::Type(Call(call))) => {
                agent_named(d, &call.namespace, &call.to)
            }
            _ => None,
        };
        if let Some(id) = recipient {
            event.subject = Subject::Agent(id);
        }
    }
}

/// A type is no subject, so its namespace stands for it.
fn agent_or_type(state: &State, id: AgentId) -> Subject {
    let of = state.agents.type_by_id(id);
    of.map_or(Subject::Agent(id), |of| {
        Subject::Namespace(of.namespace.clone())
    })
}

/// Finds an agent that exists or that the decision creates.
fn agent_named(d: &ChangeBuilder<'_>, namespace: &Name, name: &AgentName) -> Option<AgentId> {
    let created = || {
        d.changes.iter().find_map(|change| match change {
            Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Agent(it))))
                if it.namespace == *namespace && it.name == *name =>
            {
                Some(it.id)
            }
            _ => None,
        })
    };
    let existing = d.state.agents.named(namespace, name);
    existing.map(|it| it.id).or_else(created)
}

fn type_subject(command: &AgentTypeCommand) -> Subject {
    use AgentTypeCommand::{Call, Deploy, Fire, Open, Pause, Remove, Rollback};
    match command {
        Rollback(namespace, ..)
        | Pause(namespace, _)
        | Remove(namespace, ..)
        | Open(namespace, _) => Subject::Namespace(namespace.clone()),
        Call(call) => Subject::Namespace(call.namespace.clone()),
        Deploy(_) | Fire(_) => Subject::Cluster,
    }
}
