//! Protects objects between their upload and the commit that names them. Pins expire instead of
//! being released, because a proposal can still commit after its caller is cancelled.
//!
//! A *suspect* is an object that a pass found unreferenced and unpinned. A new pin clears the
//! suspicion, so a pin may expire during a long pass whose roots are older than the pin's commit.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};

use parking_lot::Mutex;
use prism_types::Name;

use crate::ObjectId;
use crate::marks::mark_of;
use crate::survey::SurveyedObject;

/// The calls of [`ObjectPins::advance`] that a pin survives.
const LIFETIME: u8 = 2;
/// The most suspects of all namespaces. Further garbage waits for a later pass.
const MAX_SUSPECTS: usize = 400_000;
/// A namespace may have this many suspects whatever the others have.
const RESERVED_SUSPECTS: usize = 1024;

#[derive(Debug, Default)]
struct ObjectPin {
    age: u8,
    is_durable: bool,
}

#[derive(Debug)]
struct SuspectedObject {
    /// A hash of the object's ID and the stamps of its copies.
    fingerprint: u64,
    /// Whether the pass that found it has ended.
    is_settled: bool,
}

#[derive(Debug, Default)]
struct NamespacePins {
    pins: HashMap<ObjectId, ObjectPin>,
    /// The pins that were created since [`ObjectPins::take_uploads`].
    created: u64,
    /// By the mark of their ID.
    suspects: HashMap<u64, SuspectedObject>,
}

#[derive(Debug, Default)]
pub(crate) struct ObjectPins {
    table: Mutex<BTreeMap<Name, NamespacePins>>,
    hasher: RandomState,
}

impl ObjectPins {
    /// Pins objects, and returns those that a majority has not acknowledged while pinned.
    pub(crate) fn renew(&self, namespace: &Name, ids: &[ObjectId]) -> Vec<ObjectId> {
        let mut table = self.table.lock();
        let entry = table.entry(namespace.clone()).or_default();
        let (known, mut unconfirmed) = (entry.pins.len(), Vec::new());
        for id in ids {
            entry.suspects.remove(&mark_of(*id));
            let pin = entry.pins.entry(*id).or_default();
            pin.age = 0;
            unconfirmed.extend((!pin.is_durable).then_some(*id));
        }
        entry.created += (entry.pins.len() - known) as u64;
        unconfirmed
    }

    pub(crate) fn set_durable(&self, namespace: &Name, ids: &[ObjectId], is_durable: bool) {
        if let Some(entry) = self.table.lock().get_mut(namespace) {
            for id in ids {
                let pin = entry.pins.entry(*id);
                pin.and_modify(|pin| pin.is_durable = is_durable);
            }
        }
    }

    /// Counts the pins since the last call. The count is at least 1 while an upload may be running.
    pub(crate) fn take_uploads(&self, namespace: &Name) -> u64 {
        self.table.lock().get_mut(namespace).map_or(0, |entry| {
            std::mem::take(&mut entry.created).max(u64::from(!entry.pins.is_empty()))
        })
    }

    /// Ages the pins, and drops the expired ones.
    pub(crate) fn advance(&self) {
        self.table.lock().retain(|_, entry| {
            entry.pins.retain(|_, pin| {
                pin.age += 1;
                pin.age <= LIFETIME
            });
            entry.pins.shrink_to_fit();
            !entry.pins.is_empty() || !entry.suspects.is_empty() || entry.created > 0
        });
    }

    /// Keeps those of the unreferenced objects that the previous pass suspected, with the same
    /// copies. The others become suspects, unless they are pinned.
    pub(crate) fn retain_expired(&self, namespace: &Name, garbage: &mut Vec<SurveyedObject>) {
        let mut table = self.table.lock();
        let others = table.iter().filter(|(name, _)| *name != namespace);
        let others: usize = others.map(|(_, entry)| entry.suspects.len()).sum();
        let limit = MAX_SUSPECTS.saturating_sub(others).max(RESERVED_SUSPECTS);
        let entry = table.entry(namespace.clone()).or_default();
        garbage.retain(|object| {
            if entry.pins.contains_key(&object.id) {
                return false;
            }
            let fingerprint = self.hasher.hash_one((object.id, &object.copies));
            let earlier = entry.suspects.remove(&mark_of(object.id));
            let is_expired =
                earlier.is_some_and(|it| it.is_settled && it.fingerprint == fingerprint);
            if !is_expired && entry.suspects.len() < limit {
                let suspect = SuspectedObject {
                    fingerprint,
                    is_settled: false,
                };
                entry.suspects.insert(mark_of(object.id), suspect);
            }
            is_expired
        });
    }

    /// Ends a pass, and forgets the suspects of the pass before it.
    pub(crate) fn settle(&self, namespace: &Name) {
        if let Some(entry) = self.table.lock().get_mut(namespace) {
            let suspects = &mut entry.suspects;
            suspects.retain(|_, suspect| !std::mem::replace(&mut suspect.is_settled, true));
            suspects.shrink_to_fit();
        }
    }
}
