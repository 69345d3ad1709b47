//! Propagates an agent's pause, cancellation, completion or deletion to its children and other dependent records.
//!
//! A tree of agents can be too large for one commit. Each agent's persisted `cascade` flag stays
//! set until its dependents are updated, so later ticks continue the work, even after a leader
//! change.

use prism_types::{AgentId, Id, Reason};

use super::Draft;
use crate::limits::BATCH_CHANGES;
use crate::query::{LAST_ID, of_agent};
use crate::table::WaitKey;
use crate::{AgentPhase, AgentReason, AgentRecord, RecordKey, StepError, StepKind, StepState};

impl Draft<'_> {
    pub fn run_cascades(&mut self) {
        while !self.is_full()
            && let Some(id) = self.cascades.pop_first()
        {
            self.cascade(id);
        }
    }

    pub fn cascade(&mut self, id: AgentId) {
        if !self.agent(id).cascade || self.deleted.contains(&id) {
            return;
        }
        let has_updated_children = self.update_children(id);
        if self.agent(id).is_ending() {
            self.cancel_waits(id);
        }
        if has_updated_children
            && (!self.agent(id).is_finished() || (self.release_waiters(id) && self.purge(id)))
        {
            self.update(id, |agent| agent.cascade = false);
        }
    }

    /// Returns false if the batch filled up first. A child that is up to date must not enter the draft,
    /// or the next batch would stop at the same place.
    fn update_children(&mut self, id: AgentId) -> bool {
        let parent = self.agent(id);
        let (paused, ending, deleting) = (
            parent.pauses_dependents(),
            !parent.can_continue(),
            parent.deleting,
        );
        for child in self.table.children(id).map(|child| child.id) {
            if self.has_warmed_batch() {
                return false;
            }
            let is_abandoned = |it: &AgentRecord| it.phase == AgentPhase::Failed && it.abandoned;
            if ending && !is_abandoned(self.agent(child)) {
                self.cancel(child, AgentReason::ParentFinished);
            }
            if deleting && !self.agent(child).deleting {
                self.delete(child);
            }
            if self.agent(child).parent_paused != paused {
                self.update(child, |child| child.parent_paused = paused);
            }
        }
        true
    }

    /// Cancels the waiting steps of an agent that is ending. A step that runs a job stays open
    /// until the job has stopped. A failed agent keeps its waiting steps in case it is resumed,
    /// except approvals, which users should not be asked for in the meantime.
    fn cancel_waits(&mut self, id: AgentId) {
        let (phase, abandoned) = (self.agent(id).phase, self.agent(id).abandoned);
        for step in self.open_steps(id) {
            let cancel = match phase {
                AgentPhase::Cancelling => !step.cleanup,
                AgentPhase::Failed => abandoned || step.kind == StepKind::Approval,
                _ => true,
            };
            if cancel
                && matches!(step.state, StepState::Waiting | StepState::Retrying)
                && step.job().is_none()
            {
                self.cancel_step(step);
            }
        }
        if matches!(phase, AgentPhase::Completed | AgentPhase::Cancelled) || abandoned {
            for timer in of_agent(&self.table.home(id).timers, id) {
                self.remove(RecordKey::Timer(id, timer.name.clone()));
            }
            for subscription in of_agent(&self.table.home(id).subscriptions, id) {
                self.remove(RecordKey::Subscription(id, subscription.topic.clone()));
            }
        }
    }

    /// Resolves the pending joins and calls that wait for a finished agent. Returns false if the
    /// batch filled up first.
    fn release_waiters(&mut self, id: AgentId) -> bool {
        let (table, agent) = (self.table, self.agent(id));
        // Other agents have callers who may not read their status.
        let is_turn_fork = agent.fork.is_some() && agent.parent.is_some();
        let cause = agent.cause().filter(|_| is_turn_fork);
        let cause = cause.map(|it| format!(": {}", it.message));
        let message = format!(
            "agent {} is {} and did not reply{}",
            agent.name,
            agent.state(),
            cause.unwrap_or_default()
        );
        let no_reply_error = Err(StepError::new(Reason::WrongState, &message));
        for step in table.waiting_for(WaitKey::Join(id)) {
            if self.is_full() {
                return false;
            }
            if let Some(step) = self.still_waiting(step) {
                self.end_wait(step, self.join_outcome(id));
            }
        }
        let agent_calls =
            table.waiting_between(WaitKey::Call(id, Id(0)), WaitKey::Call(id, LAST_ID));
        let client_calls = table
            .home(id)
            .open_requests
            .range((id, Id(0))..=(id, LAST_ID));
        for call in agent_calls
            .map(|step| step.effect_key)
            .chain(client_calls.map(|(_, call)| *call))
        {
            if self.is_full() {
                return false;
            }
            self.reply(id, call, &no_reply_error);
        }
        true
    }

    /// Deletes one batch of a deleted agent's records, and finally the agent itself. Returns false
    /// if another batch is needed. Does nothing while a run, child or job remains; the last of
    /// these to end schedules a new cascade.
    fn purge(&mut self, id: AgentId) -> bool {
        let (table, agent) = (self.table, self.agent(id));
        if !agent.deleting
            || agent.run.is_some()
            || agent.counts.children > 0
            || self.open_steps(id).iter().any(|step| step.job().is_some())
        {
            return true;
        }
        let parent = agent.parent;
        let mut stored = table
            .steps(id)
            .map(|step| RecordKey::Step(id, step.name.clone()))
            .chain(
                table
                    .stashes(id)
                    .map(|stash| RecordKey::Stash(id, stash.fiber.clone())),
            )
            .chain(
                table
                    .messages(id)
                    .map(|message| RecordKey::Message(id, message.id)),
            )
            .chain((table.outside_work(id)).map(|it| RecordKey::OutsideWork(id, it.key.clone())))
            .chain(table.turns(id).map(|turn| RecordKey::Turn(id, turn.number)))
            .chain(
                table
                    .turn_archives(id)
                    .map(|archive| RecordKey::TurnArchive(id, archive.first)),
            )
            .chain(
                of_agent(&table.home(id).requests, id)
                    .map(|request| RecordKey::Request(id, request.id)),
            );
        let written: Vec<_> = self
            .writes
            .keys()
            .filter(|key| key.agent() == Some(id))
            .cloned()
            .collect();
        for key in stored.by_ref().take(BATCH_CHANGES).chain(written) {
            self.remove(key);
        }
        if stored.next().is_some() {
            return false;
        }
        self.delete_member(id);
        if let Some(parent) = parent {
            self.update(parent, |parent| {
                parent.counts.children = parent.counts.children.saturating_sub(1)
            });
        }
        true
    }
}
