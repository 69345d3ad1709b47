//! Loading, restoring, clock steps and namespace removal for instances.

use prism_types::{Name, Reason, Rejection, TimeMs};

use crate::area::Area;
use crate::codec::corrupt;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, InstanceChange, InstanceRecord, SandboxPause, State};

pub(crate) struct Instances;

impl Instances {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("sandboxes/")];
}

impl Area for Instances {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let stored = super::codec::decode(record.key, record.value)?;
            state.put_instance(&super::codec::resolve(stored, state)?);
        }
        // An instance keeps its revision after its workload is removed.
        if let Some((id, revision)) = state.orphaned_revision() {
            let key = crate::workloads::key::revision(id, revision);
            return Err(corrupt(key.as_bytes(), "it belongs to no workload"));
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .instances
                .values()
                .map(|it| Change::Instance(InstanceChange::Put(it.clone()))),
        );
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.sandboxes().next().map(|it| match &it.spec.name {
            Some(name) => name.to_string(),
            None => it.id.to_string(),
        });
        conflicts.add("sandbox", state.index.instances.sandbox_count, first);
    }

    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        let (state, now) = (d.state, d.now);
        for instance in state.instances() {
            let mut latest = instance.finished.unwrap_or(instance.created);
            let mut has_timer =
                instance.due().is_some() || instance.expires.is_some() || instance.pause.is_some();
            if !instance.is_sandbox() {
                // Controllers measure their waits from these times, so none may lie in the future.
                latest = latest.max(
                    instance
                        .started
                        .max(instance.ready_since)
                        .unwrap_or_default(),
                );
                has_timer |= state
                    .workload_of(instance)
                    .is_some_and(|w| w.rollout.is_active());
                has_timer |= latest > now || instance.next_restart.is_some();
            }
            let by = step.shift(latest, now);
            let moved = |at: TimeMs| at.stepped(by);
            if has_timer && by != 0 {
                d.push(InstanceChange::Put(InstanceRecord {
                    created: moved(instance.created),
                    started: instance.started.map(moved),
                    finished: instance.finished.map(moved),
                    expires: instance.expires.map(moved),
                    pause: instance.pause.map(|pause| SandboxPause {
                        since: moved(pause.since),
                        ..pause
                    }),
                    ready_since: instance.ready_since.map(moved),
                    next_restart: instance.next_restart.map(moved),
                    ..instance.clone()
                }));
            }
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        if let Some(kept) = d
            .state
            .sandboxes()
            .find(|s| s.is_kept() && s.spec.namespace == *name)
        {
            // A later namespace with the same name would get these files.
            return Err(Rejection::new(
                Reason::WrongState,
                format!(
                    "namespace {name} still holds the files of sandbox {}; remove the sandbox first",
                    kept.id
                ),
            ));
        }
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        let instances = state.instances().filter(|i| i.spec.namespace == *name);
        instances.for_each(|i| super::decide::instance::forget(d, i));
        Ok(())
    }
}
