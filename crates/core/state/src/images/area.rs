//! Loading, restoring and namespace removal for built images.

use prism_types::{Name, Rejection};

use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, ImageChange, ImageRecord, State};

pub(crate) struct BuiltImages;

impl BuiltImages {
    pub const PREFIXES: &[Prefix] = &[Prefix::staged("images/")];
}

impl Area for BuiltImages {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            ImageChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .built_images()
                .map(|it| Change::Image(ImageChange::Put(Box::new(it.clone())))),
        );
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.built_images().next().map(ImageRecord::shown_name);
        conflicts.add("image", state.images.len(), first);
    }

    /// The leader corrects the holders from the nodes' inventories.
    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    /// A step only changes when images without names or users are collected.
    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, _: &ChangeBuilder<'_>, _: &Name) -> Result<(), Rejection> {
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        for record in state.images_in(name) {
            d.push(ImageChange::Removed(
                name.clone(),
                record.image.digest.clone(),
            ));
        }
        Ok(())
    }
}
