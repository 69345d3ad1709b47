//! Grants and redeems tickets, and counts a lost one as an attempt.

use prism_types::{AgentId, Millis, Reason, TimeMs};

use super::begin::token_of;
use super::{Draft, Result, reject};
use crate::{
    AgentPhase, BeginStep, CommandReply, ReplayStage, SpentTicket, StepRecord, StepState,
    StepTicket, TicketCall,
};

/// A ticket lists all stashes, so an agent with more gets none.
const STASHES_MAX: u32 = 32;

impl Draft<'_> {
    pub fn ticket_call(&mut self, id: AgentId, call: &TicketCall) -> Result {
        if let Some(spent) = &call.spent {
            self.spend_ticket(id, spent)?;
        }
        let Some(finish) = &call.finish else {
            return Ok(CommandReply::Done);
        };
        let before = self.agent(id).sequence;
        let step = match self.finish(id, finish)? {
            CommandReply::Step(step) if call.renews && step.state == StepState::Completed => step,
            reply => return Ok(reply),
        };
        // A delayed copy of this call must not grant a ticket that has been spent since.
        let is_usable = step.sequence > Some(before) && self.may_hold_ticket(id);
        if is_usable {
            self.update_run(id, |run| run.ticket = step.sequence);
        }
        let Some(number) = self.ticket(id).filter(|it| Some(*it) == step.sequence) else {
            return Ok(CommandReply::Step(step));
        };
        let stashes = self.table.stashes(id).filter(|_| is_usable);
        let ticket = StepTicket {
            number,
            is_usable,
            stashes: Vec::from_iter(stashes.map(|it| (it.fiber.clone(), it.number))),
        };
        Ok(CommandReply::Ticketed(step, ticket))
    }

    fn ticket(&self, id: AgentId) -> Option<u64> {
        self.agent(id).run.as_ref()?.ticket
    }

    /// Whether any new step could begin in this commit.
    fn may_hold_ticket(&self, id: AgentId) -> bool {
        let agent = self.agent(id);
        let continues = agent.run.as_ref().is_some_and(|run| {
            let is_stopping = run.replace || run.stopping || run.stop_by.is_some();
            run.instance.is_some() && run.replay == ReplayStage::Done && !is_stopping
        });
        // A budget that this command has spent pauses the descendants only after it.
        let is_held = self
            .lineage(id)
            .any(|it| it.is_paused() || it.is_ending() || it.restored);
        continues
            && !is_held
            && !self.is_family_spent(id)
            && agent.phase == AgentPhase::Active
            && !agent.has_cancelled_turn()
            && !agent.lost_ticket
            && agent.adoption().is_none()
            && agent.counts.stashes <= STASHES_MAX
            && agent.files.as_ref().is_none_or(|it| !it.outgrew_quota)
            && self.check_room_for_step(id, crate::StepKind::Local).is_ok()
    }

    fn spend_ticket(&mut self, id: AgentId, spent: &SpentTicket) -> Result<()> {
        if self.ticket(id) != Some(spent.number) {
            return Ok(());
        }
        self.update_run(id, |run| run.ticket = None);
        match &spent.step {
            Some((begin, age)) => self.begin_ticketed(id, begin, *age),
            None => Ok(()),
        }
    }

    /// Records a step that is already running. The grant has made the checks of a begin.
    fn begin_ticketed(&mut self, id: AgentId, begin: &BeginStep, age: Millis) -> Result<()> {
        crate::name::check_name("step name", &begin.name)?;
        if !begin.suits_ticket() {
            let message = format!("step {:?} cannot start on a ticket", begin.name);
            return reject(Reason::Invalid, message);
        }
        if self.step(id, &begin.name).is_none() {
            let stash = self.check_stash_number(id, begin, None)?;
            let step = StepRecord {
                started: TimeMs(self.now.0.saturating_sub(age.0)),
                ..self.step_record(id, begin, stash)
            };
            self.start_attempt(step, begin, token_of(begin))?;
        }
        Ok(())
    }

    /// Counts an attempt for a new step that the previous run may have started on its ticket. The
    /// ticket had no name, so this applies to every such step until one has an outcome.
    pub fn charge_lost_ticket(&self, step: &mut StepRecord, begin: &BeginStep) {
        if self.agent(step.agent).lost_ticket && begin.suits_ticket() && !self.may_have_run(step) {
            (step.attempt, step.used_attempts) = (1, 1);
        }
    }

    /// Stops charging for a lost ticket, if this step may be the one that used it.
    pub fn forget_lost_ticket(&mut self, step: &StepRecord) {
        if StepTicket::suits(step.on_crash, step.max_attempts, step.writes) {
            self.update(step.agent, |agent| agent.lost_ticket = false);
        }
    }
}
