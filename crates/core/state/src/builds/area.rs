//! Loading, restoring and namespace removal for builds.

use prism_types::{Name, Reason, Rejection};

use super::change::{build_key, build_log_key};
use crate::area::{Area, AreaChange};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{BuildChange, Change, CorruptRecord, InstanceChange, Parent, State};

pub(crate) struct Builds;

impl Builds {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::local("builds/"),
        Prefix::local("build-logs/").store_only(),
    ];
}

impl Area for Builds {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            BuildChange::Put(record.named()?).apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(
            state
                .builds()
                .map(|it| Change::Build(BuildChange::Put(Box::new(it.clone())))),
        );
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let active = || state.builds().filter(|it| it.is_active());
        conflicts.add(
            "build",
            active().count(),
            active().next().map(|it| it.id.to_string()),
        );
    }

    /// A backup has no builds, so nothing would delete the instances of their steps.
    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        let steps = builder
            .state
            .instances()
            .filter(|it| matches!(it.parent, Parent::Build { .. }));
        let mut changes =
            Vec::from_iter(steps.map(|it| Change::Instance(InstanceChange::Removed(it.id))));
        changes.extend(builder.state.owner_changes(None, &changes));
        builder.apply(changes);
        for build in target.builds() {
            builder.discard(build_key(build.id));
            builder.discard(build_log_key(build.id));
        }
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let Some(build) = d
            .state
            .builds()
            .find(|it| it.is_active() && it.namespace == *name)
        else {
            return Ok(());
        };
        let message = format!(
            "namespace {name} has an active build; wait, or run: prismctl build cancel {}",
            build.id
        );
        Err(Rejection::new(Reason::WrongState, message))
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        for build in state.builds().filter(|it| it.namespace == *name) {
            d.push(BuildChange::Removed(build.id));
        }
        Ok(())
    }
}
