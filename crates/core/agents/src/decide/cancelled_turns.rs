//! Cancels one turn, or the queued message that would start it.
//!
//! A cancelled turn is a skipped turn whose work stops at once. Its program need not cooperate,
//! because its process is replaced. Only outside work needs the program: see `turn_cleanup`.

use std::ops::Bound;
use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::journal::fiber_prefix;
use super::turn_cleanup::belongs_to;
use super::{Draft, Result, reject};
use crate::task_query::cancelled_error;
use crate::{
    AgentPhase, AgentReason, MessageRecord, OpenTurn, OutsideWork, Record, RecordKey, StepError,
    StepRecord, StepState, StepWait, TurnCleanup,
};

/// The error for steps and callers. The code `cancelled` would tell a calling agent that it was
/// cancelled itself.
pub(super) fn cancelled_turn_error(work: &[Arc<OutsideWork>]) -> StepError {
    StepError::new(Reason::StepFailed, &cancelled_error(work).message)
}

impl Draft<'_> {
    /// Cancels the turn of a message, or else the current turn. Returns the ID of the message.
    pub fn cancel_turn(&mut self, id: AgentId, message: Option<u64>) -> Result<u64> {
        self.check_resumable(id, "cancel a turn")?;
        let queued = message.and_then(|number| self.get(&RecordKey::Message(id, number)));
        if let Some(Record::Message(queued)) = queued {
            self.withdraw_message(&queued);
            return Ok(queued.id);
        }
        let agent = self.agent(id);
        let held = self.table.held_messages(agent).map(|(held, _)| held);
        let held = Vec::from_iter(held);
        let found = held
            .iter()
            .find(|it| message.map_or(it.starts_turn, |number| number == it.id));
        let problem = match (found, message) {
            (Some(_), _) if agent.external => {
                "is external, so Prism cannot stop its turn; stop its process and resume it with `skip_turn`".to_owned()
            }
            (Some(held), _) if held.starts_turn => {
                self.stop_turn(id);
                return Ok(held.id);
            }
            (Some(held), _) => format!("has taken message {} outside a turn", held.id),
            (None, Some(number)) => format!("has no queued message {number}, and no turn in progress for it"),
            (None, None) => "has no turn in progress".to_owned(),
        };
        reject(
            Reason::WrongState,
            format!("agent {} {problem}", self.agent(id).name),
        )
    }

    fn withdraw_message(&mut self, message: &MessageRecord) {
        match message.call {
            Some(call) => _ = self.reply(message.agent, call, &Err(cancelled_turn_error(&[]))),
            None => self.end_without_turn(message, cancelled_error(&[])),
        }
        self.remove(RecordKey::Message(message.agent, message.id));
    }

    fn stop_turn(&mut self, id: AgentId) {
        let (agent, now) = (self.agent(id), self.now);
        if agent.has_cancelled_turn() {
            return;
        }
        // The program may not have read the message yet, but the `receive` cannot give it back.
        let had_begun = agent.open_turn().is_some();
        let mut open = agent.open_turn().unwrap_or(OpenTurn {
            started: now,
            usage: agent.usage,
            skipped: false,
            inherited: false,
            cancelled: None,
            cleanup: None,
        });
        (open.skipped, open.cancelled) = (true, Some(now));
        open.cleanup = (!self.turn_work(id).is_empty()).then_some(TurnCleanup::Pending);
        self.update_turns(id, |turns| turns.open = Some(open));
        let prefix = fiber_prefix(&self.turn_fiber(id));
        let (inside, outside): (Vec<_>, Vec<_>) = self.open_steps(id).into_iter().partition(|it| {
            it.name.starts_with(&prefix) && (it.started >= open.started || it.blocked.is_some())
        });
        if had_begun {
            self.cancel_children(id, open, &inside);
        }
        // Other fibers get the grace period, or their interrupted steps would park the agent.
        let must_wait = outside.iter().any(|it| it.state == StepState::Running);
        if !must_wait && self.can_clean_up_in_place(id, &inside) {
            self.begin_turn_cleanup(id);
        } else {
            self.update_run(id, |run| {
                run.replace = true;
                if !must_wait {
                    run.stop_by = Some(now);
                }
            });
        }
        self.abandon_waits(id, inside);
        self.activate_after_cancel(id);
    }

    /// Withdraws approvals, jobs and calls now, because a paused agent may not run for a long time.
    /// A running step ends with the process, so an outcome that it still reports is recorded.
    fn abandon_waits(&mut self, id: AgentId, steps: Vec<StepRecord>) {
        let (work, mut unread) = (self.turn_work(id), Vec::new());
        for mut step in steps {
            let wait = step.wait.clone();
            step.blocked = None;
            let stops_work = step.cleanup && belongs_to(&work, &step.name);
            if step.state == StepState::Running || (stops_work && step.state == StepState::Retrying)
            {
                self.put_step(step);
                continue;
            }
            unread.extend(self.abandon_step(step));
            if let Some(StepWait::Call { to, message, .. }) = wait.as_deref()
                && self.agent(*to).parent == Some(id)
            {
                // It is refused if the call was still queued, and has just been withdrawn.
                let _refusal = self.cancel_turn(*to, Some(*message));
            }
        }
        self.return_messages(unread);
    }

    /// Cancels the sub-agents that work for this turn. An actor stays, because a later turn that
    /// spawns it again would get the cancelled one.
    fn cancel_children(&mut self, id: AgentId, open: OpenTurn, steps: &[StepRecord]) {
        let first = Bound::Included(AgentId::new(open.started.0, 0));
        let spawned = Vec::from_iter(self.table.child_ids(id, (first, Bound::Unbounded)));
        for child in spawned {
            let record = self.agent(child);
            let is_joined = |it: &StepRecord| it.wait.as_deref() == Some(&StepWait::Join(child));
            let is_function =
                record.journal_steps() > 0 && record.turns.is_none() && record.methods.is_none();
            if is_function || steps.iter().any(is_joined) {
                self.cancel(child, AgentReason::Requested);
            }
        }
    }

    /// A cancellation lifts only a parking that the turn can have caused. Others need an operator.
    fn activate_after_cancel(&mut self, id: AgentId) {
        use AgentReason::{AttemptsExhausted, CrashLoop, Diverged, InputChanged, UnknownOutcome};
        let agent = self.agent(id);
        let is_turns_fault = matches!(
            agent.phase_cause.as_ref().map(|cause| cause.reason),
            Some(UnknownOutcome | AttemptsExhausted | InputChanged | Diverged | CrashLoop)
        );
        match agent.phase {
            AgentPhase::Waiting => self.set_phase(id, AgentPhase::Active, None),
            AgentPhase::Parked if is_turns_fault => self.unpark(id),
            _ => {}
        }
    }
}
