//! Creates and removes the instance of each run. Two runs of an agent never overlap: unless its
//! node reports the exit, a run ends only after the node's lease.

use std::sync::Arc;

use prism_agents::{AgentChange, AgentCommand, CommandReply, Record, RunEnd};
use prism_types::{AgentId, InstanceId, InstancePhase, InstanceState, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::jobs::decide::single::LossEvidence;
use crate::workloads::decide::replica::derived_id;
use crate::{
    AgentStateChange, Change, InstanceChange, InstanceRecord, NodeAffinity, Parent, Reply, State,
};

pub(crate) fn start(d: &mut ChangeBuilder<'_>, id: AgentId) -> Result<Reply, Rejection> {
    let state = d.state;
    let agent = super::known(state, id)?;
    let needless = || wrong_state(id, "needs no new process");
    let (queue, program) = state
        .backlog_of(agent)
        .zip(state.agent_program(agent))
        .ok_or_else(needless)?;
    // The time in the id keeps pending instances in order of arrival.
    let run = InstanceId::new(d.now.0, derived_id(id.0, agent.fence).0);
    let CommandReply::Started(fence) = super::run(d, &AgentCommand::StartRun(id, run))? else {
        return Err(needless());
    };
    let mut spec = crate::agents::spec::run_spec(program, agent, fence);
    state.add_type_variables(agent, &mut spec);
    let spec = Arc::new(spec);
    let record = InstanceRecord {
        affinity: agent
            .last_node
            .and_then(|no| state.node_id(no))
            .map(NodeAffinity::Preferred),
        ..instance::pending(d, run, Parent::Agent { id, queue }, spec)
    };
    instance::store(d, record);
    Ok(Reply::Ok)
}

/// Records that an instance's program has started, if it belongs to an agent.
pub(crate) fn started(d: &mut ChangeBuilder<'_>, run: &InstanceRecord) {
    if let Some(agent) = run.parent.agent().filter(|_| run.started.is_none())
        && let Some(node) = run.node.and_then(|id| d.state.node(id))
    {
        super::notify(d, &AgentCommand::RunReady(agent, run.id, node.record.no));
    }
}

pub(crate) fn stop(d: &mut ChangeBuilder<'_>, id: AgentId) -> Result<Reply, Rejection> {
    let run = current(d.state, id)?;
    if !run.state.is_final() && !run.is_deleted() {
        instance::delete(
            d,
            run,
            Some(Reason::Cancelled),
            "the agent released its process",
        );
    }
    Ok(Reply::Ok)
}

pub(crate) fn end(d: &mut ChangeBuilder<'_>, id: AgentId) -> Result<Reply, Rejection> {
    let run = current(d.state, id)?;
    if !run.state.is_final() || run.expires.is_some_and(|at| at > d.now) {
        return Err(wrong_state(id, "may still have a process"));
    }
    let outcome = match run.reason {
        _ if run.is_evicted() => RunEnd::Lost,
        // The node completes the agent before it reports the exit. The table then ignores this outcome.
        None => RunEnd::Crashed("exited with code 0, but its directory was not saved".into()),
        Some(_) => RunEnd::Crashed(run.message.as_str().into()),
    };
    // The logs belong to the agent, so only the run's files are removed.
    if !run.is_deleted() {
        instance::send_order(d, run);
    }
    d.push(InstanceChange::Removed(run.id));
    super::run(d, &AgentCommand::EndRun(id, run.id, outcome))?;
    Ok(Reply::Ok)
}

/// Copies the record of an instance that is about to finish. If an agent's exit is unconfirmed, sets
/// `expires` to the time by which its node's lease has run out.
pub(crate) fn with_lease_wait(
    d: &ChangeBuilder<'_>,
    old: &InstanceRecord,
    evidence: LossEvidence,
) -> InstanceRecord {
    let mut new = old.clone();
    if old.is_agent() && evidence != LossEvidence::Confirmed {
        new.expires = Some(d.now.after(evidence.wait()));
    }
    new
}

/// What a final report proves about an agent's process.
pub(crate) fn evidence(run: &InstanceRecord, phase: &InstancePhase) -> Option<LossEvidence> {
    match phase {
        _ if !run.is_agent() => None,
        InstancePhase::Exited(report) => Some(LossEvidence::from_cause(report.cause)),
        InstancePhase::Gone if run.state == InstanceState::Stopping => {
            Some(LossEvidence::Confirmed)
        }
        InstancePhase::Gone => Some(LossEvidence::Unconfirmed),
        InstancePhase::Running { .. } | InstancePhase::Backoff { .. } => None,
    }
}

/// Restarts the waits for nodes' leases, because their deadlines came from the previous leader's clock.
pub(crate) fn restart_lease_waits(d: &mut ChangeBuilder<'_>) {
    let state = d.state;
    for run in state
        .instances()
        .filter(|run| run.is_agent() && run.expires.is_some())
    {
        let record = with_lease_wait(d, run, LossEvidence::Unconfirmed);
        instance::store(d, record);
    }
}

/// Keeps the age of a backup from counting as a restored run's wall time.
pub(crate) fn stop_meter(state: &State, id: AgentId) -> Option<Change> {
    let mut agent = Arc::clone(state.agents.agent(id)?);
    Arc::make_mut(&mut agent).run.as_mut()?.metered = None;
    Some(Change::Agent(AgentStateChange::Table(AgentChange::Put(
        Record::Agent(agent),
    ))))
}

fn current(state: &State, id: AgentId) -> Result<&InstanceRecord, Rejection> {
    state
        .agent_instance(super::known(state, id)?)
        .ok_or_else(|| wrong_state(id, "has no process"))
}

fn wrong_state(id: AgentId, problem: &str) -> Rejection {
    Rejection::new(Reason::WrongState, format!("agent {id} {problem}"))
}
