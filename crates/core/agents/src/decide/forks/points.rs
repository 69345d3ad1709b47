//! Leaves a fork point in the commit that ends a turn.

use std::ops::Bound;
use std::sync::Arc;

use prism_types::AgentId;

use crate::decide::journal::fiber_prefix;
use crate::decide::{Draft, Result};
use crate::limits::FORK_JOURNAL_BYTES_MAX;
use crate::query::of_agent;
use crate::{
    ForkObstacle, ForkPoint, NewStash, Record, RecordKey, StepRecord, Text, TurnArchive, TurnRecord,
};

/// Whether a copy of the step would continue the original's work, or deliver its mail again.
fn is_pending(step: &StepRecord) -> bool {
    let is_idle = step.is_set_aside() && step.blocked.is_none();
    let has_mail = step.message().is_some() && (step.undelivered || step.receiver.is_some());
    (step.is_open() && !is_idle) || has_mail
}

impl Draft<'_> {
    /// Whether the open turn has unfinished steps, or may have lost some to an inner fiber's stash.
    pub fn turn_hides_steps(&self, id: AgentId) -> bool {
        let Some(receive) = self.turn_receive(id).and_then(|name| self.step(id, name)) else {
            return false;
        };
        let is_unfinished = |step: &StepRecord| step.turn == receive.turn && !step.is_set_aside();
        Some(self.agent(id).dropped) > receive.sequence
            || self.open_steps(id).iter().any(is_unfinished)
    }

    /// Completes the record of the turn that this stash has just ended.
    pub fn close_turn(&mut self, id: AgentId, stash: &NewStash, hides_steps: bool) -> Result<()> {
        let number = self.agent(id).turns.as_ref().map_or(0, |turns| turns.last);
        let Some(Record::Turn(turn)) = self.get(&RecordKey::Turn(id, number)) else {
            return Ok(());
        };
        self.end_turn_forks(id, stash, &turn)?;
        // An operator cannot fork a sub-agent, so its points would only keep old files.
        if self.agent(id).parent.is_some() {
            return Ok(());
        }
        let point = ForkPoint {
            hides_steps,
            ..self.capture_point(id, &stash.fiber, None)
        };
        self.note_unmeasured(id, &point);
        self.put(Record::Turn(Arc::new(TurnRecord {
            point: Some(Arc::new(point)),
            ..Arc::unwrap_or_clone(turn)
        })));
        Ok(())
    }

    /// The agent after its last finished turn in `fiber`, without the steps of `open_turn`.
    pub(super) fn capture_point(
        &mut self,
        id: AgentId,
        fiber: &Text,
        open_turn: Option<u64>,
    ) -> ForkPoint {
        let child = self.active_child(id);
        let (agent, home) = (self.agent(id), self.table.home(id));
        let turns = agent.turns.as_deref();
        let empty = ForkPoint {
            turn: turns.map_or(0, |it| it.last),
            finished: turns.map_or(self.now, |it| it.last_finished),
            program: agent.program,
            ..ForkPoint::default()
        };
        let journal = child.map_or_else(|| self.capture_journal(id, fiber, open_turn), Err);
        match journal {
            Ok(journal) => ForkPoint {
                stashes: journal.stashes,
                steps: journal.steps,
                timers: Vec::from_iter(
                    of_agent(&home.timers, id).map(|it| (it.name.clone(), it.every)),
                ),
                topics: Vec::from_iter(
                    of_agent(&home.subscriptions, id).map(|it| it.topic.clone()),
                ),
                directory: agent.directory,
                directory_bytes: agent.directory_bytes(),
                ..empty
            },
            Err(obstacle) => ForkPoint {
                obstacle: Some(obstacle),
                ..empty
            },
        }
    }

    /// Returns a point that has only stashes and steps.
    fn capture_journal(
        &self,
        id: AgentId,
        fiber: &Text,
        open_turn: Option<u64>,
    ) -> std::result::Result<ForkPoint, ForkObstacle> {
        let (mut point, mut bytes) = (ForkPoint::default(), 0);
        let prefix = fiber_prefix(fiber);
        let steps = (self.table.steps(id))
            .filter(|step| Some(step.turn) != open_turn)
            .map(|step| RecordKey::Step(id, step.name.clone()));
        let stashes = (self.table.stashes(id))
            .filter(|stash| stash.fiber != *fiber && !stash.fiber.starts_with(&prefix))
            .map(|stash| RecordKey::Stash(id, stash.fiber.clone()));
        for record in steps.chain(stashes).filter_map(|key| self.get(&key)) {
            bytes += record.weight();
            match record {
                Record::Step(step) if is_pending(&step) => {
                    return Err(ForkObstacle::OpenStep(step.name.clone()));
                }
                _ if bytes > FORK_JOURNAL_BYTES_MAX => return Err(ForkObstacle::LargeJournal),
                Record::Step(step) => point.steps.push(step),
                Record::Stash(stash) => point.stashes.push(stash),
                _ => {}
            }
        }
        if let Some(Record::Stash(own)) = self.get(&RecordKey::Stash(id, fiber.clone())) {
            point.stashes.push(own);
        }
        Ok(point)
    }

    /// Finds the oldest unfinished sub-agent that is no fork, and remembers the ones before it.
    fn active_child(&mut self, id: AgentId) -> Option<ForkObstacle> {
        let (table, agent) = (self.table, self.agent(id));
        if agent.counts.children == 0 {
            return None;
        }
        let mut settled = agent.fork_ledger().and_then(|it| it.settled_child);
        let start = settled.map_or(Bound::Unbounded, Bound::Excluded);
        let mut found = None;
        for child in table.child_ids(id, (start, Bound::Unbounded)) {
            let child = self.agent(child);
            if child.fork.is_none() && !child.is_finished() {
                found = Some(ForkObstacle::ActiveChild(child.name.clone()));
                break;
            }
            settled = Some(child.id);
        }
        self.update_ledger(id, |ledger| ledger.settled_child = settled);
        found
    }

    /// Makes the next turn check a sub-agent that is new, or that has become active again.
    pub fn unsettle_child(&mut self, child: AgentId) {
        if let Some(parent) = self.agent(child).parent
            && let Some(ledger) = self.agent(parent).fork_ledger()
            && ledger.settled_child >= Some(child)
        {
            self.update_ledger(parent, |ledger| ledger.settled_child = None);
        }
    }

    /// Counts the previous point's directory if the agent has left it behind.
    fn note_unmeasured(&mut self, id: AgentId, point: &ForkPoint) {
        let bytes = match self.table.recent_fork_points(id).last() {
            Some(last) if last.directory.is_none() || last.directory == point.directory => 0,
            Some(last) => last.directory_bytes.max(1),
            // The previous point is archived, so its directory is not known here.
            None if self.table.archived_fork_points(id).is_some() => {
                u64::from(self.agent(id).directory.is_some())
            }
            None => 0,
        };
        self.update_ledger(id, |ledger| ledger.unmeasured_bytes += bytes);
    }

    /// Gives the agent's archived points to a new archive, which has measured them.
    pub fn hand_over_points(&mut self, archive: &TurnArchive) {
        let (table, id) = (self.table, archive.agent);
        for old in table.turn_archives(id).filter(|it| it.points.is_some()) {
            if self.get(&RecordKey::TurnArchive(id, old.first)).is_some() {
                self.put(Record::TurnArchive(Arc::new(TurnArchive {
                    points: None,
                    ..TurnArchive::clone(old)
                })));
            }
        }
        let has_later = u64::from(table.turns(id).any(|it| it.number > archive.last));
        self.update_ledger(id, |ledger| {
            ledger.unmeasured_bytes = ledger.unmeasured_bytes.min(has_later);
        });
        let first = archive.points.map_or(archive.last + 1, |it| it.first);
        self.forget_programs_before(id, first);
    }
}
