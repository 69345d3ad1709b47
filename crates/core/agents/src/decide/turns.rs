//! Begins, ends and archives turns, and applies the upgrades that wait for them.

use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::finish::{Outcome, bounded};
use super::journal::{fiber_prefix, with_prefix};
use super::{Draft, Result, reject};
use crate::limits::{TURN_STEPS_KEPT, TURNS_KEPT};
use crate::{
    AgentTurns, NewStash, OpenTurn, Payload, Record, RecordKey, StepRecord, Text, TurnArchive,
    TurnRecord,
};

impl Draft<'_> {
    pub fn update_turns(&mut self, id: AgentId, edit: impl FnOnce(&mut AgentTurns)) {
        self.update(id, |agent| edit(agent.turns.get_or_insert_default()));
    }

    pub fn turn_receive(&self, id: AgentId) -> Option<&Text> {
        self.agent(id).turns.as_ref()?.receive.as_ref()
    }

    /// Makes the message of this `receive` step start the next turn.
    pub fn expect_turn(&mut self, id: AgentId, receive: &Text) {
        if self.turn_receive(id) != Some(receive) {
            self.drop_turn(id);
            self.update_turns(id, |turns| {
                turns.receive = Some(receive.clone());
                turns.reads_outside = false;
            });
        }
    }

    /// Notes a new `receive` step that starts no turn, as after an upgrade to a loop.
    pub fn note_plain_receive(&mut self, id: AgentId) {
        if self.agent(id).is_between_turns() {
            self.update_turns(id, |turns| turns.reads_outside = true);
        }
    }

    /// Opens a turn if the program is about to read its message.
    pub fn note_delivery(&mut self, step: &mut StepRecord) {
        let id = step.agent;
        if step.message().is_some() && self.turn_receive(id) == Some(&step.name) {
            let turn = OpenTurn {
                started: self.now,
                usage: self.agent(id).usage,
                skipped: false,
                inherited: false,
                cancelled: None,
                cleanup: None,
            };
            self.update_turns(id, |turns| _ = turns.open.get_or_insert(turn));
            if step.turn == 0 {
                // The number that `end_turn` will record.
                let last = self.agent(id).turns.as_ref().map_or(0, |turns| turns.last);
                step.turn = self.stash_number(id, &self.turn_fiber(id)).max(last) + 1;
            }
        } else {
            self.note_task_outside_turn(step);
        }
    }

    /// The number of the open turn if the step is in that turn's fiber, and otherwise 0.
    pub fn turn_of_new_step(&self, id: AgentId, name: &str) -> u64 {
        let number = self.table.open_turn_number(self.agent(id));
        let is_inside = |_: &u64| name.starts_with(&fiber_prefix(&self.turn_fiber(id)));
        number.filter(is_inside).unwrap_or(0)
    }

    /// Closes the turn whose `receive` a stash has dropped.
    pub fn note_stash(&mut self, id: AgentId) {
        if self
            .turn_receive(id)
            .is_some_and(|name| self.step(id, name).is_none())
        {
            self.drop_turn(id);
            self.update_turns(id, |turns| turns.receive = None);
        }
    }

    /// Answers the open turn's call and records the turn. The stash then drops its steps.
    pub fn end_turn(
        &mut self,
        id: AgentId,
        stash: &NewStash,
        outcome: &Outcome<Payload>,
    ) -> Result<()> {
        let (agent, prefix) = (self.agent(id), fiber_prefix(&stash.fiber));
        let name = self.turn_receive(id).filter(|it| it.starts_with(&prefix));
        let receive = name.and_then(|name| self.step(id, name));
        let (Some(open), Some(receive)) = (agent.open_turn(), receive) else {
            let message = format!(
                "fiber {:?} has no turn in progress; begin one with a `receive` step that has `turn`",
                stash.fiber
            );
            return reject(Reason::WrongState, message);
        };
        let Some(message) = receive.message().cloned() else {
            return reject(Reason::WrongState, "the turn's message was given back");
        };
        let last = agent.turns.as_ref().map_or(0, |turns| turns.last);
        let (version, usage) = (
            agent.membership.as_ref().map(|member| member.version),
            agent.usage.minus(open.usage),
        );
        let all = with_prefix(&self.table.home(id).steps, id, &prefix);
        let mut steps = Vec::from_iter(
            all.filter_map(|step| self.step(id, &step.name))
                .filter(|step| step.sequence > receive.sequence),
        );
        steps.sort_by_key(|step| step.sequence);
        let step_count = steps.len() as u32;
        let shown = steps.split_off(steps.len().saturating_sub(TURN_STEPS_KEPT));
        if let Some(call) = message.call {
            self.reply(id, call, outcome);
        }
        let record = TurnRecord {
            message,
            // The stashes of another fiber start at 1 again.
            number: stash.number.max(last + 1),
            sequence: self.next_sequence(id),
            outcome: match open.cancelled {
                Some(_) => Err(crate::task_query::cancelled_error(&self.turn_work(id))),
                None => bounded(outcome).and(outcome.clone()),
            },
            started: open.started,
            finished: self.now,
            version,
            usage,
            step_count,
            steps: shown.into_iter().map(Arc::new).collect(),
            point: None,
        };
        // A rollout must not blame this version for an operator's skip, or for an earlier version's turn.
        let is_blameless = open.skipped || (open.inherited && record.outcome.is_err());
        self.ended_turn = (!is_blameless).then_some((id, record.outcome.is_ok()));
        self.update_turns(id, |turns| {
            (turns.receive, turns.open) = (None, None);
            (turns.last, turns.last_finished) = (record.number, record.finished);
            turns.state_bytes =
                stash.changes.iter().map(Payload::size).sum::<u64>() + stash.state.size();
        });
        self.put(Record::Turn(Arc::new(record)));
        self.trim_outside_work(id);
        Ok(())
    }

    /// Applies the upgrades of the touched agents whose turn no longer holds them back.
    pub fn apply_pending_upgrades(&mut self) {
        let due = self.agents.values().filter(|agent| !agent.defers_upgrade());
        let due = due.filter_map(|agent| Some((agent.id, agent.pending_upgrade()?.clone())));
        for (id, upgrade) in Vec::from_iter(due) {
            self.update_turns(id, |turns| turns.upgrade = None);
            if self.agent(id).can_continue() {
                self.replace_program(id, &upgrade);
            }
        }
    }

    /// Replaces turns in memory with the archive that holds them.
    pub fn archive_turns(&mut self, archive: &Arc<TurnArchive>) -> Result<()> {
        let (table, id) = (self.table, self.known(archive.agent)?);
        // An archive can replace the previous one, whose turns it then includes.
        let extended = table.turn_archives(id).find(|it| it.first == archive.first);
        let mut tasks = extended.map_or_else(Vec::new, |it| it.tasks.to_vec());
        for turn in table.turns(id).take_while(|it| it.number <= archive.last) {
            tasks.extend(crate::ArchivedTask::of(turn));
            self.remove(RecordKey::Turn(id, turn.number));
        }
        let all = table.turn_archives(id);
        for old in all.take_while(|old| old.last + TURNS_KEPT <= archive.last) {
            self.remove(RecordKey::TurnArchive(id, old.first));
        }
        self.hand_over_points(archive);
        let mut archive = archive.clone();
        Arc::make_mut(&mut archive).tasks = tasks.into();
        self.put(Record::TurnArchive(archive));
        Ok(())
    }
}
