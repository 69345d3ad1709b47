//! Detects divergence while a restarted agent replays its journal.
//!
//! A call that conflicts with a recorded step is held, because a parallel branch may still request
//! that step. If the replay then stalls, the tracker reports a divergence.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Millis, TimeMs};

use super::history::{ExpectedStep, enclosing_steps, expected_steps, split};
use super::polls::SetAsideReceives;
use super::prefetch::{has_secrets, replays_unchanged};
use super::unvisited::{UnvisitedSteps, labels};
use super::{Divergence, ReplayRule, ReplayStage, ReplayUpdate, SkippedStep, StepSummary};
use crate::{AgentRecord, AgentTable, ProgramCall, StepKind, StepRecord, StepState, Text};

/// Minimum time that an idle program gets to request another recorded step.
const STALL_TIMEOUT_MIN: Millis = Millis(5_000);
/// Maximum extension of the stall timeout for a branch that was slow when it was recorded.
const LEAD_TIME_MAX: Millis = Millis(120_000);
/// Stall timeout for a program that is still computing or running steps.
const STALL_TIMEOUT_MAX: Millis = Millis(600_000);

/// The decision about a call that [`ReplayTracker::admit`] did not admit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayVerdict {
    /// Let the call proceed.
    Proceed,
    /// Check the call again soon.
    Hold,
    /// Commit this update, and hold the call.
    Report(ReplayUpdate),
}

/// A period in which calls are held and no recorded step is requested.
#[derive(Clone, Copy, Debug)]
struct Stall {
    unvisited: usize,
    started: TimeMs,
    cpu_time: Millis,
    idle_since: TimeMs,
}

/// The leader's in-memory state for one run's replay.
#[derive(Debug)]
pub struct ReplayTracker {
    agent: AgentId,
    fence: u64,
    accepted_epoch: u32,
    /// Whether an earlier leader or an earlier daemon of the node served part of the replay.
    partial: bool,
    /// The steps that the run's host has fetched, and not reported as replayed.
    prefetched: BTreeSet<Text>,
    unvisited: UnvisitedSteps,
    receives: SetAsideReceives,
    skipped: Box<[SkippedStep]>,
    stall: Option<Stall>,
}

impl ReplayTracker {
    /// Reads the journal for the agent's current run. Without `checks`, it admits every call.
    pub fn new(table: &AgentTable, agent: &AgentRecord, checks: bool) -> Self {
        let stage = agent.replay_stage();
        Self {
            agent: agent.id,
            fence: agent.fence,
            accepted_epoch: agent.epochs.accepted,
            partial: stage == ReplayStage::Begun,
            prefetched: BTreeSet::new(),
            unvisited: match checks && stage != ReplayStage::Done {
                true => UnvisitedSteps::new(expected_steps(table, agent)),
                false => UnvisitedSteps::default(),
            },
            receives: SetAsideReceives::new(table, agent),
            skipped: agent.skipped_steps.clone(),
            stall: None,
        }
    }

    /// The stage to commit before the run gets a reply.
    pub fn stage(&self) -> ReplayStage {
        match self.unvisited.is_caught_up() {
            true => ReplayStage::Done,
            false => ReplayStage::Begun,
        }
    }

    /// Whether a recorded step is yet to be requested, so that a new step needs [`Self::admit`].
    pub fn has_unvisited(&self) -> bool {
        self.unvisited.count() > 0
    }

    /// Marks the steps that a call names as replayed, and sets the result of a patch marker.
    /// Returns false if the call may diverge and needs [`Self::check_divergence`].
    pub fn admit(&mut self, call: &mut ProgramCall) -> bool {
        self.receives.observe(call);
        if self.unvisited.count() == 0 {
            self.decide_patch(call);
            return true;
        }
        match &*call {
            ProgramCall::Begin(begin) if self.unvisited.visit(&begin.name) => return true,
            ProgramCall::Wait(names) | ProgramCall::Peek(names) => self.visit_all(names),
            ProgramCall::CancelSteps(cancel) => {
                self.visit_all(&cancel.steps);
                if let Some(fiber) = cancel.fiber.as_ref().filter(|fiber| !fiber.is_empty()) {
                    self.unvisited.visit_fiber(fiber);
                }
            }
            // An older SDK answered the call with a step, which the end of the turn replaces.
            ProgramCall::Stash(stash) if stash.turn.is_some() => {
                let steps = self.unvisited.below(&stash.fiber).map(|it| &it.step);
                let replies = steps.filter(|step| step.kind == StepKind::Reply);
                let names = Vec::from_iter(replies.map(|step| step.name.clone()));
                self.visit_all(&names);
            }
            _ => {}
        }
        self.decide_patch(call);
        let inserted = effect_name(call).is_some_and(|name| self.unvisited.is_insertion(name));
        if let ProgramCall::Begin(begin) = &mut *call {
            begin.replay.inserted = inserted;
        }
        if self.conflict(call).is_some() {
            return false;
        }
        if self.added_before(call).is_some()
            && let ProgramCall::Begin(begin) = &mut *call
        {
            let labels = labels(&begin.name);
            let mut all = self.skipped.iter().filter(|_| !self.partial);
            begin.replay.skipped = all.find(|it| *it.labels == labels).cloned();
            return begin.replay.skipped.is_some();
        }
        if let Some(name) = effect_name(call) {
            if self.unvisited.repeated_replacement(name).is_some() {
                return false;
            }
            self.unvisited.note_insertion(name);
        }
        if let ProgramCall::Stash(stash) = &*call {
            self.unvisited.visit_fiber(&stash.fiber);
        }
        true
    }

