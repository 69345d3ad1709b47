//! Loading, restoring, clock steps and namespace removal for jobs.

use std::sync::Arc;

use prism_types::{Millis, Name, Reason, Rejection, TimeMs};

use super::decide::remove;
use crate::area::Area;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, Job, JobChange, State};

pub(crate) struct Jobs;

impl Jobs {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::staged("jobs/"),
        Prefix::staged("specs/"),
        Prefix::staged("tasks/"),
        Prefix::staged("attempts/"),
        Prefix::staged("lanes/"),
        Prefix::staged("sweeps/"),
        Prefix::staged("verifications/"),
        Prefix::staged("results/").store_only(),
        Prefix::staged("blobs/").store_only(),
    ];
}

impl Area for Jobs {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        super::load::load(state, records)
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(state.resident_jobs().flat_map(Job::changes));
        out.extend(state.first_run_changes());
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.jobs().next().map(|it| it.spec.name.to_string());
        conflicts.add(
            "job",
            usize::try_from(state.job_count()).unwrap_or(usize::MAX),
            first,
        );
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        let (state, now) = (d.state, d.now);
        move_retries(d, |at, longest| match step {
            ClockStep::By(by) => at.stepped(by),
            ClockStep::NewLeader => at.min(now.after(longest)),
        });
        for known in state.active_jobs() {
            // A budget counts from the job's start, and a job must not finish before it started.
            let latest = known.record.started.unwrap_or(known.record.created);
            let by = step.shift(latest, now);
            if by != 0
                && (known.deadline().is_some() || latest > now)
                && let Some(job) = d.job(known.id())
            {
                let record = job.record_mut();
                record.created = record.created.stepped(by);
                record.started = record.started.map(|at| at.stepped(by));
            }
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let used = d.state.usage(name);
        if used.jobs > 0 || used.sandboxes > 0 {
            return Err(Rejection::retryable(
                Reason::WrongState,
                format!(
                    "namespace {name} has {} jobs and {} sandboxes that are still active; stop them or wait for them to finish",
                    used.jobs, used.sandboxes
                ),
            ));
        }
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let remaining @ 1.. = remove_jobs(d, name) {
            let why =
                format!("namespace {name} has {remaining} more jobs than can be removed at once");
            return Err(Rejection::retryable(Reason::Overloaded, why));
        }
        Ok(())
    }
}

impl Job {
    /// The changes that recreate the job, except its first runs.
    pub(super) fn changes(&self) -> Vec<Change> {
        let job = self.id();
        let mut changes = vec![JobChange::Added(
            self.record.clone(),
            Arc::clone(&self.spec),
        )];
        let blocks = self.blocks.clone().into_iter();
        changes.extend(blocks.map(|(number, block)| JobChange::Block { job, number, block }));
        let slots = self.slots.clone().into_iter();
        changes.extend(slots.map(|(node, slots)| JobChange::Slots { job, node, slots }));
        let attempts = self.attempts.iter();
        changes.extend(attempts.map(|(task, it)| JobChange::Attempts(job, *task, it.clone())));
        if let Some(sweep) = &self.sweep {
            if sweep.record != crate::SweepRecord::default() {
                changes.push(JobChange::Sweep(job, sweep.record.clone()));
            }
            let beams = sweep.beams.iter();
            changes.extend(beams.map(|(beam, it)| JobChange::Beam(job, *beam, it.clone())));
        }
        changes.into_iter().map(Change::Job).collect()
    }
}

/// Removes as many of the namespace's jobs as fit in one decision, and returns the number remaining.
pub(crate) fn remove_jobs(d: &mut ChangeBuilder<'_>, name: &Name) -> usize {
    let state = d.state;
    let (mut remaining, mut keys) = (state.finished_job_count(name), 0);
    for job in state
        .jobs_by_finish(name, None)
        .filter_map(|(_, id)| state.job(id))
    {
        if keys >= remove::BATCH_KEYS_MAX {
            break;
        }
        keys += remove::without_tombstone(d, job);
        remaining = remaining.saturating_sub(1);
    }
    remaining
}

/// Reschedules pending retries. `to` receives the due time and the job's maximum retry delay.
fn move_retries(d: &mut ChangeBuilder<'_>, to: impl Fn(TimeMs, Millis) -> TimeMs) {
    let state = d.state;
    for (at, id, index) in &state.index.jobs.retry_timers {
        let Some(known) = state.jobs.get(id) else {
            continue;
        };
        let due = to(*at, super::backoff::max_delay(&known.spec.backoff));
        if due != *at
            && let Some(job) = d.job(*id)
            && let Some(cell) = job.cell(*index)
        {
            job.set(
                *index,
                cell.retrying(cell.reason.unwrap_or(Reason::Lost), due),
            );
        }
    }
}
