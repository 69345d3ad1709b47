//! Loading, restoring, clock steps and namespace removal for workloads.

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::codec::{corrupt, decode_named};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::{StoredRecord, parse_id};
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, State, WorkloadRecordChange};

pub(crate) struct Workloads;

impl Workloads {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::staged("workloads/"),
        Prefix::staged("revisions/"),
        Prefix::staged("kept-mounts/"),
    ];
}

impl Area for Workloads {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "workloads" => WorkloadRecordChange::Put(record.named()?),
                "kept-mounts" => WorkloadRecordChange::KeptMounts(record.named()?),
                "revisions" => decode_revision(record.key, record.rest, record.value)?,
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        if let Some(workload) = state
            .workloads()
            .find(|w| state.workload_spec(w.id).is_none())
        {
            let key = super::key::workload(workload.id);
            return Err(corrupt(key.as_bytes(), "its current revision is missing"));
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .workloads
                .values()
                .map(|it| Change::Workload(WorkloadRecordChange::Put(Box::new(it.clone())))),
        );
        out.extend(
            state
                .kept_mounts
                .values()
                .map(|it| Change::Workload(WorkloadRecordChange::KeptMounts(Box::new(it.clone())))),
        );
        for ((id, _), revision) in &state.revisions {
            out.push(Change::Workload(WorkloadRecordChange::Revision(
                *id,
                Box::new(revision.clone()),
            )));
        }
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.workloads().next().map(|it| it.name.to_string());
        conflicts.add("workload", state.workloads.len(), first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        let (state, now) = (d.state, d.now);
        for old in state.workloads() {
            let mut workload = old.clone();
            match step {
                ClockStep::By(by) => {
                    workload.scaled = workload.scaled.stepped(by);
                    let rollout = &mut workload.rollout;
                    if rollout.is_active() {
                        rollout.started = rollout.started.stepped(by);
                        rollout.progressed = rollout.progressed.stepped(by);
                    }
                }
                ClockStep::NewLeader => {
                    workload.scaled = workload.scaled.min(now);
                    workload.updated = workload.updated.min(now);
                    let rollout = &mut workload.rollout;
                    if rollout.is_active() {
                        rollout.started = rollout.started.min(now);
                        // A rollout cannot progress without a leader, so the outage must not fail it.
                        rollout.progressed = now;
                    }
                }
            }
            if workload != *old {
                super::decide::store(d, workload);
            }
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(workload) = d.state.workloads().find(|w| w.namespace == *name) {
            let message = format!(
                "namespace {name} still has the workload {}; delete the workload first",
                workload.name
            );
            return Err(Rejection::retryable(Reason::WrongState, message));
        }
        Ok(())
    }

    fn remove_namespace(&self, _: &mut ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }
}

fn decode_revision(
    key: &[u8],
    rest: &str,
    value: &[u8],
) -> Result<WorkloadRecordChange, CorruptRecord> {
    let (id, number) = rest.split_once('/').unwrap_or((rest, ""));
    let number = u64::from_str_radix(number, 16).map_err(|e| corrupt(key, e))?;
    let revision: Box<crate::RevisionRecord> = decode_named(key, value)?;
    if revision.number != number {
        return Err(corrupt(key, "its number does not match its key"));
    }
    Ok(WorkloadRecordChange::Revision(parse_id(key, id)?, revision))
}
