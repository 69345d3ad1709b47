//! Turns meters' cumulative totals into usage. Totals and marks change in the same commit, so a
//! repeated or reordered report adds nothing.

use std::collections::BTreeMap;

use prism_types::model::{MeterSnapshot, ModelSpend};
use prism_types::{Id, Name, NodeId, WorkloadId};

use super::record::{MeterMark, MeterReport, ModelAttribution, ModelTotal};
use crate::decide::draft::ChangeBuilder;
use crate::{ModelChange, State, UsageDate, UsageKey};

/// With this many marks, new meters wait. Compaction keeps the number far lower.
const MARKS_MAX: usize = 200_000;

/// The new values of the records that one decision changes.
#[derive(Default)]
pub(super) struct ModelCharges {
    rows: BTreeMap<UsageKey, ModelSpend>,
    work: BTreeMap<Id, ModelTotal>,
    types: BTreeMap<(Name, Name), ModelTotal>,
    marks: BTreeMap<Id, MeterMark>,
}

/// The pending value of a record, starting from the stored one.
fn drafted<'a, K: Ord, V: Copy + Default>(
    pending: &'a mut BTreeMap<K, V>,
    stored: &BTreeMap<K, V>,
    key: K,
) -> &'a mut V {
    pending
        .entry(key)
        .or_insert_with_key(|key| stored.get(key).copied().unwrap_or_default())
}

impl ModelCharges {
    fn add_report(&mut self, d: &ChangeBuilder<'_>, report: &MeterReport) -> Option<()> {
        let (state, node, meter) = (d.state, report.node, report.meter);
        let attribution = state.meter_attribution(node, meter, report.owner)?;
        let old = self.marks.get(&meter).or(state.meter_mark(meter));
        let (before, was_final) = match old {
            Some(old) if old.node != node => return None,
            Some(old) => (old.spent, old.is_final),
            None if !state.has_room_for_meter() => return None,
            None => (ModelSpend::default(), false),
        };
        let (spent, is_final) = (before.latest(report.spent), was_final || report.is_final);
        if spent == before && (old.is_none() || is_final == was_final) {
            return None;
        }
        if spent != before {
            self.add_growth(d, node, &attribution, spent.since(before));
        }
        let mark = MeterMark {
            spent,
            attribution,
            node,
            owner: report.owner,
            is_final,
            updated: d.now,
        };
        self.marks.insert(meter, mark);
        Some(())
    }

    fn add_growth(
        &mut self,
        d: &ChangeBuilder<'_>,
        node: NodeId,
        of: &ModelAttribution,
        growth: ModelSpend,
    ) {
        let (state, date) = (d.state, UsageDate::of(d.now));
        let key = UsageKey {
            date,
            namespace: of.namespace.clone(),
            account: of.account.clone(),
            node: state.node(node).map(|it| it.record().name.clone()),
            kind: of.kind,
        };
        self.add_to_row(state, key, growth);
        for id in &of.lineage {
            if state.work_subject(*id).is_some() {
                let is_monthly = state.workload(WorkloadId(*id)).is_some();
                let stored = || state.work_total(*id).copied().unwrap_or_default();
                let total = self.work.entry(*id).or_insert_with(stored);
                total.add(growth, is_monthly.then(|| date.month()));
                total.has_unaccepted |= growth.unmetered > 0 && of.lineage.last() == Some(id);
            }
        }
        if let Some(name) = &of.agent_type {
            let key = (of.namespace.clone(), name.clone());
            drafted(&mut self.types, &state.models.types, key).add(growth, Some(date.month()));
        }
    }

    pub fn add_to_row(&mut self, state: &State, key: UsageKey, growth: ModelSpend) {
        let row = drafted(&mut self.rows, &state.models.rows, key);
        *row = row.plus(growth);
    }

    pub fn write(self, d: &mut ChangeBuilder<'_>) {
        for (key, spent) in self.rows {
            d.push(ModelChange::Row(Box::new(key), Some(Box::new(spent))));
        }
        for (id, total) in self.work {
            d.push(ModelChange::WorkTotal(id, Some(Box::new(total))));
        }
        for (key, total) in self.types {
            d.push(ModelChange::TypeTotal(key, Some(Box::new(total))));
        }
        for (id, mark) in self.marks {
            d.push(ModelChange::Mark(id, Some(Box::new(mark))));
        }
    }
}

pub(super) fn record(d: &mut ChangeBuilder<'_>, reports: &[MeterReport]) {
    let mut charges = ModelCharges::default();
    for report in reports {
        charges.add_report(d, report);
    }
    charges.write(d);
}

impl State {
    pub(super) fn has_room_for_meter(&self) -> bool {
        self.models.marks.len() < MARKS_MAX
    }

    /// Whether a node may forget a final meter, because its totals are committed or cannot count.
    pub fn is_meter_recorded(&self, node: NodeId, snapshot: &MeterSnapshot) -> bool {
        let (meter, spent) = (snapshot.meter, snapshot.spent);
        match self.meter_mark(meter).filter(|mark| mark.node == node) {
            Some(mark) => mark.is_final && mark.spent.latest(spent) == mark.spent,
            None if spent == ModelSpend::default() => true,
            None => self
                .meter_attribution(node, meter, snapshot.owner)
                .is_none(),
        }
    }
}
