//! Chooses the next point of an adaptive search from earlier points and their results.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Method, Plan, tpe};
use crate::points::Space;
use crate::random::Random;
use crate::sweep::{Direction, SweepWork};
use crate::values::object;

/// A point that a search has chosen.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChosenPoint {
    /// The parameter values, as a JSON object.
    pub point: Arc<str>,
    /// The task whose checkpoint this point resumes from.
    pub parent: Option<u32>,
    /// The objective value, once the beam has completed and reported one.
    pub value: Option<f64>,
}

/// A search with its history.
#[derive(Debug)]
pub struct PointChooser<'a> {
    work: &'a SweepWork,
    pub(super) plan: &'a Plan,
    pub(super) space: &'a Space,
    /// Earlier choices, keyed by point number.
    pub(super) history: BTreeMap<u32, ChosenPoint>,
}

impl<'a> PointChooser<'a> {
    /// Creates a chooser from a sweep's earlier choices. Returns `None` if the search is not adaptive.
    pub fn new(
        work: &'a SweepWork,
        history: impl Iterator<Item = (u32, ChosenPoint)>,
    ) -> Option<Self> {
        let plan = work.plan().filter(|plan| plan.method.is_adaptive())?;
        let history = history.filter_map(|(task, chosen)| Some((work.beam(task)?.0, chosen)));
        Some(Self {
            work,
            plan,
            space: &work.space,
            history: history.collect(),
        })
    }

    /// Chooses a task's point and adds it to the history. Returns `None` if the task is not a beam (trial).
    pub fn choose(&mut self, task: u32) -> Option<ChosenPoint> {
        let (number, _) = self.work.beam(task)?;
        // Invert the seed to get a different stream from the random point with this number.
        let mut random = Random::new(!self.plan.seed, number.into());
        let (point, parent) = match &self.plan.method {
            Method::Bayes(_) => (tpe::choose(self, number, &mut random), None),
            Method::Hyperband(hyperband) => hyperband.choose(self, number),
            Method::Population(population) => population.choose(self, number, &mut random),
            Method::Grid | Method::Random(_) => return None,
        };
        let chosen = ChosenPoint {
            point: object(&point).into(),
            parent: parent.map(|number| self.work.task_of(number)),
            value: None,
        };
        self.history.insert(number, chosen.clone());
        Some(chosen)
    }

    /// Returns the points in `numbers` that have an objective value, best first.
    pub(super) fn ranked(&self, numbers: Range<u32>) -> Vec<(u32, &ChosenPoint)> {
        let direction = self.work.objective.as_ref().map(|o| o.direction);
        let sign = if direction == Some(Direction::Minimize) {
            1.0
        } else {
            -1.0
        };
        let valued = self
            .history
            .range(numbers)
            .filter(|(_, c)| c.value.is_some());
        let mut ranked: Vec<_> = valued.map(|(number, chosen)| (*number, chosen)).collect();
        let loss = |chosen: &ChosenPoint| chosen.value.unwrap_or_default() * sign;
        ranked.sort_by(|a, b| loss(a.1).total_cmp(&loss(b.1)));
        ranked
    }
}
