//! Gives a new agent the content of a fork point.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use crate::decide::{Draft, Result, reject};
use crate::{
    AgentPhase, AgentRecord, FileReport, ForkOrigin, ForkPoint, Payload, Record, StashRecord,
    StepRecord, TimerRecord,
};

/// Stands for a run of the original, which no run of the fork must be taken for.
const FOREIGN_FENCE: u64 = u64::MAX;

pub(super) fn check_obstacle(original: &AgentRecord, point: &ForkPoint, when: &str) -> Result<()> {
    let Some(obstacle) = &point.obstacle else {
        return Ok(());
    };
    let message = format!(
        "agent {} cannot be forked {when}, because {obstacle}",
        original.name
    );
    reject(Reason::WrongState, message)
}

impl Draft<'_> {
    /// The fork must be new in this draft. It waits for its first message.
    pub(super) fn copy_point(
        &mut self,
        id: AgentId,
        original: &AgentRecord,
        point: &ForkPoint,
        keeps_triggers: bool,
    ) {
        let origin = ForkOrigin {
            agent: original.id,
            name: original.name.clone(),
            turn: point.turn,
            family: original.family(),
            first_name: (original.fork.is_some()).then(|| original.first_name().clone()),
            last_message: 0,
            keeps_triggers,
        };
        self.update(id, |fork| {
            fork.fork = Some(Box::new(origin));
            fork.phase = AgentPhase::Waiting;
            fork.epochs = original.epochs;
            fork.epochs.current += u32::from(fork.program != original.program);
            fork.queries.clone_from(&original.queries);
            fork.runners.clone_from(&original.runners);
            fork.directory = point.directory;
            // New steps and messages must sort after the copied steps.
            (fork.sequence, fork.dropped) = (original.sequence, original.dropped);
        });
        self.update_files(id, |files| files.bytes = point.directory_bytes);
        let state = point.stashes.last().into_iter();
        let state_bytes = state.flat_map(|it| it.payloads()).map(Payload::size).sum();
        self.update_turns(id, |turns| {
            (turns.last, turns.last_finished) = (point.turn, point.finished);
            turns.state_bytes = state_bytes;
        });
        for stash in &point.stashes {
            self.put(Record::Stash(Arc::new(StashRecord {
                agent: id,
                ..StashRecord::clone(stash)
            })));
        }
        // The copies keep their effect keys, because they record effects that have happened.
        for step in &point.steps {
            let mut step = StepRecord::clone(step);
            (step.agent, step.awaited, step.unsettled) = (id, 0, false);
            if let Some(receiver) = &mut step.receiver
                && receiver.set_aside.is_some_and(|fence| fence != 0)
            {
                receiver.set_aside = Some(FOREIGN_FENCE);
            }
            self.put_step(step);
        }
    }

    pub(super) fn copy_triggers(&mut self, id: AgentId, point: &ForkPoint) -> Result<()> {
        for (name, every) in &point.timers {
            self.put(Record::Timer(Arc::new(TimerRecord {
                agent: id,
                name: name.clone(),
                every: *every,
                due: self.now.after(*every),
                message: 0,
            })));
        }
        (point.topics.iter()).try_for_each(|topic| self.subscribe(id, topic))
    }

    /// A replay returns the recorded `timer` and `subscribe` steps, so the program cannot notice the loss.
    pub(super) fn warn_of_triggers(&mut self, id: AgentId, point: &ForkPoint) {
        let timers = (point.timers.iter()).map(|(name, _)| format!("timer {name:?}"));
        let topics = point.topics.iter().map(|name| format!("topic {name:?}"));
        let all = Vec::from_iter(timers.chain(topics));
        if !all.is_empty() {
            let warning = format!(
                "this fork gets no messages from its original's {}",
                all.join(", ")
            );
            self.report_files(id, &FileReport::Warnings(vec![warning.into()]));
        }
    }
}
