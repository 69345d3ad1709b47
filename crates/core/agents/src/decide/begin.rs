//! Begins a step, or replays it from the journal.

use std::num::NonZeroU64;

use prism_types::{AgentId, Id, Reason, Rejection, is_default};

use super::added_steps::skipped_result;
use super::lifecycle::blocked_cause;
use super::{Draft, Result, check_limit, reject};
use crate::limits::{OPEN_STEPS_MAX, TIMEOUT_GRACE};
use crate::name::check_name;
use crate::{
    AgentReason, BeginStep, CommandReply, Digest, OnCrash, StepKind, StepRecord, StepResult,
    StepState,
};

pub(super) fn hash_id(bytes: &[u8]) -> Id {
    Id(u128::from_be_bytes(Digest::of(bytes).0.as_chunks().0[0]))
}

/// Derives a step's idempotency key from the stash number of each fiber around it.
pub(crate) fn effect_key(id: AgentId, name: &str, stash_number: impl Fn(&str) -> u64) -> Id {
    let mut bytes = [&id.0.0.to_be_bytes(), name.as_bytes(), &[0]].concat();
    for end in std::iter::once(0).chain(name.match_indices('/').map(|(at, _)| at)) {
        bytes.extend(stash_number(&name[..end]).to_be_bytes());
    }
    hash_id(&bytes)
}

pub(super) fn token_of(begin: &BeginStep) -> Option<NonZeroU64> {
    NonZeroU64::new(Digest::of(begin.token.as_ref()?.as_bytes()).short())
}