    /// Returns a recorded step if the run's host may replay it alone. The end of the history is
    /// withheld, so that the leader sees the replay end. Commit [`Self::stage`] before the host gets it.
    pub fn prefetch(&mut self, table: &AgentTable, name: &str) -> Option<Arc<StepRecord>> {
        let agent = table.agent(self.agent)?;
        let is_live = agent.fence == self.fence && !agent.run.as_ref()?.stopping;
        let step = table.step(self.agent, name)?;
        if !is_live
            || self.unvisited.get(name)?.last
            || !replays_unchanged(agent, step)
            || has_secrets(step)
        {
            return None;
        }
        self.prefetched.insert(step.name.clone());
        Some(step.clone())
    }

    /// Marks a step that the host has replayed alone.
    pub fn note_replayed(&mut self, name: &str) {
        self.prefetched.remove(name);
        self.unvisited.visit(name);
    }

    /// Notes that the host has lost its list of replayed steps. As after a leader change, a call
    /// that seems to diverge then replaces the run instead of parking the agent.
    pub fn forget_prefetched(&mut self) {
        let mut unreported = std::mem::take(&mut self.prefetched).into_iter();
        self.partial |= unreported.any(|name| self.unvisited.get(&name).is_some());
    }

    fn visit_all(&mut self, names: &[Text]) {
        for name in names {
            self.unvisited.visit(name);
        }
    }

    fn decide_patch(&self, call: &mut ProgramCall) {
        if let ProgramCall::Begin(begin) = call
            && begin.replay.patch.is_some()
        {
            begin.replay.patch = Some(!self.unvisited.has_older_history(split(&begin.name).0));
        }
    }

    fn conflict(&self, call: &ProgramCall) -> Option<&ExpectedStep> {
        let steps = &self.unvisited;
        match call {
            ProgramCall::Begin(begin) => match (begin.replay.rule, begin.action.kind()) {
                (ReplayRule::Skippable, StepKind::Sleep) => None,
                // A patch marker has no side effect, but its value is only correct if this leader
                // saw the whole replay.
                _ if begin.replay.patch.is_some() => steps.earliest().filter(|_| self.partial),
                _ => steps.conflict(begin),
            },
            // A stash (checkpoint) deletes its fiber's steps, so those not yet replayed would run again.
            ProgramCall::Stash(stash) if !steps.is_caught_up() => steps.below(&stash.fiber).next(),
            ProgramCall::CancelSteps(_) => steps.ahead(),
            ProgramCall::Complete { .. } => steps.first_strict(),
            _ => None,
        }
    }

    /// Returns the `receive` before which the call would add a step to a finished iteration.
    fn added_before(&self, call: &ProgramCall) -> Option<&ExpectedStep> {
        effect_name(call).and_then(|_| self.unvisited.next_receive(self.partial))
    }

    /// Returns the step that a similar call replaced earlier in the replay.
    fn replaced(&self, table: &AgentTable, call: &ProgramCall) -> Option<&ExpectedStep> {
        let (skipped, inserted) = self.unvisited.repeated_replacement(effect_name(call)?)?;
        // A parallel branch may request the skipped step once its added step has finished.
        let open = table
            .step(self.agent, inserted)
            .is_some_and(|step| step.is_open());
        (!open).then_some(skipped)
    }

