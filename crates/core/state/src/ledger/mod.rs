//! The usage ledger: CPU, memory and GPU time by date, namespace, account, node and kind of work.

pub(crate) mod account;
pub(crate) mod area;
pub(crate) mod change;
pub(crate) mod charge;
pub(crate) mod command;
pub(crate) mod compact;
pub(crate) mod record;

use std::collections::BTreeMap;

use prism_types::{InstanceId, Name, NodeId, TimeMs, TokenId};

use crate::State;
use record::{RemovedInstance, RunMark, UsageAccount, UsageAmount, UsageDate, UsageKey};

/// Sums by month. They are wider than the rows, so that subtracting a row is always exact.
type MonthTotals<K> = BTreeMap<(UsageDate, K), [u128; 3]>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LedgerTable {
    rows: BTreeMap<UsageKey, UsageAmount>,
    /// Sorted by run.
    marks: BTreeMap<NodeId, Vec<RunMark>>,
    removed: BTreeMap<InstanceId, RemovedInstance>,
    inherited: BTreeMap<TokenId, UsageAccount>,
    by_namespace: MonthTotals<Name>,
    by_account: MonthTotals<UsageAccount>,
}

impl LedgerTable {
    fn set_row(&mut self, key: &UsageKey, new: Option<UsageAmount>) {
        let old = set_entry(&mut self.rows, key.clone(), new).unwrap_or_default();
        let (month, new) = (key.date.month(), new.unwrap_or_default());
        adjust(
            &mut self.by_namespace,
            (month, key.namespace.clone()),
            old,
            new,
        );
        adjust(&mut self.by_account, (month, key.account.clone()), old, new);
    }

    fn marks_on(&self, node: NodeId) -> &[RunMark] {
        self.marks.get(&node).map_or(&[], Vec::as_slice)
    }
}

pub(crate) fn set_entry<K: Ord, V>(
    map: &mut BTreeMap<K, V>,
    key: K,
    value: Option<V>,
) -> Option<V> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}

fn adjust<K: Ord>(
    totals: &mut MonthTotals<K>,
    key: (UsageDate, K),
    old: UsageAmount,
    new: UsageAmount,
) {
    let before = totals.get(&key).copied().unwrap_or_default();
    let after = [0, 1, 2].map(|i: usize| before[i] + new.widen()[i] - old.widen()[i]);
    set_entry(totals, key, (after != [0; 3]).then_some(after));
}

fn month_total<K: Ord>(totals: &MonthTotals<K>, key: K, now: TimeMs) -> UsageAmount {
    let total = totals.get(&(UsageDate::of(now).month(), key));
    UsageAmount::saturating(total.copied().unwrap_or_default())
}

impl State {
    /// The rows of the ledger, oldest first.
    pub fn usage_rows(&self) -> impl Iterator<Item = (&UsageKey, &UsageAmount)> {
        self.ledger.rows.iter()
    }

    /// A namespace's usage in the month of `now`.
    pub fn namespace_month_usage(&self, namespace: &Name, now: TimeMs) -> UsageAmount {
        month_total(&self.ledger.by_namespace, namespace.clone(), now)
    }

    /// An account's usage in the month of `now`.
    pub fn account_month_usage(&self, account: &UsageAccount, now: TimeMs) -> UsageAmount {
        month_total(&self.ledger.by_account, account.clone(), now)
    }

    /// Whether the data format can store usage.
    pub fn records_usage(&self) -> bool {
        self.data_format() >= crate::DataFormat::Volumes
    }
}
