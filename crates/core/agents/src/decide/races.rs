//! Decides the result of a wait for several steps. The step that finishes first *wins*. A `receive` that
//! loses is *set aside*: it returns its message and takes no other until it is awaited or polled.
//!
//! A receive remembers the latest winner that it lost to, and always ranks after it. A replayed wait
//! therefore has the same winner and changes nothing.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::program::check_step_count;
use super::{Draft, Result, reject};
use crate::{
    BeginStep, CommandReply, MessageRecord, Rank, Receiver, RecordKey, StepAction, StepRecord,
    StepResult, StepState, StepWait, Text,
};

impl Draft<'_> {
    /// Returns the step that finished first. If there is none, all receives take messages again.
    pub fn race(&mut self, mut steps: Vec<StepRecord>) -> Option<StepRecord> {
        steps.sort_by_key(|step| step.receiver.as_ref().map(|receiver| receiver.order));
        let finished = steps
            .iter()
            .filter(|step| step.has_outcome())
            .min_by_key(|step| step.rank());
        let winner = self
            .winner_from_mailbox(&steps, finished)
            .or_else(|| finished.cloned());
        steps.retain(|step| step.receiver.is_some());
        let Some(winner) = winner else {
            for mut step in steps {
                self.revive(&mut step);
                self.put_step(step);
            }
            return None;
        };
        let losers = steps.into_iter().filter(|step| step.name != winner.name);
        let unread = losers
            .filter_map(|step| self.set_aside(step, winner.rank()))
            .collect();
        self.return_messages(unread);
        Some(winner)
    }

    /// A receive that was set aside wins if its message arrived before the other steps finished.
    fn winner_from_mailbox(
        &mut self,
        steps: &[StepRecord],
        finished: Option<&StepRecord>,
    ) -> Option<StepRecord> {
        let unread = steps.iter().filter(|step| step.receiver.is_some());
        let held = unread.filter_map(|step| Some(step.message()?.id)).min();
        let arrival = |step: &StepRecord| {
            let id = self.missed_message(step)?.id;
            let event = id.max(step.receiver.as_ref()?.lost_to.0);
            let is_first = finished.is_none_or(|other| event < other.rank().0)
                && held.is_none_or(|held| id < held);
            is_first.then_some((event, id))
        };
        let candidates = steps.iter().filter_map(|step| Some((arrival(step)?, step)));
        let mut winner = candidates.min_by_key(|(arrival, _)| *arrival)?.1.clone();
        self.revive(&mut winner);
        Some(winner)
    }

    /// The message that a receive would have, had it not been set aside.
    pub fn missed_message(&self, step: &StepRecord) -> Option<Arc<MessageRecord>> {
        let receiver = step
            .receiver
            .as_ref()
            .filter(|_| step.is_set_aside() && step.blocked.is_none())?;
        self.oldest_message(step.agent, receiver.subject.as_ref())
    }

    /// Stops a `receive` that lost to `winner` from taking messages. Returns the message that it held.
    pub fn set_aside(&mut self, mut step: StepRecord, winner: Rank) -> Option<Arc<MessageRecord>> {
        let mut receiver = step
            .receiver
            .take_if(|receiver| receiver.lost_to < winner)?;
        let message = step.message().cloned();
        if message.is_some() {
            step.enter(StepState::Waiting);
            step.due = receiver.due;
            step.wait = Some(Box::new(StepWait::Message {
                subject: receiver.subject.clone(),
                order: receiver.order,
            }));
        }
        receiver.lost_to = winner;
        receiver.set_aside = Some(self.agent(step.agent).fence);
        step.receiver = Some(receiver);
        self.put_step(step);
        message
    }

    /// Sets a `receive` aside until the program's next request for it. Returns the message that it held.
    pub fn set_aside_until_requested(&mut self, step: &StepRecord) -> Option<Arc<MessageRecord>> {
        let (event, sequence) = step.receiver.as_ref()?.lost_to;
        let message = self.set_aside(step.clone(), (event, sequence + 1));
        self.forget_lost_wait(step);
        message
    }

    /// Lets a receive that was set aside take a message. The caller stores the step.
    pub fn revive(&mut self, step: &mut StepRecord) {
        let can_revive = step.is_set_aside() && step.blocked.is_none();
        let message = self.missed_message(step);
        let Some(receiver) = step.receiver.as_mut().filter(|_| can_revive) else {
            return;
        };
        let lost_to = receiver.lost_to;
        receiver.set_aside = None;
        step.due = receiver.due;
        if let Some(message) = message {
            let event = message.id.max(lost_to.0);
            self.remove(RecordKey::Message(step.agent, message.id));
            self.conclude(step, Ok(StepResult::Message(message)));
            step.rank = step.sequence.map(|sequence| Box::new((event, sequence)));
        }
    }

    /// Notes that no replayed wait will precede a poll of this receive.
    pub fn forget_lost_wait(&mut self, step: &StepRecord) {
        if let Some(mut step) = self.step(step.agent, &step.name)
            && step.is_set_aside()
            && let Some(receiver) = &mut step.receiver
        {
            receiver.set_aside = Some(0);
            self.put_step(step);
        }
    }

    /// Makes a new receive, or one from an older data format, able to lose a wait.
    pub fn track_receiver(&self, step: &mut StepRecord, begin: &BeginStep) {
        let StepAction::Receive { subject, timeout } = &begin.action else {
            return;
        };
        if step.receiver.is_some() || !begin.options.may_set_aside {
            return;
        }
        let timeout = timeout.iter().chain(&begin.options.policy.timeout).min();
        let (order, due) = match step.wait.as_deref() {
            Some(StepWait::Message { order, .. }) => (*order, step.due),
            _ => (
                step.rank().1,
                timeout.map(|timeout| self.now.after(*timeout)),
            ),
        };
        step.receiver = Some(Box::new(Receiver {
            subject: subject.clone(),
            order,
            due,
            ..Receiver::default()
        }));
    }

    /// Answers a request for a step. Starting a receive neither awaits nor reads it.
    pub fn answer_begin(&mut self, mut step: StepRecord, begin: &BeginStep) -> CommandReply {
        let options = begin.options;
        // Any request polls for a message, except one that replays the start before the lost wait.
        let set_aside = step
            .receiver
            .as_ref()
            .and_then(|receiver| receiver.set_aside);
        let polls = !options.peek
            && set_aside.is_some_and(|fence| {
                options.polls || fence == 0 || fence == self.agent(step.agent).fence
            });
        if polls || !options.detached {
            self.revive(&mut step);
        }
        if !options.peek && !options.detached {
            return self.deliver(step);
        }
        step.undelivered &= options.peek;
        CommandReply::Step(self.put_step(step))
    }

    pub fn peek(&self, id: AgentId, names: &[Text]) -> Result {
        check_step_count(names)?;
        let steps = Vec::from_iter(names.iter().filter_map(|name| self.table.step(id, name)));
        if steps.is_empty() {
            return reject(Reason::NotFound, "none of these steps has begun");
        }
        let finished = steps.iter().filter(|step| step.has_outcome());
        if let Some(&step) = finished.min_by_key(|step| step.sequence) {
            return Ok(CommandReply::Step(step.clone()));
        }
        let ending = self.agent(id).is_ending() || self.agent(id).has_cancelled_turn();
        let cancelled = steps.into_iter().find(|step| ending && step.is_final());
        Ok(cancelled
            .cloned()
            .map_or(CommandReply::Held, CommandReply::Step))
    }
}
