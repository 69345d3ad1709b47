//! Reads the records about the model calls of one piece of work, which may be cold.

use prism_types::{Id, is_default};
use serde::{Deserialize, Serialize};

use super::record::{BudgetOverride, MeterOwner, ModelTotal};
use crate::{ModelChange, State};

/// The records that leave memory with a job or agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WorkMeters {
    #[serde(skip_serializing_if = "is_default")]
    total: Option<ModelTotal>,
    #[serde(skip_serializing_if = "is_default")]
    budget: Option<BudgetOverride>,
    #[serde(skip_serializing_if = "is_default")]
    pub past: Option<MeterOwner>,
}

impl WorkMeters {
    /// The changes that add these records to memory, or remove them.
    pub fn changes(&self, id: Id, add: bool) -> impl Iterator<Item = ModelChange> {
        let total = (self.total).map(|it| ModelChange::WorkTotal(id, add.then(|| Box::new(it))));
        let budget = (self.budget).map(|it| ModelChange::Budget(id, add.then(|| Box::new(it))));
        let past = (self.past.clone()).map(|it| ModelChange::Owner(id, add.then(|| Box::new(it))));
        [total, budget, past].into_iter().flatten()
    }
}

impl State {
    pub(crate) fn resident_meters(&self, id: Id) -> WorkMeters {
        WorkMeters {
            total: self.models.work.get(&id).copied(),
            budget: self.models.budgets.get(&id).copied(),
            past: self.models.owners.get(&id).cloned(),
        }
    }

    pub(super) fn work_total(&self, id: Id) -> Option<&ModelTotal> {
        let cold = || self.cold_work(id)?.meters.total.as_ref();
        self.models.work.get(&id).or_else(cold)
    }

    pub(super) fn budget_override(&self, id: Id) -> Option<&BudgetOverride> {
        let cold = || self.cold_work(id)?.meters.budget.as_ref();
        self.models.budgets.get(&id).or_else(cold)
    }

    pub(super) fn meter_owner(&self, id: Id) -> Option<&MeterOwner> {
        let cold = || self.cold_work(id)?.meters.past.as_ref();
        self.models.owners.get(&id).or_else(cold)
    }
}
