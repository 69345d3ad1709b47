//! Totals, budgets and prices of metered model calls, and the rules that admit a call.

pub(crate) mod admission;
pub(crate) mod area;
mod attribution;
pub(crate) mod change;
mod charge;
pub(crate) mod command;
mod compact;
mod limits;
mod messages;
mod pauses;
pub(crate) mod record;
mod removed_work;
mod work_meters;

use std::collections::BTreeMap;

use prism_types::model::{ModelSpend, NanoUsd, PriceOverrides};
use prism_types::{Id, Name};

use crate::ledger::set_entry;
use crate::{AllowanceHolder, DataFormat, State, UsageDate, UsageKey};
use record::{BudgetOverride, MeterMark, MeterOwner, ModelTotal};
pub(crate) use work_meters::WorkMeters;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ModelTable {
    rows: BTreeMap<UsageKey, ModelSpend>,
    /// The sums of the rows, for namespaces and accounts.
    months: BTreeMap<(UsageDate, AllowanceHolder), WideSpend>,
    work: BTreeMap<Id, ModelTotal>,
    types: BTreeMap<(Name, Name), ModelTotal>,
    budgets: BTreeMap<Id, BudgetOverride>,
    prices: PriceOverrides,
    marks: BTreeMap<Id, MeterMark>,
    owners: BTreeMap<Id, MeterOwner>,
}

impl ModelTable {
    fn set_row(&mut self, key: &UsageKey, new: Option<ModelSpend>) {
        let old = set_entry(&mut self.rows, key.clone(), new).unwrap_or_default();
        for holder in [
            AllowanceHolder::Namespace(key.namespace.clone()),
            AllowanceHolder::Account(key.account.clone()),
        ] {
            let month = (key.date.month(), holder);
            let mut sum = self.months.get(&month).copied().unwrap_or_default();
            sum.replace(old, new.unwrap_or_default());
            set_entry(&mut self.months, month, sum.unless_zero());
        }
    }
}

/// A sum of [`ModelSpend`] that never saturates, so that removing a part of it is exact.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct WideSpend([u128; 6]);

impl WideSpend {
    fn replace(&mut self, old: ModelSpend, new: ModelSpend) {
        let [old, new] = [old, new].map(|it| {
            [
                it.calls,
                it.input_tokens,
                it.output_tokens,
                it.cost.0,
                it.unpriced,
                it.unmetered,
            ]
            .map(u128::from)
        });
        self.0 = std::array::from_fn(|i| self.0[i] + new[i] - old[i]);
    }

    fn unless_zero(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }

    fn saturated(self) -> ModelSpend {
        let [
            calls,
            input_tokens,
            output_tokens,
            cost,
            unpriced,
            unmetered,
        ] = self.0.map(|it| u64::try_from(it).unwrap_or(u64::MAX));
        ModelSpend {
            calls,
            input_tokens,
            output_tokens,
            cost: NanoUsd(cost),
            unpriced,
            unmetered,
        }
    }
}

impl State {
    /// The totals of model calls by date, namespace, account, node and kind of work, oldest first.
    pub fn model_usage_rows(&self) -> impl Iterator<Item = (&UsageKey, &ModelSpend)> {
        self.models.rows.iter()
    }

    /// The operator's prices.
    pub fn price_overrides(&self) -> &PriceOverrides {
        &self.models.prices
    }

    /// The part of a meter's totals that is already counted.
    pub fn meter_mark(&self, meter: Id) -> Option<&MeterMark> {
        self.models.marks.get(&meter)
    }

    /// Whether the data format can store the totals of model calls.
    pub fn records_model_usage(&self) -> bool {
        self.data_format() >= DataFormat::Turns
    }
}
