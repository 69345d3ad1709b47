//! Loading, restoring, clock steps and namespace removal for volumes.

use prism_types::{Name, Reason, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, State, VolumeChange};

pub(crate) struct Volumes;

impl Volumes {
    pub const PREFIXES: &[Prefix] = &[Prefix::backed_up("volumes/")];
}

impl Area for Volumes {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            VolumeChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        if state.stores_volumes() {
            out.extend(state.volume_changes());
        }
    }

    fn restore_conflicts(&self, _: &State, _: &mut RestoreConflicts) {}

    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        for volume in target.volumes.all() {
            builder.discard(super::key::volume(&volume.key, volume.node));
        }
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        // A later namespace with the same name would get their files.
        let persistent = d.state.volumes_in(name).find(|it| it.owner().is_none());
        match persistent.map(crate::VolumeRecord::name) {
            Some(volume) => Err(Rejection::new(
                Reason::Conflict,
                format!(
                    "namespace {name} still has the volume {volume}; remove it first: prismctl volume rm {volume} --namespace {name}"
                ),
            )),
            None => Ok(()),
        }
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        for volume in state.volumes.within(name).filter(|it| !it.is_present()) {
            super::decide::delete_record(d, volume);
        }
        Ok(())
    }
}