    /// Decides whether a call that was not admitted proceeds, waits or has diverged. `now` must
    /// come from a clock that does not jump.
    pub fn check_divergence(
        &mut self,
        table: &AgentTable,
        call: &ProgramCall,
        now: TimeMs,
    ) -> ReplayVerdict {
        let current = table
            .agent(self.agent)
            .filter(|agent| agent.fence == self.fence);
        let Some(agent) = current.filter(|agent| !is_exempt(table, agent, call)) else {
            return ReplayVerdict::Proceed;
        };
        if agent.epochs.accepted != self.accepted_epoch {
            self.unvisited = UnvisitedSteps::default();
        }
        let conflict = self.conflict(call).or_else(|| self.replaced(table, call));
        let added = conflict.is_none();
        let Some(expected) = conflict.or_else(|| self.added_before(call)) else {
            return ReplayVerdict::Proceed;
        };
        if let ProgramCall::CancelSteps(cancel) = call
            && !cancel
                .steps
                .iter()
                .any(|name| was_read_before(table, name, &expected.step))
        {
            return ReplayVerdict::Proceed;
        }
        let (step, upgraded) = (expected.step.clone(), !expected.strict);
        let lead_time = expected.lead_time;
        if !agent.needs_run() || agent.run.as_ref().is_some_and(|run| run.stop_by.is_some()) {
            self.stall = None;
            return ReplayVerdict::Hold;
        }
        // A restart would interrupt open steps.
        let can_restart = self.partial && agent.counts.running_steps == 0;
        if !can_restart && !self.has_stalled(agent, lead_time, now) {
            return ReplayVerdict::Hold;
        }
        self.stall = None;
        if self.partial {
            return ReplayVerdict::Report(ReplayUpdate::Restart);
        }
        ReplayVerdict::Report(ReplayUpdate::Diverged(Box::new(Divergence {
            recorded: StepSummary {
                kind: step.kind.as_str().into(),
                name: step.name.clone(),
                preview: step.preview.clone(),
            },
            requested: summary(call),
            upgraded,
            added,
        })))
    }

    fn has_stalled(&mut self, agent: &AgentRecord, lead_time: Millis, now: TimeMs) -> bool {
        let unvisited = self.unvisited.count();
        let cpu_time = agent.run.as_ref().map_or(Millis(0), |run| run.cpu_time);
        self.stall.take_if(|stall| stall.unvisited != unvisited);
        let stall = self.stall.get_or_insert(Stall {
            unvisited,
            started: now,
            cpu_time,
            idle_since: now,
        });
        // A branch may be computing, or waiting for a lock that an open step holds.
        if stall.cpu_time != cpu_time || agent.counts.running_steps > 0 {
            (stall.cpu_time, stall.idle_since) = (cpu_time, now);
        }
        let next = self
            .unvisited
            .earliest()
            .map_or(lead_time, |next| next.lead_time);
        let extra = next.max(lead_time).0.saturating_mul(2).min(LEAD_TIME_MAX.0);
        now.since(stall.idle_since).0 >= STALL_TIMEOUT_MIN.0 + extra
            || now.since(stall.started) >= STALL_TIMEOUT_MAX
    }
}

/// The name of the step that the call begins, unless it is skippable, a marker or cleanup.
fn effect_name(call: &ProgramCall) -> Option<&str> {
    let ProgramCall::Begin(begin) = call else {
        return None;
    };
    let options = &begin.replay;
    (options.rule != ReplayRule::Skippable && options.patch.is_none() && !begin.cleanup)
        .then_some(&*begin.name)
}

/// Whether the call is not new, cannot take effect, or is free to leave the recorded path.
fn is_exempt(table: &AgentTable, agent: &AgentRecord, call: &ProgramCall) -> bool {
    let is_cancelled = agent.is_ending() || agent.has_cancelled_turn();
    if is_cancelled || agent.run.as_ref().is_none_or(|run| run.stopping) {
        return true;
    }
    let ProgramCall::Begin(begin) = call else {
        return false;
    };
    table.step(agent.id, &begin.name).is_some()
        || (!begin.cleanup && table.is_below_withdrawn(agent.id, &begin.name))
        || enclosing_steps(table, agent, &begin.name).any(|step| step.state == StepState::Running)
}

/// Whether `later` may depend on the named step's outcome, which a cancellation would withdraw.
fn was_read_before(table: &AgentTable, name: &str, later: &StepRecord) -> bool {
    table.step(later.agent, name).is_some_and(|step| {
        step.has_outcome()
            && !step.is_withdrawn()
            && !step.undelivered
            && step.replay.rule != ReplayRule::Skippable
            && step.finished.is_some_and(|at| at <= later.started)
    })
}

fn summary(call: &ProgramCall) -> StepSummary {
    let (kind, name, preview) = match call {
        ProgramCall::Begin(begin) => (
            begin.action.kind().as_str(),
            &*begin.name,
            begin.preview.clone(),
        ),
        ProgramCall::Stash(stash) => ("stash", &*stash.fiber, None),
        ProgramCall::CancelSteps(cancel) => (
            "cancel_steps",
            cancel.steps.first().map_or("", |name| &**name),
            None,
        ),
        _ => ("complete", "", None),
    };
    StepSummary {
        kind: kind.into(),
        name: crate::name::truncate(name),
        preview,
    }
}
