//! The agent controller: starts and stops the instances that run agents, and keeps the jobs that
//! agents submit in sync with them.
//!
//! The agent table determines the desired state. Ordinary steps and waiting agents trigger no reconciliation.

use prism_agents::{AgentChange, AgentCommand, ProcessWant, Record, StepWait};
use prism_state::{
    AgentStateCommand, AllowanceCheck, Command, PENDING_RUNS_MAX, StartQueue, State,
};
use prism_types::{AgentId, JobId, TimeMs};

use crate::{ParentId, Reconciled};

/// The agents, agent jobs and start queues that a new leader must reconcile.
pub(crate) fn all_parents(state: &State) -> impl Iterator<Item = ParentId> {
    let runs = state.instances().filter_map(|run| run.parent.agent());
    let jobs = state.agents().job_steps().filter_map(|step| step.job());
    runs.map(ParentId::Agent)
        .chain(jobs.map(ParentId::AgentJob))
        .chain(state.start_queues().map(ParentId::AgentBacklog))
}

/// The objects to reconcile after a change to the agent table.
pub(crate) fn affected(state: &State, change: &AgentChange) -> Vec<ParentId> {
    let table = state.agents();
    match change {
        AgentChange::Put(Record::Agent(agent)) => {
            let backlog = state.backlog_of(agent).map(ParentId::AgentBacklog);
            let is_stale = state.holds_stale_secret(agent);
            let run = is_stale.then_some(ParentId::Agent(agent.id));
            backlog.into_iter().chain(run).collect()
        }
        AgentChange::SubmitJob(_, job) => vec![ParentId::AgentJob(*job)],
        AgentChange::Reconcile(id) => {
            let run = table.agent(*id).and_then(|agent| agent.instance());
            let jobs = table.open_steps(*id).filter_map(|step| step.job());
            jobs.filter(|job| state.agent_job_change(*job).is_some())
                .map(ParentId::AgentJob)
                .chain(run.map(|_| ParentId::Agent(*id)))
                .collect()
        }
        _ => Vec::new(),
    }
}

/// The agents to reconcile after a secret has changed.
pub(crate) fn with_stale_secrets(state: &State) -> impl Iterator<Item = ParentId> {
    state
        .frozen_runs()
        .filter(move |(agent, _)| state.holds_stale_secret(agent))
        .map(|(agent, _)| ParentId::Agent(agent.id))
}

pub(crate) fn reconcile_backlog(state: &State, queue: StartQueue, now: TimeMs) -> Reconciled {
    // Runs that wait for an allowance must not keep other users' agents in the backlog.
    // They have a cap of their own, because every scheduling round visits them.
    let held = state.held_runs(queue);
    let (check, skips_held) = (AllowanceCheck::new(state), held >= PENDING_RUNS_MAX);
    let free = (PENDING_RUNS_MAX + held).saturating_sub(state.pending_runs(queue));
    let mut result = Reconciled::default();
    if state.has_allowances() && state.agent_backlog(queue).next().is_some() {
        result.wake_at = Some(now.after(crate::workload::allowance::ALLOWANCE_POLL));
    }
    let startable = state
        .agent_backlog(queue)
        .filter(|agent| !(skips_held && check.holds_agent(agent)));
    for agent in startable.take(free) {
        match agent.process_want(now) {
            ProcessWant::Start(at) if at > now => {
                result.wake_at = Some(result.wake_at.map_or(at, |other| other.min(at)))
            }
            _ => result
                .commands
                .push(Command::Agent(AgentStateCommand::StartRun(agent.id))),
        }
    }
    result
}

pub(crate) fn reconcile_run(state: &State, id: AgentId, now: TimeMs) -> Option<Reconciled> {
    let agent = state.agents().agent(id)?;
    let (run, instance) = (agent.run.as_ref()?, state.agent_instance(agent)?);
    let node = instance.node.and_then(|node| state.node(node));
    let wake_at = instance.expires.filter(|at| *at > now);
    let command = if instance.state.is_final() {
        wake_at
            .is_none()
            .then_some(Command::Agent(AgentStateCommand::EndRun(id)))
    } else if run.stopping {
        (!instance.is_deleted()).then_some(Command::Agent(AgentStateCommand::StopRun(id)))
    } else {
        let is_draining = node.is_some_and(|node| node.record().drain.is_some());
        let must_replace = (is_draining || state.holds_stale_secret(agent)) && !run.replace;
        must_replace.then_some(Command::Agent(AgentStateCommand::Table(
            AgentCommand::ReplaceRun(id, instance.id),
        )))
    };
    Some(Reconciled {
        commands: Vec::from_iter(command),
        wake_at,
    })
}

pub(crate) fn reconcile_job(state: &State, id: JobId) -> Option<Reconciled> {
    let StepWait::Job { charged, .. } = state.agents().job_step(id)?.wait.as_deref()? else {
        return None;
    };
    let (used, mut result) = (state.agent_job_usage(id), Reconciled::default());
    if used.cpu_time > charged.cpu_time || used.wall_time > charged.wall_time {
        result
            .commands
            .push(Command::Agent(AgentStateCommand::Table(
                AgentCommand::JobUsage(id, used),
            )));
    }
    if state.agent_job_change(id).is_some() {
        result
            .commands
            .push(Command::Agent(AgentStateCommand::SyncJob(id)));
    }
    Some(result)
}
