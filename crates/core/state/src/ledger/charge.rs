//! Turns cumulative readings into usage. Rows and marks change in the same commit, so a repeated
//! reading adds nothing.

use std::collections::BTreeMap;

use prism_types::metering::{MeterReading, MeteredRun};
use prism_types::{Millis, NodeId, TimeMs};

use super::record::{RunMark, UsageAmount, UsageDate, UsageKey};
use crate::decide::draft::ChangeBuilder;
use crate::{LedgerChange, State, TaskResult};

/// How long a finished run's mark is kept after its node last reported it.
const FINAL_MARK_RETENTION: Millis = Millis(120_000);
/// Limits the rows that one reading can create.
const SPREAD_MAX_MS: u64 = 366 * Millis::DAY.0;

/// The usage that one decision adds to each row.
#[derive(Default)]
pub(crate) struct UsageCharges(BTreeMap<UsageKey, UsageAmount>);

impl UsageCharges {
    /// Charges the rest of an attempt. The caller accepts each attempt's result only once.
    pub fn add_result(&mut self, d: &ChangeBuilder<'_>, node: NodeId, result: &TaskResult) {
        if d.state.records_usage() {
            let run = MeteredRun::Task(result.task);
            let marks = d.state.ledger.marks_on(node);
            let found = marks.binary_search_by_key(&run, |mark| mark.reading.run);
            let before = found.ok().map(|index| marks[index].reading);
            self.add_reading(d, node, before, MeterReading::at_exit(run, &result.report));
        }
    }

    /// Charges the growth since `before`. Returns the new mark, unless the run is not this node's.
    fn add_reading(
        &mut self,
        d: &ChangeBuilder<'_>,
        node: NodeId,
        before: Option<MeterReading>,
        reading: MeterReading,
    ) -> Option<MeterReading> {
        let attribution = d.state.attribution(reading.run)?;
        if before.is_none() && attribution.node != Some(node) {
            return None;
        }
        let before = before.unwrap_or(MeterReading {
            wall: Millis(0),
            cpu_us: 0,
            ..reading
        });
        let after = MeterReading {
            run: reading.run,
            wall: reading.wall.max(before.wall),
            cpu_us: reading.cpu_us.max(before.cpu_us),
            // The peak counts only for a run that was never sampled.
            memory: if reading.is_final {
                before.memory
            } else {
                reading.memory
            },
            is_final: reading.is_final || before.is_final,
        };
        let elapsed = after.wall.0 - before.wall.0;
        let amount = UsageAmount::saturating([
            u128::from(after.cpu_us - before.cpu_us),
            (u128::from(after.memory) * u128::from(elapsed)) >> 20,
            u128::from(attribution.milli_gpu) * u128::from(elapsed),
        ]);
        let key = UsageKey {
            date: UsageDate::of(d.now),
            namespace: attribution.namespace,
            account: attribution.account,
            node: Some(d.state.nodes.get(&node)?.record.name.clone()),
            kind: attribution.kind,
        };
        self.spread(key, amount, elapsed, d.now);
        Some(after)
    }

    /// Divides `amount` among the days of the `elapsed` milliseconds before `now`.
    fn spread(&mut self, today: UsageKey, mut amount: UsageAmount, elapsed: u64, now: TimeMs) {
        let mut start = now.0.saturating_sub(elapsed.min(SPREAD_MAX_MS));
        for day in start / Millis::DAY.0..now.0 / Millis::DAY.0 {
            let end = (day + 1) * Millis::DAY.0;
            let (part, whole) = (u128::from(end - start), u128::from(now.0 - start));
            let share = UsageAmount::saturating(amount.widen().map(|it| it * part / whole));
            let date = UsageDate::of(TimeMs(start));
            self.add_to_row(
                UsageKey {
                    date,
                    ..today.clone()
                },
                share,
            );
            amount = amount.combine(share, u64::saturating_sub);
            start = end;
        }
        self.add_to_row(today, amount);
    }

    pub(super) fn add_to_row(&mut self, key: UsageKey, amount: UsageAmount) {
        if amount != UsageAmount::default() {
            let sum = self.0.entry(key).or_default();
            *sum = sum.plus(amount);
        }
    }

    pub fn write(self, d: &mut ChangeBuilder<'_>) {
        for (key, added) in self.0 {
            let old = d.state.ledger.rows.get(&key).copied().unwrap_or_default();
            d.push(LedgerChange::Row(Box::new(key), Some(old.plus(added))));
        }
    }
}

pub(super) fn record(d: &mut ChangeBuilder<'_>, reports: &[(NodeId, Vec<MeterReading>)]) {
    let (state, at, mut charges) = (d.state, d.now, UsageCharges::default());
    for (node, readings) in reports {
        let old = state.ledger.marks_on(*node);
        let mut marks = BTreeMap::from_iter(old.iter().map(|mark| (mark.reading.run, *mark)));
        for reading in readings {
            let before = marks.get(&reading.run).map(|mark| mark.reading);
            let before = before.or_else(|| take_continued_mark(&mut marks, reading, at));
            if let Some(reading) = charges.add_reading(d, *node, before, *reading) {
                marks.insert(reading.run, RunMark { reading, at });
            }
        }
        let new = needed_marks(state, marks, at);
        if new != old {
            d.push(LedgerChange::Marks(*node, new));
        }
    }
    charges.write(d);
}

/// Finds the mark that `reading` continues, because an upgraded or downgraded worker identifies the same
/// run differently. Also removes a sampled mark that a later run replaces.
fn take_continued_mark(
    marks: &mut BTreeMap<MeteredRun, RunMark>,
    reading: &MeterReading,
    now: TimeMs,
) -> Option<MeterReading> {
    let (id, is_sampled) = match reading.run {
        MeteredRun::Task(_) => return None,
        MeteredRun::Instance { id, .. } => (id, false),
        MeteredRun::Sampled { id, .. } => (id, true),
    };
    let key = |ms: u64| MeteredRun::Sampled {
        id,
        started: TimeMs(ms),
    };
    let reported = |ms: u64| MeteredRun::Instance {
        id,
        started: TimeMs(ms),
    };
    let before_downgrade = marks
        .range(reported(0)..=reported(u64::MAX))
        .next_back()
        .filter(|(_, mark)| is_sampled && !mark.reading.is_final);
    let mark = *marks
        .range(key(0)..=key(u64::MAX))
        .next()
        .or(before_downgrade)?
        .1;
    // A final reading may arrive late or lack its counters, so it cannot be compared.
    let is_same_run = reading.is_final
        || (reading.cpu_us >= mark.reading.cpu_us && reading.wall > now.since(mark.at));
    if is_same_run || is_sampled {
        marks.remove(&mark.reading.run);
    }
    is_same_run.then_some(mark.reading)
}

/// An instance keeps the mark of its last run, because a restarted worker may find that exit again.
fn needed_marks(state: &State, marks: BTreeMap<MeteredRun, RunMark>, now: TimeMs) -> Vec<RunMark> {
    let (mut needed, mut previous) = (Vec::new(), None);
    for (run, mark) in marks.into_iter().rev() {
        let is_last_run = match run {
            MeteredRun::Instance { id, .. } => {
                previous.replace(id) != Some(id) && state.instance(id).is_some()
            }
            MeteredRun::Task(_) | MeteredRun::Sampled { .. } => false,
        };
        let is_settled = mark.reading.is_final && now.since(mark.at) > FINAL_MARK_RETENTION;
        if is_last_run || (!is_settled && state.attribution(run).is_some()) {
            needed.push(mark);
        }
    }
    needed.reverse();
    needed
}
