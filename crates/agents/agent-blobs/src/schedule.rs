//! Decides which namespaces get a pass in a round of collection. A pass visits every object of its
//! namespace, so it waits until enough changes or rounds have added up to justify that work.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::Name;

use crate::{RootSummary, ServerSet};

/// The objects that a pass may visit for each change.
const OBJECTS_PER_CHANGE: u64 = 10;
/// The objects that a pass may visit for each round, if anything has changed.
const OBJECTS_PER_ROUND: u64 = 10_000;
/// The same for an unchanged namespace, whose passes only find deleted copies.
const OBJECTS_PER_IDLE_ROUND: u64 = 350;
/// The fewest rounds between the passes of an unchanged namespace.
const MIN_IDLE_ROUNDS: u64 = 20;

/// A namespace at the start of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamespaceStatus {
    pub(crate) roots: RootSummary,
    pub(crate) servers: ServerSet,
}

/// The findings of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PassCounts {
    pub(crate) objects: u64,
    /// The garbage that the pass could not remove yet.
    pub(crate) garbage: u64,
}

/// A namespace's last pass, and the time and changes since.
#[derive(Debug)]
struct PassHistory {
    status: NamespaceStatus,
    objects: u64,
    rounds: u64,
    changes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct PassSchedule(BTreeMap<Name, PassHistory>);

impl PassSchedule {
    /// Counts a round with `uploads` new objects, and returns whether a pass is due.
    pub(crate) fn advance(&mut self, name: &Name, status: &NamespaceStatus, uploads: u64) -> bool {
        // The previous leader may have left garbage.
        let history = self.0.entry(name.clone()).or_insert_with(|| PassHistory {
            status: status.clone(),
            objects: status.roots.count,
            rounds: 0,
            changes: 1,
        });
        history.rounds += 1;
        history.changes += uploads;
        let changed_roots = status.roots.count.abs_diff(history.status.roots.count);
        let changes = history.changes + changed_roots + u64::from(*status != history.status);
        if changes == 0 {
            return history.rounds >= MIN_IDLE_ROUNDS.max(history.objects / OBJECTS_PER_IDLE_ROUND);
        }
        history.rounds * OBJECTS_PER_ROUND + changes * OBJECTS_PER_CHANGE >= history.objects
    }

    pub(crate) fn record(&mut self, name: Name, status: NamespaceStatus, counts: PassCounts) {
        let history = PassHistory {
            status,
            objects: counts.objects,
            rounds: 0,
            changes: counts.garbage,
        };
        self.0.insert(name, history);
    }

    pub(crate) fn retain(&mut self, namespaces: &BTreeSet<Name>) {
        self.0.retain(|name, _| namespaces.contains(name));
    }
}
