//! Runs the commands of the agent table, and derives events and owners from its changes.

pub(crate) mod credentials;
pub(crate) mod forks;
pub(crate) mod jobs;
pub(crate) mod programs;
mod quota;
pub(crate) mod removal;
pub(crate) mod runs;
pub(crate) mod types;

use prism_agents::{
    AgentChange, AgentCommand, AgentReason, AgentRecord, AgentState, CommandReply, Decision,
    Record, RecordKey, StepRecord, StepWait,
};
use prism_types::{AgentId, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, Action, AgentStateChange, Change, Reply, State, Subject, Visibility};

pub(crate) fn command(
    d: &mut ChangeBuilder<'_>,
    command: &AgentCommand,
) -> Result<Reply, Rejection> {
    let state = d.state;
    state.require_named_format("agents and shared keys")?;
    credentials::check_supervisor(d, command)?;
    let incomplete = || {
        Rejection::new(
            Reason::Internal,
            "an agent command came without its program, job or instance",
        )
    };
    match command {
        AgentCommand::Create(_)
        | AgentCommand::Fork(_)
        | AgentCommand::Upgrade(..)
        | AgentCommand::Type(prism_agents::AgentTypeCommand::Deploy(_))
        | AgentCommand::StartRun(..)
        | AgentCommand::EndRun(..) => return Err(incomplete()),
        AgentCommand::Type(command) => types::admit(d, command)?,
        AgentCommand::SetKey(namespace, _) | AgentCommand::Publish { namespace, .. } => {
            state.find_namespace(namespace.as_str(), &Visibility::everything())?;
        }
        AgentCommand::Resume(id, _) | AgentCommand::ReleaseRestored(id) => {
            if let Some(program) = state.agent_program(known(state, *id)?) {
                crate::access::decide::token::check_instance_host_access(d, &program.instance)?;
            }
        }
        AgentCommand::ArchiveTurns(archive) => forks::check_points(state, archive)?,
        // A takeover or cancellation can overtake the request to park.
        AgentCommand::Park(id, AgentReason::Orphaned, _)
            if !state.agent_needs_takeover(*id, d.now) =>
        {
            return Ok(Reply::Agent(CommandReply::Done));
        }
        AgentCommand::JobFinished(job, ..) if state.agent_job_usage.contains_key(job) => {
            d.push(AgentStateChange::JobUsageRemoved(*job));
        }
        _ => {}
    }
    let parking = quota::park_instead(state, command);
    let reply = run(d, parking.as_ref().unwrap_or(command))?;
    // Only a rejection leaves the idempotency key unused.
    if let (AgentCommand::SetKey(_, write), CommandReply::Key(key)) = (command, &reply)
        && !key.ok
    {
        let message = format!(
            "key {:?} has version {}, not {}; read it and try again",
            write.key,
            key.version,
            write.if_version.unwrap_or(0)
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    match jobs::requested(d) {
        Some(_) => Err(incomplete()),
        None => Ok(Reply::Agent(reply)),
    }
}

/// Runs a command on the agent table. Call it at most once per decision, because the table does not see
/// the builder's uncommitted changes.
fn run(d: &mut ChangeBuilder<'_>, command: &AgentCommand) -> Result<CommandReply, Rejection> {
    let decision = prism_agents::decide(&d.state.agents, command, d.now)?;
    types::check_quota(d.state, &decision)?;
    Ok(accept(d, decision))
}

/// Runs a command as part of a decision that cannot fail. A refusal changes nothing.
pub(crate) fn notify(d: &mut ChangeBuilder<'_>, command: &AgentCommand) {
    let _refusal = run(d, command);
}

fn known(state: &State, id: AgentId) -> Result<&AgentRecord, Rejection> {
    let agent = state.agents.agent(id).map(|agent| &**agent);
    agent.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no agent {id}")))
}

fn accept(d: &mut ChangeBuilder<'_>, decision: Decision) -> CommandReply {
    for mut change in decision.changes {
        types::plan_schedule(&mut change, d.now);
        match &change {
            AgentChange::Transition(None, agent) => created(d, agent),
            AgentChange::Transition(Some(_), agent) => entered_state(d, agent),
            AgentChange::Put(Record::Step(step)) => announce_approval(d, step),
            AgentChange::Remove(RecordKey::Agent(id)) => removed(d, *id),
            AgentChange::Put(Record::Agent(agent)) => types::follow_owner(d, agent),
            AgentChange::Put(Record::Type(_)) | AgentChange::Remove(RecordKey::Type(..)) => {
                types::announce(d, &change)
            }
            _ => {}
        }
        d.push(AgentStateChange::Table(change));
    }
    decision.reply
}

fn emit(d: &mut ChangeBuilder<'_>, agent: &AgentRecord, kind: &str, what: &str) {
    // Programs write parts of the text, and an event is one short line.
    let what: String = what
        .chars()
        .take(400)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    d.event_in(
        &agent.namespace,
        kind,
        Subject::Agent(agent.id),
        format!("agent {} {what}", agent.name),
    );
}

fn created(d: &mut ChangeBuilder<'_>, agent: &AgentRecord) {
    let owner = match agent.parent {
        Some(parent) => d.state.owner(parent.0).cloned(),
        // The sender of the first message does not own the agent. See `types::follow_owner`.
        None if agent.membership.is_some() => None,
        None => d.actor.clone(),
    };
    d.changes
        .extend(owner.map(|owner| Change::Access(AccessChange::Owner(agent.id.0, owner))));
    let what = match &agent.fork {
        Some(origin) => format!("was forked from {} after turn {}", origin.name, origin.turn),
        None => "was created".to_owned(),
    };
    emit(d, agent, "agent.created", &what);
}

/// Records the event for an agent's new state. Starting, suspending and waking are too frequent to
/// record.
fn entered_state(d: &mut ChangeBuilder<'_>, agent: &AgentRecord) {
    let (kind, what) = match agent.state() {
        AgentState::Paused if agent.pause.is_some() => ("agent.paused", "is paused"),
        AgentState::Parked => ("agent.parked", "is parked"),
        AgentState::Completed => ("agent.completed", "completed"),
        AgentState::Failed => ("agent.failed", "failed"),
        AgentState::Cancelled => ("agent.cancelled", "was cancelled"),
        _ => return,
    };
    match agent.cause() {
        Some(cause) => emit(d, agent, kind, &format!("{what}: {}", cause.message)),
        None => emit(d, agent, kind, what),
    }
}

fn announce_approval(d: &mut ChangeBuilder<'_>, step: &StepRecord) {
    let table = &d.state.agents;
    if let Some(StepWait::Approval { prompt, .. }) = step.wait.as_deref()
        && table
            .step(step.agent, &step.name)
            .is_none_or(|old| old.wait != step.wait)
        && let Some(agent) = table.agent(step.agent)
    {
        emit(
            d,
            agent,
            "agent.approval_requested",
            &format!("requests approval {}: {prompt}", step.effect_key),
        );
    }
}

/// Cleans up after a deleted agent. The nodes of earlier runs remove their logs when they find that it
/// is gone.
fn removed(d: &mut ChangeBuilder<'_>, id: AgentId) {
    credentials::remove_tokens(d, id);
    let state = d.state;
    let node = state
        .agents
        .agent(id)
        .and_then(|agent| state.node_id(agent.last_node?));
    d.actions
        .extend(node.map(|node| Action::RemoveLogs { node, id: id.0 }));
    d.changes.extend(
        state
            .owner(id.0)
            .map(|_| Change::Access(AccessChange::OwnerRemoved(id.0))),
    );
}
