//! Population based training (M. Jaderberg et al., "Population Based Training of Neural Networks", 2017). Each
//! generation of a member is a beam that resumes from its checkpoint. The worst quarter and members without a value
//! instead copy a member of the best quarter and mutate its parameters.

use serde::{Deserialize, Serialize};

use super::PointChooser;
use crate::random::Random;
use crate::sweep::Dimension;
use crate::values::{Values, get, values};

/// The parameter that counts them, from 1.
pub(super) const GENERATION: &str = "generation";
/// How often a parameter is drawn anew rather than moved.
const ANEW: f64 = 0.25;
/// How far it is moved at most, of its whole range.
const MOVE: f64 = 0.15;

/// Its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Population {
    /// Members.
    pub size: u32,
    /// Beams of each member, one after the other.
    pub generations: u32,
    /// The parameters that can change under a checkpoint.
    pub mutate: Vec<String>,
}

impl Population {
    /// The point of a beam, and the beam that it goes on from.
    pub(super) fn choose(
        &self,
        c: &PointChooser<'_>,
        number: u32,
        random: &mut Random,
    ) -> (Values, Option<u32>) {
        let size = self.size.max(1);
        let generation = number / size;
        // Where a whole generation failed, the one before it has the checkpoints.
        let mut before = (0..generation)
            .rev()
            .map(|g| c.ranked(g * size..(g + 1) * size));
        let (mut point, parent) = match before.find(|ranked| !ranked.is_empty()) {
            None => (c.plan.drawn(c.space, number), None),
            Some(ranked) => {
                let quarter = (size as usize).div_ceil(4);
                let last_kept = (size as usize - quarter).clamp(1, ranked.len()) - 1;
                let own = ranked.iter().position(|(n, _)| n % size == number % size);
                let stays =
                    |at: &usize| *at <= last_kept || ranked[*at].1.value == ranked[0].1.value;
                match own.filter(stays) {
                    Some(at) => (values(&ranked[at].1.point), Some(ranked[at].0)),
                    None => {
                        let (parent, better) =
                            ranked[random.below(quarter.min(ranked.len()) as u64) as usize];
                        (
                            self.mutated(c, &values(&better.point), random),
                            Some(parent),
                        )
                    }
                }
            }
        };
        // An extension may have changed the space.
        if parent.is_some() && c.plan.revision > 0 {
            point = fitted(c, &point, &self.mutate, random);
        }
        let parents = parent.and_then(|parent| c.history.get(&parent));
        let before_it =
            parents.and_then(|p| get(&values(&p.point), GENERATION)?.parse::<u32>().ok());
        // It says how often the model was trained, also after generations that failed.
        let generation = before_it.unwrap_or(0);
        point.retain(|(name, _)| name != GENERATION);
        point.push((GENERATION.to_owned(), (generation + 1).to_string()));
        (point, parent)
    }

    fn mutated(&self, c: &PointChooser<'_>, parent: &Values, random: &mut Random) -> Values {
        c.plan.complete(c.space, Vec::new(), |n, dimension| {
            let name = &c.space[n].0;
            match get(parent, name) {
                Some(value) if !self.mutate.contains(name) => value.to_owned(),
                value => moved(dimension, value, random).unwrap_or_else(|| dimension.draw(random)),
            }
        })
    }
}

/// A point with the nearest values that the space has. What the file lists stays, and so does what a checkpoint depends on, unless the
/// file fixes it.
fn fitted(c: &PointChooser<'_>, point: &Values, mutate: &[String], random: &mut Random) -> Values {
    c.plan.complete(c.space, Vec::new(), |n, dimension| {
        let name = &c.space[n].0;
        let value = get(point, name);
        let is_listed = c
            .plan
            .given
            .iter()
            .any(|given| get(&values(given), name) == value);
        let is_fixed = matches!(dimension, Dimension::Choice(all) if all.len() == 1);
        if let Some(value) = value.filter(|_| is_listed || !(is_fixed || mutate.contains(name))) {
            return value.to_owned();
        }
        match value.and_then(|value| Some((value, dimension.unit_of(value)?))) {
            Some((value, 0.0..=1.0)) => value.to_owned(),
            Some((_, unit)) => dimension.at_unit(unit.clamp(0.0, 1.0)),
            None => dimension.draw(random),
        }
    })
}

fn moved(dimension: &Dimension, value: Option<&str>, random: &mut Random) -> Option<String> {
    let unit = dimension.unit_of(value?)?;
    // Of single values at least to a neighbour, and away from an end that it is at.
    let least = match dimension {
        Dimension::Choice(_) | Dimension::Range { .. } => 1.0 / dimension.grid_len() as f64,
        _ => 0.0,
    };
    let step = MOVE * (2.0 * random.unit() - 1.0);
    let step = step.abs().max(least).copysign(step);
    let turns = least > 0.0 && !(0.0..=1.0).contains(&(unit + step));
    let to = (if turns { unit - step } else { unit + step }).clamp(0.0, 1.0);
    (dimension.is_ordered() && random.unit() >= ANEW).then(|| dimension.at_unit(to))
}
