//! Bounds the size of the usage ledger.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Millis, TimeMs};

use super::charge::UsageCharges;
use super::record::{UsageDate, UsageKey};
use crate::LedgerChange;
use crate::decide::draft::ChangeBuilder;

const DAYS_KEPT: u64 = 92;
/// How long a node has to report on a removed instance.
pub(crate) const ATTRIBUTION_RETENTION: Millis = Millis(3_600_000);
/// Limits the records of each kind that one decision changes.
pub(crate) const BATCH_MAX: usize = 10_000;

pub(super) fn merge_rows(d: &mut ChangeBuilder<'_>, max_rows: usize) {
    let (state, mut merged) = (d.state, UsageCharges::default());
    for (key, target, amount) in rows_to_merge(&state.ledger.rows, max_rows, d.now) {
        merged.add_to_row(target, *amount);
        d.push(LedgerChange::Row(Box::new(key.clone()), None));
    }
    merged.write(d);
}

/// Selects rows, each with the key to merge it into: days into months, oldest first. If only
/// today's are left, merges nodes instead.
pub(crate) fn rows_to_merge<V>(
    rows: &BTreeMap<UsageKey, V>,
    max_rows: usize,
    now: TimeMs,
) -> Vec<(&UsageKey, UsageKey, &V)> {
    let today = UsageDate::of(now);
    let excess = rows.len().saturating_sub(max_rows);
    let cutoff = UsageDate::of(TimeMs(now.0.saturating_sub(DAYS_KEPT * Millis::DAY.0)));
    let is_past_day = |key: &UsageKey| key.date != key.date.month() && key.date < today;
    let merges_nodes = excess > 0 && !rows.keys().any(is_past_day);
    let candidates = rows.iter().filter(|(key, _)| {
        if merges_nodes {
            key.node.is_some()
        } else {
            is_past_day(key)
        }
    });
    let mut selected = Vec::new();
    for (count, (key, amount)) in candidates.take(BATCH_MAX).enumerate() {
        if count >= excess && (merges_nodes || key.date >= cutoff) {
            break;
        }
        let mut target = key.clone();
        if merges_nodes {
            target.node = None;
        } else {
            target.date = key.date.month();
        }
        selected.push((key, target, amount));
    }
    selected
}

pub(super) fn remove_obsolete(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    let ledger = &state.ledger;
    let removed = ledger.removed.iter();
    let expired = removed.filter(|(_, it)| now.since(it.at) > ATTRIBUTION_RETENTION);
    for (id, _) in expired.take(BATCH_MAX) {
        d.push(LedgerChange::Instance(*id, None));
    }
    for (node, marks) in &ledger.marks {
        if marks
            .iter()
            .all(|it| state.attribution(it.reading.run).is_none())
        {
            d.push(LedgerChange::Marks(*node, Vec::new()));
        }
    }
    let inheritors = ledger.inherited.keys();
    let mut unused = BTreeSet::from_iter(
        inheritors
            .filter(|id| !state.tokens.contains_key(*id))
            .copied(),
    );
    if !unused.is_empty() {
        for owner in state.owners.values() {
            unused.remove(&owner.token);
        }
        unused.retain(|token| !state.owns_cold_work(*token));
    }
    for id in unused.into_iter().take(BATCH_MAX) {
        d.push(LedgerChange::Account(id, None));
    }
}