impl Draft<'_> {
    pub fn begin(&mut self, id: AgentId, begin: &BeginStep) -> Result {
        let name = &begin.name;
        check_name("step name", name)?;
        if begin.max_attempts == 0 {
            return reject(Reason::Invalid, "max_attempts must be at least 1");
        }
        let known = self.step(id, name);
        let stash = self.check_stash_number(id, begin, known.as_ref())?;
        if begin.options.turn {
            self.expect_turn(id, name);
        }
        let token = token_of(begin);
        let Some(mut step) = known else {
            return self.begin_new(id, begin, stash, token);
        };
        if step.is_withdrawn() && step.has_outcome() {
            return Ok(self.deliver(step));
        }
        if step
            .input
            .is_some_and(|input| input != begin.input.short() || step.kind != begin.action.kind())
        {
            return Ok(self.input_changed(step));
        }
        if step.replay.is_waived(self.agent(id).epochs) {
            step.replay = self.replay_mark(id, begin);
        }
        if step.input.is_none() {
            step.input = Some(begin.input.short());
            step.kind = begin.action.kind();
        }
        if step.state == StepState::Running {
            if token.is_some() && token == step.token {
                return Ok(self.deliver(step));
            }
            return reject(
                Reason::StepInProgress,
                format!("step {name:?} is already running; give concurrent steps different names"),
            );
        }
        if step.has_outcome() {
            self.refresh_skipped(&mut step);
            return Ok(self.answer_begin(step, begin));
        }
        let is_cleanup = begin.cleanup && step.blocked.is_none() && self.allows_cleanup(id, name);
        self.check_not_cancelled(id, is_cleanup)?;
        if step.state == StepState::Waiting || step.is_backing_off(self.now) {
            self.track_receiver(&mut step, begin);
            return Ok(self.answer_begin(step, begin));
        }
        if self.holds_steps(id) {
            return Ok(CommandReply::Held);
        }
        self.attempt(step, begin, token)
    }

    fn begin_new(
        &mut self,
        id: AgentId,
        begin: &BeginStep,
        stash: u64,
        token: Option<NonZeroU64>,
    ) -> Result {
        let name = &begin.name;
        if !begin.cleanup && self.table.is_below_withdrawn(id, name) {
            let mut step = self.new_step(id, begin, stash)?;
            self.withdraw(&mut step);
            return Ok(self.deliver(step));
        }
        self.check_not_cancelled(id, begin.cleanup && self.allows_cleanup(id, name))?;
        if self.holds_steps(id) {
            return Ok(CommandReply::Held);
        }
        let mut step = self.new_step(id, begin, stash)?;
        let patch = begin.replay.patch.map(|it| StepResult::inline(&it.into()));
        let skipped = begin.replay.skipped.as_ref();
        if let Some(result) = patch.or(skipped.map(|it| skipped_result(it, step.kind))) {
            step.attempt = u32::from(skipped.is_none());
            self.conclude(&mut step, Ok(result));
            return Ok(self.deliver(step));
        }
        if let Some(refusal) = self.refusal_after_adoption(&step, begin) {
            step.attempt = 1;
            self.conclude(&mut step, Err(refusal.into()));
            return Ok(self.deliver(step));
        }
        if step.kind == StepKind::Receive && !begin.options.turn {
            self.note_plain_receive(id);
        }
        if begin.replay.inserted {
            self.warn_of_insertion(id, name);
        }
        self.charge_lost_ticket(&mut step, begin);
        self.attempt(step, begin, token)
    }

    /// Returns a step to the program, after which a stash may drop its outcome.
    pub fn deliver(&mut self, mut step: StepRecord) -> CommandReply {
        step.undelivered = false;
        self.note_delivery(&mut step);
        if step.state.is_finished() {
            step.receiver = None;
        }
        CommandReply::Step(self.put_step(step))
    }

    pub fn check_not_cancelled(&self, id: AgentId, cleanup: bool) -> Result<()> {
        let agent = self.agent(id);
        if !cleanup && agent.has_cancelled_turn() {
            return reject(Reason::Cancelled, "the turn was cancelled");
        }
        if cleanup || !agent.is_ending() {
            return Ok(());
        }
        reject(
            Reason::Cancelled,
            format!(
                "agent {} was cancelled; only cleanup steps may run",
                agent.name
            ),
        )
    }

    fn holds_steps(&mut self, id: AgentId) -> bool {
        if self.pause_if_family_spent(id) {
            return true;
        }
        let agent = self.agent(id);
        !agent.needs_run() || agent.run.as_ref().is_some_and(|run| run.stop_by.is_some())
    }

    /// Checks that a request does not predate its fiber's latest stash. The stash may have deleted the
    /// step's record, so the step would run a second time.
    pub fn check_stash_number(
        &self,
        id: AgentId,
        begin: &BeginStep,
        known: Option<&StepRecord>,
    ) -> Result<u64> {
        let fiber = begin.name.rsplit_once('/').map_or("", |(fiber, _)| fiber);
        let current = self.stash_number(id, fiber);
        match begin.stash {
            Some(given) if given != current && known.is_none_or(|step| step.stash > given) => {
                reject(
                    Reason::Conflict,
                    format!(
                        "step {:?} is for stash {given}, but fiber {fiber:?} is at stash {current}",
                        begin.name
                    ),
                )
            }
            _ => Ok(current),
        }
    }

    fn input_changed(&mut self, mut step: StepRecord) -> CommandReply {
        let problem = blocked_cause(&step, AgentReason::InputChanged).message;
        if step.blocked.is_none() && !self.agent(step.agent).is_ending() {
            self.block(&mut step, AgentReason::InputChanged);
            self.put_step(step);
        }
        CommandReply::Refused(Rejection::new(
            Reason::InputChanged,
            format!("{problem}; use a different name for each input"),
        ))
    }

    pub fn new_step(&self, id: AgentId, begin: &BeginStep, stash: u64) -> Result<StepRecord> {
        self.check_room_for_step(id, begin.action.kind())?;
        Ok(self.step_record(id, begin, stash))
    }

    pub fn check_room_for_step(&self, id: AgentId, kind: StepKind) -> Result<()> {
        let agent = self.agent(id);
        if agent.counts.steps >= agent.steps_max() {
            return reject(
                Reason::JournalFull,
                format!(
                    "agent {} has {} steps in its journal; add a stash to its loop with `root_fiber`, then upgrade and resume it",
                    agent.name, agent.counts.steps
                ),
            );
        }
        check_limit(
            agent
                .counts
                .open_steps
                .saturating_sub(agent.counts.set_aside_steps),
            OPEN_STEPS_MAX,
            "open steps",
            "wait for some to finish, or cancel them",
        )?;
        // A `receive` is exempt, because it lets a namespace that is full of messages free memory.
        if kind != StepKind::Receive {
            self.check_memory(&agent.namespace)?;
        }
        Ok(())
    }

    pub fn step_record(&self, id: AgentId, begin: &BeginStep, stash: u64) -> StepRecord {
        StepRecord {
            agent: id,
            name: begin.name.clone(),
            kind: begin.action.kind(),
            state: StepState::Running,
            input: Some(begin.input.short()),
            preview: begin.preview.clone(),
            effect_key: effect_key(id, &begin.name, |fiber| self.stash_number(id, fiber)),
            stash,
            turn: self.turn_of_new_step(id, &begin.name),
            replay: self.replay_mark(id, begin),
            attempt: 0,
            used_attempts: 0,
            max_attempts: 0,
            on_crash: OnCrash::default(),
            cleanup: false,
            writes: None,
            partly_saved: false,
            token: None,
            wait: None,
            due: None,
            awaited: 0,
            blocked: None,
            undelivered: false,
            policy: None,
            receiver: None,
            rank: None,
            overdue: false,
            unsettled: false,
            result: None,
            error: None,
            started: self.now,
            finished: None,
            sequence: None,
        }
    }

    fn attempt(
        &mut self,
        step: StepRecord,
        begin: &BeginStep,
        token: Option<NonZeroU64>,
    ) -> Result {
        if self.may_have_run(&step) {
            return Ok(self.hold_restored(step));
        }
        if self.is_shared_cleanup(&step) {
            self.end_cleanup(step.agent);
            return Ok(CommandReply::Held);
        }
        self.start_attempt(step, begin, token)
    }

    pub fn start_attempt(
        &mut self,
        mut step: StepRecord,
        begin: &BeginStep,
        token: Option<NonZeroU64>,
    ) -> Result {
        step.attempt = step.attempt.saturating_add(1);
        step.preview.clone_from(&begin.preview);
        step.cleanup = begin.cleanup;
        step.error = None;
        step.receiver = None;
        if step.kind.is_local() {
            step.enter(StepState::Running);
            step.used_attempts = step.used_attempts.saturating_add(1);
            step.max_attempts = begin.max_attempts;
            step.on_crash = begin.on_crash;
            step.writes = begin.writes;
            step.token = token;
            let policy = begin.options.policy;
            step.policy = (!is_default(&policy)).then(|| Box::new(policy));
            // A host times its own steps, because only it knows that an outcome is being saved.
            let timeout = policy.timeout.filter(|_| self.agent(step.agent).external);
            step.due = timeout.map(|timeout| self.now.after(timeout).after(TIMEOUT_GRACE));
        } else {
            step.enter(StepState::Waiting);
            self.perform(&mut step, begin)?;
            self.track_receiver(&mut step, begin);
            self.mark_progress(step.agent);
        }
        Ok(self.answer_begin(step, begin))
    }
}
