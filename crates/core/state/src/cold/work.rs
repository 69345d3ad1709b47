//! The records that other areas keep about a job or agent: its owner and its model calls. They cool
//! and warm together with it.

use std::sync::Arc;

use prism_cold::ColdEntry;
use prism_types::{Id, TokenId, is_default};
use serde::{Deserialize, Serialize};

use crate::models::WorkMeters;
use crate::{AccessChange, Change, ModelChange, OwnerRecord, State};

/// The number of cold jobs with a model API.
const METERED_KEY: &str = "cold/work-metered";

pub(crate) fn record_key(id: Id) -> String {
    format!("cold/work/{id}")
}

/// The key of the number of cold records that a token owns.
fn owned_key(token: TokenId) -> String {
    format!("cold/work-owned/{token}")
}

/// `cold/work/ID`. Work without any of these records has no such key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColdWork {
    id: Id,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) owner: Option<OwnerRecord>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) meters: WorkMeters,
}

impl ColdWork {
    /// Collects the records of a resident job or agent.
    pub(super) fn of(state: &State, id: Id) -> Option<Self> {
        let (owner, meters) = (state.owners.get(&id).cloned(), state.resident_meters(id));
        (owner.is_some() || !is_default(&meters)).then_some(Self { id, owner, meters })
    }

    pub(super) fn entry(&self) -> ColdEntry {
        let mut entry = ColdEntry::default();
        entry.record(record_key(self.id), self);
        if let Some(owner) = &self.owner {
            entry.total(owned_key(owner.token), 1);
        }
        if self.meters.past.is_some() {
            entry.total(METERED_KEY.to_owned(), 1);
        }
        entry
    }

    /// The changes that add these records to memory, or remove them.
    pub(super) fn changes(&self, add: bool) -> Vec<Change> {
        let owner = self.owner.iter().map(|owner| match add {
            true => Change::Access(AccessChange::Owner(self.id, owner.clone())),
            false => Change::Access(AccessChange::OwnerRemoved(self.id)),
        });
        let meters = self.meters.changes(self.id, add).map(Change::Model);
        owner.chain(meters).collect()
    }
}

/// The work whose [`ColdWork`] a change would alter.
pub(super) fn changed_work(change: &Change) -> Option<Id> {
    match change {
        Change::Access(AccessChange::Owner(id, _) | AccessChange::OwnerRemoved(id))
        | Change::Model(
            ModelChange::WorkTotal(id, _) | ModelChange::Budget(id, _) | ModelChange::Owner(id, _),
        ) => Some(*id),
        _ => None,
    }
}

impl State {
    pub(crate) fn cold_work(&self, id: Id) -> Option<&Arc<ColdWork>> {
        if self.cold_keys.is_unused() || self.is_in_memory(id) {
            return None;
        }
        let load = || self.cold_keys.record(&record_key(id)).map(Arc::new);
        self.cold_work.get_or_load(&id, load)
    }

    pub(crate) fn owns_cold_work(&self, token: TokenId) -> bool {
        self.cold_keys.total(&owned_key(token)) > 0
    }

    pub(crate) fn has_cold_metered_work(&self) -> bool {
        self.cold_keys.total(METERED_KEY) > 0
    }
}
