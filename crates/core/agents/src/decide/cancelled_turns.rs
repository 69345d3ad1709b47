//! Cancels one turn, or the queued message that would start it.
//!
//! A cancelled turn is a skipped turn whose work stops at once. Its program need not cooperate,
//! because its process is replaced.

use std::collections::BTreeMap;
use std::ops::Bound;

use prism_types::{AgentId, Reason, TimeMs};

use super::journal::fiber_prefix;
use super::{Draft, Result, reject};
use crate::limits::{INTERRUPTED_FIBER_STEPS_KEPT, INTERRUPTED_FIBERS_KEPT, TURN_STEPS_KEPT};
use crate::task_query::cancelled_error;
use crate::{
    AgentPhase, AgentReason, MessageRecord, OpenTurn, Record, RecordKey, StepError, StepRecord,
    StepState, StepWait,
};

/// The error for steps and callers. The code `cancelled` would tell a calling agent that it was
/// cancelled itself.
pub(super) fn cancelled_turn_error() -> StepError {
    StepError::new(Reason::StepFailed, &cancelled_error().message)
}

/// Selects the steps for a turn's record, from all its steps in the order in which they finished.
///
/// The next process needs the steps that led up to each interrupted one, to stop their outside work.
pub(super) fn kept_steps(mut steps: Vec<StepRecord>, cancelled: Option<TimeMs>) -> Vec<StepRecord> {
    let mut last = steps.split_off(steps.len().saturating_sub(TURN_STEPS_KEPT));
    let Some(cancelled) = cancelled else {
        return last;
    };
    let fiber = |step: &StepRecord| step.name.rsplit_once('/').map_or("", |it| it.0).to_owned();
    let all = steps.iter().chain(&last);
    let interrupted = all.filter(|step| step.error.is_some() && step.finished >= Some(cancelled));
    let mut missing = BTreeMap::new();
    for step in interrupted.rev() {
        if missing.len() < INTERRUPTED_FIBERS_KEPT {
            missing.insert(fiber(step), INTERRUPTED_FIBER_STEPS_KEPT);
        }
    }
    let mut kept = Vec::new();
    for step in steps.into_iter().rev() {
        if let Some(count) = missing.get_mut(&fiber(&step)).filter(|it| **it > 0) {
            *count -= 1;
            kept.push(step);
        }
    }
    kept.reverse();
    kept.append(&mut last);
    kept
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
            Some(call) => _ = self.reply(message.agent, call, &Err(cancelled_turn_error())),
            None => self.end_without_turn(message, cancelled_error()),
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
        });
        (open.skipped, open.cancelled) = (true, Some(now));
        self.update_turns(id, |turns| turns.open = Some(open));
        let prefix = fiber_prefix(&self.turn_fiber(id));
        let (inside, outside): (Vec<_>, Vec<_>) = self.open_steps(id).into_iter().partition(|it| {
            it.name.starts_with(&prefix) && (it.started >= open.started || it.blocked.is_some())
        });
        if had_begun {
            self.cancel_children(id, open, &inside);
        }
        self.abandon_waits(id, inside);
        // Other fibers get the grace period, or their interrupted steps would park the agent.
        let must_wait = outside.iter().any(|it| it.state == StepState::Running);
        self.update_run(id, |run| {
            run.replace = true;
            if !must_wait {
                run.stop_by = Some(now);
            }
        });
        self.activate_after_cancel(id);
    }

    /// Withdraws approvals, jobs and calls now, because a paused agent may not run for a long time.
    /// A running step ends with the process, so an outcome that it still reports is recorded.
    fn abandon_waits(&mut self, id: AgentId, steps: Vec<StepRecord>) {
        let mut unread = Vec::new();
        for mut step in steps {
            let wait = step.wait.clone();
            step.blocked = None;
            if step.state == StepState::Running {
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
