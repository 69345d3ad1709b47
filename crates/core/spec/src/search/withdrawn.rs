//! Disqualifies a Hyperband or population point that diverges or fails in a later stage, so that its earlier result
//! cannot win.

use std::collections::{BTreeMap, BTreeSet};

use super::ChosenPoint;
use crate::sweep::SweepWork;
use crate::values::values;

impl SweepWork {
    /// Returns the beams whose point later finished a longer run without an objective value.
    pub fn disqualified(
        &self,
        chosen: &BTreeMap<u32, &ChosenPoint>,
        is_finished: impl Fn(u32) -> bool,
    ) -> BTreeSet<u32> {
        let Some(budget_parameter) = self
            .plan()
            .and_then(|plan| plan.method.injected_parameter())
        else {
            return BTreeSet::new();
        };
        let point = |index: u32| {
            let mut point = values(&chosen.get(&index)?.point);
            point.retain(|(name, _)| name != budget_parameter);
            point.sort();
            Some(point)
        };
        // A population member may resume from another member's checkpoint with different parameters.
        let previous_run = |index: &u32| {
            chosen
                .get(index)?
                .parent
                .filter(|parent| point(*parent) == point(*index))
        };
        let valueless = chosen
            .iter()
            .filter(|(index, beam)| beam.value.is_none() && is_finished(**index));
        valueless
            .flat_map(|(index, _)| std::iter::successors(previous_run(index), previous_run))
            .collect()
    }
}
