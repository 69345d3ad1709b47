//! Disqualifies a Hyperband or population point that diverges or fails in a later stage, so that its earlier result
//! cannot win.

use std::collections::{BTreeMap, BTreeSet};

use super::ChosenPoint;
use crate::sweep::SweepWork;
use crate::values::values;

impl SweepWork {
    /// The beams whose point has no value in a longer run that `is_over`, of all that were `chosen`.
    pub fn withdrawn(
        &self,
        chosen: &BTreeMap<u32, &ChosenPoint>,
        is_over: impl Fn(u32) -> bool,
    ) -> BTreeSet<u32> {
        let Some(length) = self.plan().and_then(|plan| plan.method.own_parameter()) else {
            return BTreeSet::new();
        };
        let point = |index: u32| {
            let mut point = values(&chosen.get(&index)?.point);
            point.retain(|(name, _)| name != length);
            point.sort();
            Some(point)
        };
        // A member of a population may go on from another's checkpoint, with other parameters.
        let shorter = |index: &u32| {
            chosen
                .get(index)?
                .parent
                .filter(|parent| point(*parent) == point(*index))
        };
        let without = chosen
            .iter()
            .filter(|(index, beam)| beam.value.is_none() && is_over(**index));
        without
            .flat_map(|(index, _)| std::iter::successors(shorter(index), shorter))
            .collect()
    }
}
