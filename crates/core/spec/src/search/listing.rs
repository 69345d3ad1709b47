//! Lists the distinct points of a non-adaptive search.

use std::collections::{BTreeMap, BTreeSet};

use super::{Method, Plan};
use crate::limits::{ADAPTIVE_BEAMS_MAX, PLANNED_BYTES_MAX, PLANNED_MAX};
use crate::points::{Space, random_point};
use crate::values::{Values, identity_with, object, values};

/// Number of consecutive duplicate samples after which a space is considered exhausted.
const DUPLICATES_MAX: u32 = 20_000;

/// An ordered list of points with limits on count and size.
#[derive(Default)]
pub(super) struct PointList {
    pub points: Vec<String>,
    /// Number of occurrences of each point.
    counts: BTreeMap<String, u32>,
    /// Parameters that are compared by numeric value rather than by spelling.
    by_value: Vec<String>,
    bytes: usize,
}

/// Returns the real-valued parameters. Their values are generated, so their spelling is not significant.
pub(super) fn real_parameters(space: &Space) -> Vec<String> {
    let reals = space.iter().filter(|(_, values)| values.is_real_valued());
    reals.map(|(name, _)| name.clone()).collect()
}

impl PointList {
    /// Creates an empty list that compares points according to `space`.
    pub fn for_space(space: &Space) -> Self {
        Self {
            by_value: real_parameters(space),
            ..Self::default()
        }
    }

    /// Appends a point, even if it is a duplicate.
    pub fn push(&mut self, point: String) -> Result<(), String> {
        self.bytes += point.len();
        if self.points.len() >= PLANNED_MAX || self.bytes > PLANNED_BYTES_MAX {
            return Err(format!(
                "too many points: a sweep that is extended or uses a list, conditions or log_range can have at most {PLANNED_MAX} points, totalling {} MiB",
                PLANNED_BYTES_MAX >> 20
            ));
        }
        *self
            .counts
            .entry(identity_with(&point, &self.by_value))
            .or_default() += 1;
        self.points.push(point);
        Ok(())
    }

    pub fn has(&self, point: &str) -> bool {
        self.counts
            .contains_key(&identity_with(point, &self.by_value))
    }

    /// Appends the missing points as a multiset union: a point that occurs twice in `points` is listed twice.
    pub fn merge(&mut self, points: Vec<String>) -> Result<(), String> {
        let mut unmatched = self.counts.clone();
        for point in points {
            match unmatched.get_mut(&identity_with(&point, &self.by_value)) {
                Some(left @ 1..) => *left -= 1,
                _ => self.push(point)?,
            }
        }
        Ok(())
    }

    /// Appends a point if it is new, and returns whether it was.
    pub fn add(&mut self, point: String) -> Result<bool, String> {
        match self.has(&point) {
            true => Ok(false),
            false => self.push(point).map(|()| true),
        }
    }
}

impl Plan {
    /// Computes the plan's parameter names and points.
    pub(crate) fn list(&mut self, space: &Space) -> Result<(), String> {
        let given = self.given.iter().flat_map(|point| values(point));
        let names = given.map(|(name, _)| name);
        let names = names.chain(space.iter().map(|(name, _)| name.clone()));
        let names = names.chain(self.method.injected_parameter().map(str::to_owned));
        let mut seen = BTreeSet::new();
        self.parameters = names.filter(|name| seen.insert(name.clone())).collect();
        if self.method.is_adaptive() && self.point_count() > ADAPTIVE_BEAMS_MAX {
            let beams = self.point_count();
            return Err(format!(
                "{beams} beams; an adaptive search can have at most {ADAPTIVE_BEAMS_MAX}"
            ));
        }
        let mut listing = PointList::default();
        match self.method {
            Method::Grid if self.given.is_empty() => self.grid(space, &Vec::new(), &mut listing)?,
            Method::Grid => {
                for point in &self.given {
                    self.grid(space, &values(point), &mut listing)?;
                }
            }
            Method::Random(points) | Method::Bayes(points) => {
                self.draw(space, points, &mut listing)?
            }
            Method::Hyperband(_) | Method::Population(_) => {}
        }
        // A Bayesian search sampled its points only to check that the space is large enough.
        if !self.method.is_adaptive() {
            self.points = listing.points;
        }
        Ok(())
    }

    /// Lists every completion of `given`, with the last parameter changing fastest.
    fn grid(&self, space: &Space, given: &Values, listing: &mut PointList) -> Result<(), String> {
        let mut indices = vec![0; space.len()];
        loop {
            let mut next = None;
            let point = self.complete(space, given.clone(), |n, dimension| {
                if indices[n] + 1 < dimension.grid_len() {
                    next = Some(n);
                }
                dimension.at(indices[n])
            });
            listing.push(object(&point))?;
            let Some(next) = next else { return Ok(()) };
            indices[next] += 1;
            indices[next + 1..].fill(0);
        }
    }

    /// Adds distinct random points until the list has `points` entries.
    pub(super) fn draw(
        &self,
        space: &Space,
        points: u32,
        listing: &mut PointList,
    ) -> Result<(), String> {
        let (mut index, mut misses) = (0, 0);
        // Sampling restarts at index 0, so it first repeats the existing points.
        let misses_max = listing.points.len() + DUPLICATES_MAX as usize;
        while listing.points.len() < points as usize {
            let is_new = listing.add(object(&self.sample_point(space, index)))?;
            (index, misses) = (index + 1, if is_new { 0 } else { misses + 1 });
            if misses > misses_max {
                let found = listing.points.len();
                return Err(format!(
                    "the search asks for {points} points and the space has only {found}: ask for fewer, or give it more values"
                ));
            }
        }
        Ok(())
    }

    /// Returns the random point at `index`. Points listed in the spec file come first.
    pub(super) fn sample_point(&self, space: &Space, index: u32) -> Values {
        let given = self.given.get(index as usize).map(|point| values(point));
        // Keep the samples independent of the list's length.
        let draw = u64::from(index).checked_sub(self.given.len() as u64);
        let mut sampled = random_point(space, self.seed, draw.unwrap_or(u64::from(!index)));
        self.complete(space, given.unwrap_or_default(), |n, _| {
            std::mem::take(&mut sampled[n].1)
        })
    }
}
