//! Shrinks journals: stashes drop steps, and packs and archives move them out of memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Reason};

use super::{Draft, Result, check_limit, reject};
use crate::limits::{FIBERS_MAX, STEPS_MAX};
use crate::name::check_name;
use crate::table::PerAgent;
use crate::{
    AgentPhase, BlobRef, CommandReply, JournalArchive, NewStash, PackedText, Record, RecordKey,
    ReplayRule, ResultPack, StashRecord, StepResult, Text,
};

pub(super) fn with_prefix<'a, V>(
    map: &'a PerAgent<Text, V>,
    id: AgentId,
    prefix: &str,
) -> impl Iterator<Item = &'a Arc<V>> {
    map.range((id, Text::from(prefix))..)
        .take_while(move |((agent, name), _)| *agent == id && name.starts_with(prefix))
        .map(|(_, value)| value)
}

/// The start of the names in a fiber.
pub(super) fn fiber_prefix(fiber: &str) -> String {
    match fiber {
        "" => String::new(),
        _ => format!("{fiber}/"),
    }
}

impl Draft<'_> {
    /// The number of the fiber's latest stash, or 0 if it has none.
    pub fn stash_number(&self, id: AgentId, fiber: &str) -> u64 {
        self.table.stash(id, fiber).map_or(0, |stash| stash.number)
    }

    /// Saves a fiber's state, and deletes the finished steps and nested stashes that the state replaces.
    pub fn stash(&mut self, id: AgentId, new: &NewStash) -> Result {
        let (fiber, number) = (&new.fiber, new.number);
        let record = Record::Stash(Arc::new(StashRecord {
            agent: id,
            fiber: fiber.clone(),
            number,
            state: new.state.clone(),
            changes: new.changes.clone(),
            request: new.request,
        }));
        if self.get(&record.key()).as_ref() == Some(&record) {
            self.commit_directory(id, new.directory);
            return Ok(CommandReply::Stashed(number));
        }
        // The state of a parked program may reflect an error that the operator will resolve.
        if self.agent(id).phase == AgentPhase::Parked {
            return Ok(CommandReply::Held);
        }
        let current = self.stash_number(id, fiber);
        if current == 0 && !fiber.is_empty() {
            check_name("fiber", fiber)?;
            check_limit(
                self.agent(id).counts.stashes,
                FIBERS_MAX,
                "fibers with a stash",
                "stash an enclosing fiber",
            )?;
        }
        if number != current + 1 {
            return reject(
                Reason::Conflict,
                format!(
                    "the next stash of fiber {fiber:?} is number {}, not {number}",
                    current + 1
                ),
            );
        }
        let hides_steps = new.turn.is_some() && self.turn_hides_steps(id);
        if let Some(outcome) = &new.turn {
            self.end_turn(id, new, outcome)?;
            self.withdraw_fork_calls(id);
        }
        self.drop_replaced(id, new);
        self.put(record);
        self.note_stash(id);
        if self.agent(id).counts.steps < STEPS_MAX {
            self.update(id, |agent| agent.journal_extensions = 0);
        }
        self.commit_directory(id, new.directory);
        self.mark_progress(id);
        if new.turn.is_some() {
            self.close_turn(id, new, hides_steps)?;
        }
        Ok(CommandReply::Stashed(number))
    }

    fn drop_replaced(&mut self, id: AgentId, new: &NewStash) {
        let prefix = fiber_prefix(&new.fiber);
        let keep: BTreeSet<_> = new.keep.iter().collect();
        for stored in with_prefix(&self.table.home(id).steps, id, &prefix) {
            let step = &match self.get(&RecordKey::Step(id, stored.name.clone())) {
                Some(Record::Step(step)) => step,
                _ => continue,
            };
            let cancels_fiber = *step.name == *prefix && step.is_withdrawn();
            if step.is_final() && !(step.undelivered || cancels_fiber || keep.contains(&step.name))
            {
                self.note_task_outside_turn(step);
                self.remove(RecordKey::Step(id, step.name.clone()));
                let sequence = step.sequence.unwrap_or_default();
                self.update(id, |agent| agent.dropped = agent.dropped.max(sequence));
                self.keep_stopping_job(step, &prefix);
            } else {
                // The next run starts after the code that began this step.
                self.relax_step(step, ReplayRule::Skippable);
                self.forget_lost_wait(step);
            }
        }
        for stash in with_prefix(&self.table.home(id).stashes, id, &prefix) {
            self.remove(RecordKey::Stash(id, stash.fiber.clone()));
        }
    }

    /// Skips the steps that were dropped, or got another result, since the pack was planned.
    pub fn pack_results(&mut self, blob: BlobRef, pack: &ResultPack) {
        let mut offset = 0;
        for (name, text) in &pack.results {
            let size = text.len();
            if let Some(mut step) = self.step(pack.agent, name)
                && step.packable_result() == Some(text)
                && let Some(StepResult::Value(payload)) = &mut step.result
            {
                payload.pack(PackedText { blob, offset, size });
                self.put_step(step);
            }
            offset += size;
        }
    }

    pub fn archive(&mut self, blob: BlobRef, archive: &JournalArchive) -> Result<()> {
        let id = self.known(archive.agent)?;
        if self.agent(id).archives.contains(&blob) {
            return Ok(());
        }
        if self.table.next_archive(id).as_ref() != Some(archive) {
            return reject(
                Reason::Conflict,
                format!(
                    "agent {} changed while its journal was being archived",
                    self.agent(id).name
                ),
            );
        }
        for record in archive.records() {
            self.remove(record.key());
        }
        self.update(id, |agent| {
            agent.archives = agent.archives.iter().copied().chain([blob]).collect();
            agent.counts.archived_steps += archive.steps.len() as u32;
            let held = archive.steps.iter().filter_map(|step| agent.held_by(step));
            let held = held.filter(|it| it.starts_turn || it.task.is_some());
            agent.archived_mail = agent.archived_mail.iter().cloned().chain(held).collect();
        });
        Ok(())
    }

    pub fn unarchive(&mut self, blob: BlobRef, archive: &JournalArchive) -> Result<()> {
        let id = self.known(archive.agent)?;
        if self.agent(id).archives.contains(&blob) {
            for record in archive.records() {
                self.put(record);
            }
            self.update(id, |agent| {
                let others = agent.archives.iter().filter(|other| **other != blob);
                agent.archives = others.copied().collect();
                let messages = || archive.steps.iter().filter_map(|step| step.message());
                let mut mail = agent.archived_mail.to_vec();
                mail.retain(|held| messages().all(|it| it.id != held.id));
                agent.archived_mail = mail.into();
                agent.counts.archived_steps = agent
                    .counts
                    .archived_steps
                    .saturating_sub(archive.steps.len() as u32);
            });
        }
        Ok(())
    }
}
