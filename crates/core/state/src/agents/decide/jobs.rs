//! Submits, meters, pauses and cancels the jobs of agents' steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{AgentChange, AgentCommand, AgentRecord, JobWant, ProgramCall, Usage};
use prism_types::{JobId, Millis, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::jobs::decide::{job, settle, submit};
use crate::{
    Actor, AgentStateChange, Change, Command, JobCommand, JobStep, Origin, Reply, State, Subject,
    Submission, TaskResult,
};

pub(crate) fn begin(d: &mut ChangeBuilder<'_>, request: &JobStep) -> Result<Reply, Rejection> {
    let call = ProgramCall::Begin(Box::new(request.step.clone()));
    let reply = super::run(d, &AgentCommand::Program(request.caller, call))?;
    if let Some(id) = requested(d) {
        let agent = super::known(d.state, request.caller.agent)?;
        if id != request.job.id {
            return Err(Rejection::new(
                Reason::Internal,
                "a step came with another step's job",
            ));
        }
        if request.job.spec.namespace != agent.namespace {
            let message = format!(
                "agent {} can submit jobs only in namespace {}; remove the job's `namespace`",
                agent.name, agent.namespace
            );
            return Err(Rejection::new(Reason::Forbidden, message));
        }
        let offload = &request.job.spec.attached.offload;
        if offload.cluster.is_some() || offload.overflow.is_some() {
            let message =
                "an agent's job must run on this cluster; remove `cluster` and `overflow`";
            return Err(Rejection::new(Reason::Invalid, message));
        }
        d.actor = request
            .token
            .as_ref()
            .or(d.state.owner(agent.id.0))
            .cloned();
        submit::submit(d, &request.job)?;
        attribute(d, agent, &request.job);
    }
    Ok(Reply::Agent(reply))
}

/// Names the agent in the job's audit event and, if it declares rights, as the job's owner.
fn attribute(d: &mut ChangeBuilder<'_>, agent: &AgentRecord, job: &Submission) {
    let has_rights = d.state.agent_rights(agent).next().is_some();
    let Some(owner) = &mut d.actor else { return };
    let name: Arc<str> = format!("agent:{}", agent.name).into();
    owner.agent = has_rights.then(|| Arc::clone(&name));
    let origin = Origin {
        actor: Actor::Token {
            id: owner.token,
            name,
        },
        op: "job_submit".into(),
        from: "a step".into(),
        request_id: job.id.to_string().into(),
    };
    d.audit(&origin, &Command::Job(JobCommand::Submit(job.clone())));
}

/// The job that this decision must submit.
pub(super) fn requested(d: &ChangeBuilder<'_>) -> Option<JobId> {
    d.changes.iter().find_map(|change| match change {
        Change::Agent(AgentStateChange::Table(AgentChange::SubmitJob(_, job))) => Some(*job),
        _ => None,
    })
}

pub(crate) fn sync(d: &mut ChangeBuilder<'_>, id: JobId) -> Reply {
    match d.state.agent_job_change(id) {
        Some(JobWant::Cancel) => {
            settle::cancel(
                d,
                id,
                Reason::Cancelled,
                "its agent no longer needs it".to_owned(),
            );
        }
        Some(JobWant::Pause) => {
            job::set_paused(d, id, true);
            requeue_placed(d, id);
            let message = "its agent is paused; stopped tasks will run again without using a retry";
            d.event("job.paused", Subject::Job(id), None, message.to_owned());
        }
        Some(JobWant::Run) => {
            job::set_paused(d, id, false);
            d.event(
                "job.resumed",
                Subject::Job(id),
                None,
                "its agent was resumed".to_owned(),
            );
        }
        None => {}
    }
    Reply::Ok
}

/// Stops the tasks as a preemption does. Otherwise one long task could exceed any budget.
fn requeue_placed(d: &mut ChangeBuilder<'_>, id: JobId) {
    let Some(draft) = d.job(id) else { return };
    let (job, mut stopped) = (draft.job, Vec::new());
    for index in job.tasks_by_node.keys().flat_map(|no| job.tasks_on(*no)) {
        if let Some(cell) = draft.cell(index).filter(|cell| !cell.is_preempted())
            && draft.stop_reason(index).is_none()
        {
            draft.set(index, cell.preempted());
            stopped.push(index);
        }
    }
    settle::stop(d, id, stopped, Reason::Cancelled);
}

/// Refuses a user's change to a job that a step waits for. `subcommand` does the same to the agent.
pub(crate) fn check_unlinked(state: &State, id: JobId, subcommand: &str) -> Result<(), Rejection> {
    let Some(step) = state.agents.job_step(id) else {
        return Ok(());
    };
    let name = &super::known(state, step.agent)?.name;
    let message = format!(
        "job {id} belongs to step {:?} of agent {name}; use `prismctl agent {subcommand} {name}`",
        step.name
    );
    Err(Rejection::new(Reason::WrongState, message))
}

/// Sums the usage of task attempts. Task results would undercount, because a retry discards the failed
/// attempt's result.
#[derive(Default)]
pub(crate) struct JobMeter(BTreeMap<JobId, Option<Usage>>);

impl JobMeter {
    pub fn add(&mut self, state: &State, result: &TaskResult) {
        let job = result.task.job;
        let stored = || {
            state
                .agents
                .job_step(job)
                .map(|_| state.agent_job_usage(job))
        };
        if let Some(total) = self.0.entry(job).or_insert_with(stored) {
            *total = total.plus(Usage {
                cpu_time: Millis(result.report.cpu_us.div_ceil(1_000)),
                wall_time: result.report.wall,
                ..Usage::default()
            });
        }
    }

    pub fn into_changes(self) -> impl Iterator<Item = Change> {
        self.0
            .into_iter()
            .filter_map(|(job, total)| Some(Change::Agent(AgentStateChange::JobUsage(job, total?))))
    }
}
