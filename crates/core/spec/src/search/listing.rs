//! Lists the distinct points of a non-adaptive search.

use std::collections::{BTreeMap, BTreeSet};

use super::{Method, Plan};
use crate::limits::{ADAPTIVE_BEAMS_MAX, PLANNED_BYTES_MAX, PLANNED_MAX};
use crate::points::{Space, random_point};
use crate::values::{Values, identity_with, object, values};

/// Draws in a row without a new point, after which a space counts as used up.
const PATIENCE: u32 = 20_000;

/// Points in their order, within the limits.
#[derive(Default)]
pub(super) struct PointList {
    pub points: Vec<String>,
    /// How often each is there.
    known: BTreeMap<String, u32>,
    /// The parameters whose spelling makes no other point.
    by_value: Vec<String>,
    bytes: usize,
}

/// The parameters whose numbers a rule writes, so that nobody chose their spelling.
pub(super) fn of_reals(space: &Space) -> Vec<String> {
    let reals = space.iter().filter(|(_, values)| values.is_real_valued());
    reals.map(|(name, _)| name.clone()).collect()
}

impl PointList {
    /// An empty one, for points that are compared with those of this space.
    pub fn beside(space: &Space) -> Self {
        Self {
            by_value: of_reals(space),
            ..Self::default()
        }
    }

    /// Adds a point, also one that is there.
    pub fn push(&mut self, point: String) -> Result<(), String> {
        self.bytes += point.len();
        if self.points.len() >= PLANNED_MAX || self.bytes > PLANNED_BYTES_MAX {
            return Err(format!(
                "too many points: a sweep that is extended or uses a list, conditions or log_range can have at most {PLANNED_MAX} points, totalling {} MiB",
                PLANNED_BYTES_MAX >> 20
            ));
        }
        *self
            .known
            .entry(identity_with(&point, &self.by_value))
            .or_default() += 1;
        self.points.push(point);
        Ok(())
    }

    pub fn has(&self, point: &str) -> bool {
        self.known
            .contains_key(&identity_with(point, &self.by_value))
    }

    /// Adds what it lacks of these; one that they have twice is to be there twice.
    pub fn merge(&mut self, points: Vec<String>) -> Result<(), String> {
        let mut unmatched = self.known.clone();
        for point in points {
            match unmatched.get_mut(&identity_with(&point, &self.by_value)) {
                Some(left @ 1..) => *left -= 1,
                _ => self.push(point)?,
            }
        }
        Ok(())
    }

    /// Adds a point unless it is there; whether it was new.
    pub fn add(&mut self, point: String) -> Result<bool, String> {
        match self.has(&point) {
            true => Ok(false),
            false => self.push(point).map(|()| true),
        }
    }
}

impl Plan {
    /// Works out its parameters and points.
    pub(crate) fn list(&mut self, space: &Space) -> Result<(), String> {
        let given = self.given.iter().flat_map(|point| values(point));
        let names = given.map(|(name, _)| name);
        let names = names.chain(space.iter().map(|(name, _)| name.clone()));
        let names = names.chain(self.method.own_parameter().map(str::to_owned));
        let mut seen = BTreeSet::new();
        self.parameters = names.filter(|name| seen.insert(name.clone())).collect();
        if self.method.learns() && self.point_count() > ADAPTIVE_BEAMS_MAX {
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
        // Those of a Bayesian search were drawn only to know that there are so many.
        if !self.method.learns() {
            self.points = listing.points;
        }
        Ok(())
    }

    /// Every way to complete a point, the last parameter changing fastest.
    fn grid(&self, space: &Space, given: &Values, listing: &mut PointList) -> Result<(), String> {
        let mut places = vec![0; space.len()];
        loop {
            let mut next = None;
            let point = self.complete(space, given.clone(), |n, dimension| {
                if places[n] + 1 < dimension.grid_len() {
                    next = Some(n);
                }
                dimension.at(places[n])
            });
            listing.push(object(&point))?;
            let Some(next) = next else { return Ok(()) };
            places[next] += 1;
            places[next + 1..].fill(0);
        }
    }

    /// Adds random points until there are so many.
    pub(super) fn draw(
        &self,
        space: &Space,
        points: u32,
        listing: &mut PointList,
    ) -> Result<(), String> {
        let (mut index, mut misses) = (0, 0);
        // Those that are there are drawn again first.
        let patience = listing.points.len() + PATIENCE as usize;
        while listing.points.len() < points as usize {
            let is_new = listing.add(object(&self.drawn(space, index)))?;
            (index, misses) = (index + 1, if is_new { 0 } else { misses + 1 });
            if misses > patience {
                let found = listing.points.len();
                return Err(format!(
                    "the search asks for {points} points and the space has only {found}: ask for fewer, or give it more values"
                ));
            }
        }
        Ok(())
    }

    /// The n-th random point; the first are those that the file lists.
    pub(super) fn drawn(&self, space: &Space, index: u32) -> Values {
        let given = self.given.get(index as usize).map(|point| values(point));
        // The draws are the same however long the list is.
        let draw = u64::from(index).checked_sub(self.given.len() as u64);
        let mut all = random_point(space, self.seed, draw.unwrap_or(u64::from(!index)));
        self.complete(space, given.unwrap_or_default(), |n, _| {
            std::mem::take(&mut all[n].1)
        })
    }
}
