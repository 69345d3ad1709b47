//! Bounds the records of metered model calls.

use prism_types::{InstanceId, Millis, NodeState};

use super::charge::ModelCharges;
use super::record::MeterMark;
use crate::decide::draft::ChangeBuilder;
use crate::ledger::compact::{BATCH_MAX, rows_to_merge};
use crate::{ModelChange, State, UsageDate};

/// How long after its last change a mark waits for reports about removed work.
const ORPHAN_RETENTION: Millis = Millis::DAY;
/// Above this number, the oldest final marks are kept only for [`CROWDED_RETENTION`].
const FINAL_MARKS_KEPT: usize = 50_000;
const CROWDED_RETENTION: Millis = Millis(60_000);

pub(super) fn compact(d: &mut ChangeBuilder<'_>, max_rows: usize) {
    let (state, now) = (d.state, d.now);
    let table = &state.models;
    let mut merged = ModelCharges::default();
    for (key, target, spent) in rows_to_merge(&table.rows, max_rows, now) {
        merged.add_to_row(state, target, *spent);
        d.push(ModelChange::Row(Box::new(key.clone()), None));
    }
    merged.write(d);
    let month = Some(UsageDate::of(now).month());
    let past_types = table.types.iter().filter(|(_, total)| total.month < month);
    for (key, _) in past_types.take(BATCH_MAX) {
        d.push(ModelChange::TypeTotal(key.clone(), None));
    }
    remove_marks(d);
}

/// A node may repeat a report days later, so a mark is kept for as long as that report would count
/// again from zero. Only a flood of final marks shortens this time, and not for an offline node,
/// which may have missed its receipt.
fn remove_marks(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    let marks = state.models.marks.iter();
    let has_ended = |mark: &MeterMark| match state.node(mark.node) {
        Some(node) if node.record().state == NodeState::Offline => is_orphaned(state, mark),
        Some(_) => mark.is_final || is_orphaned(state, mark),
        None => true,
    };
    let mut ended = Vec::from_iter(marks.filter(|(_, mark)| has_ended(mark)));
    ended.sort_by_key(|(_, mark)| mark.updated);
    let excess = ended.len().saturating_sub(FINAL_MARKS_KEPT);
    let obsolete = ended.into_iter().enumerate().filter(|(index, (_, mark))| {
        let age = now.since(mark.updated);
        (*index < excess && age > CROWDED_RETENTION)
            || (age > ORPHAN_RETENTION && is_orphaned(state, mark))
    });
    for (_, (id, _)) in obsolete.take(BATCH_MAX) {
        d.push(ModelChange::Mark(*id, None));
    }
}

/// Whether the meter's owner is gone, so that only this mark lets its reports count.
fn is_orphaned(state: &State, mark: &MeterMark) -> bool {
    state.instance(InstanceId(mark.owner)).is_none() && state.meter_owner(mark.owner).is_none()
}
