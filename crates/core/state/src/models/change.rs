//! Changes to the records of metered model calls, and their encoding.

use prism_types::model::{ModelPrice, ModelSpend};
use prism_types::{Id, Name};

use super::record::{BudgetOverride, MeterMark, MeterOwner, ModelTotal};
use crate::area::AreaChange;
use crate::codec::encode_named;
use crate::ledger::set_entry;
use crate::{DataFormat, KeyValue, State, UsageKey};

/// Replaces a record of metered model calls. `None` removes it.
#[derive(Clone, Debug, PartialEq)]
pub enum ModelChange {
    /// A row of usage.
    Row(Box<UsageKey>, Option<Box<ModelSpend>>),
    /// The total of a job, sandbox, workload or agent.
    WorkTotal(Id, Option<Box<ModelTotal>>),
    /// The total of an agent type, by namespace and name.
    TypeTotal((Name, Name), Option<Box<ModelTotal>>),
    /// The budget of a job, sandbox, workload or agent.
    Budget(Id, Option<Box<BudgetOverride>>),
    /// The operator's price of a model.
    Price(String, Option<Box<ModelPrice>>),
    /// The mark of a meter.
    Mark(Id, Option<Box<MeterMark>>),
    /// The past of a job or instance.
    Owner(Id, Option<Box<MeterOwner>>),
}

impl ModelChange {
    pub(super) fn key(&self) -> String {
        match self {
            Self::Row(key, _) => format!("modelusage/{}", key.path()),
            Self::WorkTotal(id, _) => format!("modelwork/{id}"),
            Self::TypeTotal((namespace, name), _) => format!("modeltypes/{namespace}/{name}"),
            Self::Budget(id, _) => format!("modelbudgets/{id}"),
            Self::Price(model, _) => format!("modelprices/{model}"),
            Self::Mark(id, _) => format!("modelmarks/{id}"),
            Self::Owner(id, _) => format!("modelowners/{id}"),
        }
    }
}

impl AreaChange for ModelChange {
    fn apply(&self, state: &mut State) {
        let table = &mut state.models;
        match self {
            Self::Row(key, spent) => table.set_row(key, spent.as_deref().copied()),
            Self::WorkTotal(id, total) => {
                set_entry(&mut table.work, *id, total.as_deref().copied());
            }
            Self::TypeTotal(key, total) => {
                set_entry(&mut table.types, key.clone(), total.as_deref().copied());
            }
            Self::Budget(id, budget) => {
                set_entry(&mut table.budgets, *id, budget.as_deref().copied());
            }
            Self::Price(model, price) => {
                set_entry(&mut table.prices, model.clone(), price.as_deref().copied());
            }
            Self::Mark(id, mark) => {
                set_entry(&mut table.marks, *id, mark.as_deref().cloned());
            }
            Self::Owner(id, owner) => {
                set_entry(&mut table.owners, *id, owner.as_deref().cloned());
            }
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        let value = match self {
            Self::Row(key, spent) => spent.as_ref().map(|it| encode_named(&(key, it))),
            Self::WorkTotal(_, total) => total.as_ref().map(encode_named),
            Self::TypeTotal(key, total) => total.as_ref().map(|it| encode_named(&(key, it))),
            Self::Budget(_, budget) => budget.as_ref().map(encode_named),
            Self::Price(_, price) => price.as_ref().map(encode_named),
            Self::Mark(_, mark) => mark.as_ref().map(encode_named),
            Self::Owner(_, owner) => owner.as_ref().map(encode_named),
        };
        vec![(self.key().into_bytes(), value)]
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
