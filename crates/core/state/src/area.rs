//! The traits that every area of the state implements, and the order in which areas are called.

use std::any::Any;

use prism_types::{Name, Rejection};

use crate::access::area::Access;
use crate::access::audit::AuditSubject;
use crate::agents::area::Agents;
use crate::allowances::area::Allowances;
use crate::apps::area::Apps;
use crate::backups::area::Backups;
use crate::builds::area::Builds;
use crate::cluster::area::Cluster;
use crate::cold::area::ColdRecords;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::federation::area::Federation;
use crate::images::area::BuiltImages;
use crate::instances::area::Instances;
use crate::jobs::area::Jobs;
use crate::ledger::area::UsageLedger;
use crate::load::StoredRecord;
use crate::models::area::Models;
use crate::pipelines::area::Pipelines;
use crate::pools::area::Pools;
use crate::prefix::Prefix;
use crate::schedules::area::Schedules;
use crate::stacks::area::Stacks;
use crate::templates::area::Templates;
use crate::volumes::area::Volumes;
use crate::workloads::area::Workloads;
use crate::{Change, CorruptRecord, DataFormat, KeyValue, Reply, State};

/// Every area, with its store keys.
pub(crate) const AREAS: &[(&dyn Area, &[Prefix])] = &[
    (&Jobs, Jobs::PREFIXES),
    (&Instances, Instances::PREFIXES),
    (&Workloads, Workloads::PREFIXES),
    (&Stacks, Stacks::PREFIXES),
    (&Apps, Apps::PREFIXES),
    (&BuiltImages, BuiltImages::PREFIXES),
    (&Templates, Templates::PREFIXES),
    (&Builds, Builds::PREFIXES),
    (&Schedules, Schedules::PREFIXES),
    (&Pipelines, Pipelines::PREFIXES),
    (&Agents, Agents::PREFIXES),
    (&Pools, Pools::PREFIXES),
    (&Federation, Federation::PREFIXES),
    (&Volumes, Volumes::PREFIXES),
    (&Backups, Backups::PREFIXES),
    (&UsageLedger, UsageLedger::PREFIXES),
    (&Allowances, Allowances::PREFIXES),
    (&Models, Models::PREFIXES),
    (&Access, Access::PREFIXES),
    (&Cluster, Cluster::PREFIXES),
    (&ColdRecords, ColdRecords::PREFIXES),
];

/// Jobs and instances refer to nodes, and instances also to revisions and agents.
pub(crate) const LOAD_ORDER: &[&dyn Area] = &[&Cluster, &Access, &Workloads, &Jobs, &Agents];
/// Agents' runs end before the target's nodes are added, and webhooks resume after the events of both.
pub(crate) const RESTORE_ORDER: &[&dyn Area] = &[&Pools, &Agents, &Cluster];
/// The order of the changes in a clock step.
pub(crate) const CLOCK_ORDER: &[&dyn Area] = &[&Jobs, &Instances, &Cluster, &Pools, &Agents];
/// A rejection names an owner, such as a stack, before anything that it owns.
pub(crate) const NAMESPACE_CHECK_ORDER: &[&dyn Area] = &[
    &Stacks, &Workloads, &Schedules, &Pipelines, &Pools, &Agents, &Jobs, &Access,
];
/// Agents go before jobs, because their steps may still refer to jobs.
pub(crate) const NAMESPACE_REMOVAL_ORDER: &[&dyn Area] = &[
    &Agents, &Jobs, &Instances, &Volumes, &Templates, &Access, &Cluster,
];

/// Operations that concern every area. There are no defaults, so that a new area cannot miss one.
pub(crate) trait Area: Any {
    /// Adds the records under the area's prefixes, which may come in any order.
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord>;

    /// Appends the changes that would store the area's records.
    fn dump(&self, state: &State, out: &mut Vec<Change>);

    /// Lists the records that prevent a restore into `state`.
    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts);

    /// Adapts the backup's records to the `target` cluster. The backup's nodes are already removed.
    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection>;

    /// Moves stored deadlines, so that they keep their remaining time.
    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep);

    /// Rejects the removal of a namespace that the area still needs.
    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection>;

    /// Removes the area's records in a namespace. Fails if they are too many for one decision.
    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection>;
}

/// An area's variant of [`crate::Command`].
pub(crate) trait AreaCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection>;

    /// `state` is the state before the command.
    fn audit_subject(&self, state: &State) -> AuditSubject;

    /// Names a subject that [`Self::audit_subject`] cannot: one that the decision in `d` creates, or
    /// one that has no [`crate::Subject`].
    fn refine_audit(&self, _d: &ChangeBuilder<'_>, _event: &mut crate::EventRecord) {}
}

/// An area's variant of [`Change`].
pub(crate) trait AreaChange {
    /// Updates records and indexes. Keep its helpers out of line: inlined with their B-tree code,
    /// they make one very large function, which is slow to optimise.
    fn apply(&self, state: &mut State);

    fn encode(&self, format: DataFormat) -> Vec<KeyValue>;

    /// The key of a record that often changes several times in a batch, and is encoded only once.
    fn supersedable_key(&self) -> Option<String>;
}

/// The index of an area in [`AREAS`].
pub(crate) fn position(area: &dyn Area) -> usize {
    let id = |area: &dyn Any| area.type_id();
    let found = AREAS.iter().position(|(other, _)| id(*other) == id(area));
    found.expect("every area is listed")
}

/// Every area: those in `first`, then the others.
pub(crate) fn areas(first: &'static [&dyn Area]) -> impl Iterator<Item = &'static dyn Area> {
    let all = AREAS.iter().map(|(area, _)| *area);
    let others = all.filter(move |area| first.iter().all(|it| position(*it) != position(*area)));
    first.iter().copied().chain(others)
}

/// Defines an enum with one variant per area, with conversions from the variants' types.
macro_rules! area_enum {
    ($(#[$meta:meta])* pub enum $name:ident: $trait:ident {
        $($(#[$doc:meta])* $area:ident($inner:ty),)*
    }) => {
        $(#[$meta])*
        pub enum $name {
            $($(#[$doc])* $area($inner),)*
        }

        impl $name {
            pub(crate) fn of_area(&self) -> &dyn $trait {
                match self {
                    $(Self::$area(inner) => inner,)*
                }
            }
        }

        $(impl From<$inner> for $name {
            fn from(inner: $inner) -> Self {
                Self::$area(inner)
            }
        })*
    };
}
pub(crate) use area_enum;
