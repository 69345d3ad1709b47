//! Checks the fence of a program's call, and handles the calls that concern the whole run.

use std::collections::BTreeSet;

use prism_types::{AgentId, Reason};

use super::{Draft, Result, reject};
use crate::limits::OPEN_STEPS_MAX;
use crate::name::check_name;
use crate::{
    AgentCause, AgentPhase, AgentReason, BlobRef, Caller, CommandReply, Payload, ProgramCall,
    RunEnd, StepRecord, StepState, Text,
};

impl Draft<'_> {
    pub fn program_call(&mut self, caller: Caller, call: &ProgramCall) -> Result {
        use ProgramCall as P;
        let id = self.known(caller.agent)?;
        let agent = self.agent(id);
        if let (P::Start { methods }, true) = (call, agent.external) {
            return self.start_external(id, methods.as_ref());
        }
        if caller.fence != agent.fence {
            return reject(
                Reason::Fenced,
                format!(
                    "agent {} has fence {}, not {}; this process must exit",
                    agent.name, agent.fence, caller.fence
                ),
            );
        }
        let run = (agent.run.as_ref())
            .filter(|run| caller.instance.is_none() || caller.instance == run.instance);
        // A cancelled turn must not end with a result while other fibers use their grace period.
        let cleans_up = agent.runs_turn_cleanup();
        let stopping =
            run.is_none_or(|run| run.stopping) || (agent.has_cancelled_turn() && !cleans_up);
        match (call, agent.phase) {
            (P::Complete { .. } | P::Fail { .. }, _) if agent.is_finished() => {
                return Ok(CommandReply::Done);
            }
            (P::Suspend { .. }, _) if stopping => return Ok(CommandReply::Suspended(true)),
            (P::Freeze { .. }, _) if stopping => return Ok(CommandReply::Suspended(false)),
            _ if run.is_none() => return self.fenced(id),
            // Accept outcomes and reports until another run has replaced this one.
            (P::Finish(_) | P::Ticket(_) | P::Files(_) | P::ReportCpu(_), _) => {}
            _ if agent.is_finished() => return self.fenced(id),
            (P::Complete { .. } | P::Fail { .. }, AgentPhase::Parked) => return self.fenced(id),
            (P::Complete { .. } | P::Fail { .. } | P::Checkpoint(_), _) if stopping => {
                return self.fenced(id);
            }
            _ if stopping => return Ok(CommandReply::Held),
            _ => {}
        }
        self.mark_running(id);
        if cleans_up && let Some(reply) = self.intercept_in_turn_cleanup(id, call) {
            return reply;
        }
        self.serve_call(id, call)
    }

    fn serve_call(&mut self, id: AgentId, call: &ProgramCall) -> Result {
        use ProgramCall as P;
        match call {
            P::Start { methods } => return Ok(self.started(id, methods.as_ref())),
            P::Begin(begin) => return self.begin(id, begin),
            P::Finish(finish) => return self.finish(id, finish),
            P::Ticket(call) => return self.ticket_call(id, call),
            P::Wait(names) => return self.wait(id, names),
            P::Peek(names) => return self.peek(id, names),
            P::CancelSteps(cancel) => return self.cancel_steps(id, cancel),
            P::TimeOut(name) => self.stop_overdue(self.require_step(id, name)?),
            P::Stash(stash) => return self.stash(id, stash),
            P::Suspend { awaited, directory } => return self.release(id, awaited, *directory),
            P::Freeze { awaited, directory } => return self.freeze(id, awaited, *directory),
            P::Thaw => self.thaw(id),
            P::Checkpoint(directory) => self.commit_directory(id, *directory),
            P::Complete { result, directory } => {
                self.commit_directory(id, *directory);
                self.complete(id, result.as_ref());
            }
            P::Fail { message, step } => self.fail(id, message, step.as_ref()),
            P::Replay(update) => self.update_replay(id, update),
            P::Files(report) => return Ok(self.report_files(id, report)),
            P::ReportCpu(total) => self.charge_cpu(id, *total),
            P::Interrupt(step, cause) => self.interrupt_command(id, step, cause)?,
            P::RefuseCall(call, error) => _ = self.reply(id, *call, &Err(error.clone())),
            P::ShareMethods => self.share_methods(id),
            P::DeclareQueries(methods) => self.declare_queries(id, methods)?,
            P::AnswerQuery(call, outcome) => self.answer_query(id, *call, outcome),
        }
        Ok(CommandReply::Done)
    }

    fn fenced(&self, id: AgentId) -> Result {
        let agent = self.agent(id);
        reject(
            Reason::Fenced,
            format!(
                "agent {} is {} and no longer accepts calls from this process",
                agent.name,
                agent.state()
            ),
        )
    }

    fn start_external(&mut self, id: AgentId, methods: Option<&Payload>) -> Result {
        if self.agent(id).is_finished() {
            return self.wrong_state(id, "start");
        }
        if !self.agent(id).archives.is_empty() {
            return Ok(CommandReply::Held);
        }
        self.end_run(id, &RunEnd::Lost);
        self.open_run(id, None);
        self.mark_running(id);
        Ok(self.started(id, methods))
    }

    fn started(&mut self, id: AgentId, methods: Option<&Payload>) -> CommandReply {
        if methods.is_some() {
            self.update(id, |agent| agent.methods = methods.cloned().map(Box::new));
        }
        CommandReply::Started(self.agent(id).fence)
    }

    pub fn commit_directory(&mut self, id: AgentId, directory: Option<BlobRef>) {
        if let Some(version) = directory.filter(|_| !self.has_outdated_run(id)) {
            self.rebase_forks(id, version);
            self.update(id, |agent| agent.directory = directory);
        }
    }

    fn complete(&mut self, id: AgentId, result: Option<&Payload>) {
        if self.agent(id).is_ending() {
            return self.end_cleanup(id);
        }
        self.update(id, |agent| agent.result = result.cloned().map(Box::new));
        self.set_phase(id, AgentPhase::Completed, None);
    }

    fn fail(&mut self, id: AgentId, message: &str, step: Option<&Text>) {
        if self.agent(id).is_ending() {
            return self.end_cleanup(id);
        }
        let mut cause = AgentCause::new(AgentReason::ProgramFailed, message);
        cause.step = self.mark_for_retry(id, step, cause.reason);
        self.set_phase(id, AgentPhase::Failed, Some(cause));
    }

    pub fn require_step(&self, id: AgentId, name: &Text) -> Result<StepRecord> {
        check_name("step name", name)?;
        match self.step(id, name) {
            Some(step) => Ok(step),
            None => reject(
                Reason::NotFound,
                format!("step {name:?} has not begun, or a stash dropped it"),
            ),
        }
    }

    fn awaited_steps(&self, id: AgentId, names: &[Text]) -> Result<Vec<StepRecord>> {
        check_step_count(names)?;
        BTreeSet::from_iter(names)
            .into_iter()
            .map(|name| self.require_step(id, name))
            .collect()
    }

    fn wait(&mut self, id: AgentId, names: &[Text]) -> Result {
        let steps = self.awaited_steps(id, names)?;
        let cleanup = steps.iter().any(|step| step.cleanup);
        match self.race(steps) {
            Some(step) => Ok(self.deliver(step)),
            None => self
                .check_not_cancelled(id, cleanup)
                .map(|()| CommandReply::Held),
        }
    }

    /// Suspends the agent until one of the named steps finishes, and returns whether it did. The
    /// directory is committed in either case.
    pub fn suspend(
        &mut self,
        id: AgentId,
        names: &[Text],
        directory: Option<BlobRef>,
    ) -> Result<bool> {
        let mut steps = self.awaited_steps(id, names)?;
        // A receive can lose one wait while another still needs it.
        for step in steps.iter_mut().filter(|step| step.is_set_aside()) {
            self.revive(step);
            self.put_step(step.clone());
        }
        self.commit_directory(id, directory);
        let agent = self.agent(id);
        let is_frozen = agent.phase == AgentPhase::Waiting && agent.is_frozen();
        let idle =
            (agent.phase == AgentPhase::Active || is_frozen) && agent.counts.running_steps == 0;
        let blocks =
            |step: &StepRecord| step.state == StepState::Waiting || step.is_backing_off(self.now);
        if agent.external || !idle || !steps.iter().all(blocks) {
            return Ok(false);
        }
        let awaited = self.agent(id).fence;
        self.forget_awaited(id);
        if !self.queued_queries(id).is_empty() {
            self.update_run(id, |run| run.idled = true);
            return Ok(false);
        }
        for step in steps {
            self.put_step(StepRecord { awaited, ..step });
        }
        // A host uses no ticket once it has asked for a suspension.
        self.update_run(id, |run| run.ticket = None);
        self.mark_progress(id);
        self.set_phase(id, AgentPhase::Waiting, None);
        self.break_deadlock(id);
        Ok(self.agent(id).phase == AgentPhase::Waiting)
    }
}

pub(super) fn check_step_count(names: &[Text]) -> Result<()> {
    let count = names.len();
    if (1..=OPEN_STEPS_MAX as usize).contains(&count) {
        return Ok(());
    }
    reject(
        Reason::Invalid,
        format!("`steps` needs 1 to {OPEN_STEPS_MAX} names, not {count}"),
    )
}
