//! Population based training (M. Jaderberg et al., "Population Based Training of Neural Networks", 2017). Each
//! generation of a member is a beam that resumes from its checkpoint. The worst quarter and members without a value
//! instead copy a member of the best quarter and mutate its parameters.

use serde::{Deserialize, Serialize};

use super::PointChooser;
use crate::random::Random;
use crate::sweep::Dimension;
use crate::values::{Values, get, values};

/// The parameter that holds the generation number, starting at 1.
pub(super) const GENERATION: &str = "generation";
/// Probability of resampling a parameter instead of perturbing it.
const RESAMPLE_PROBABILITY: f64 = 0.25;
/// Maximum perturbation, as a fraction of the parameter's range.
const PERTURBATION_MAX: f64 = 0.15;

/// Settings for population based training.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Population {
    /// Number of members.
    pub size: u32,
    /// Number of consecutive beams (trials) per member.
    pub generations: u32,
    /// The parameters that may change when resuming from a checkpoint.
    pub mutate: Vec<String>,
}

impl Population {
    /// Returns a beam's point and the parent beam that it resumes from.
    pub(super) fn choose(
        &self,
        c: &PointChooser<'_>,
        number: u32,
        random: &mut Random,
    ) -> (Values, Option<u32>) {
        let size = self.size.max(1);
        let generation = number / size;
        // If a whole generation failed, use the checkpoints of the one before it.
        let mut before = (0..generation)
            .rev()
            .map(|g| c.ranked(g * size..(g + 1) * size));
        let (mut point, parent) = match before.find(|ranked| !ranked.is_empty()) {
            None => (c.plan.sample_point(c.space, number), None),
            Some(ranked) => {
                let quarter = (size as usize).div_ceil(4);
                let last_kept = (size as usize - quarter).clamp(1, ranked.len()) - 1;
                let rank = ranked.iter().position(|(n, _)| n % size == number % size);
                let survives =
                    |at: &usize| *at <= last_kept || ranked[*at].1.value == ranked[0].1.value;
                match rank.filter(survives) {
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
            point = clamp_to_space(c, &point, &self.mutate, random);
        }
        let parent_point = parent.and_then(|parent| c.history.get(&parent));
        let parent_generation =
            parent_point.and_then(|p| get(&values(&p.point), GENERATION)?.parse::<u32>().ok());
        // Count from the parent, so that the number reflects actual training even after failed generations.
        let generation = parent_generation.unwrap_or(0);
        point.retain(|(name, _)| name != GENERATION);
        point.push((GENERATION.to_owned(), (generation + 1).to_string()));
        (point, parent)
    }

    fn mutated(&self, c: &PointChooser<'_>, parent: &Values, random: &mut Random) -> Values {
        c.plan.complete(c.space, Vec::new(), |n, dimension| {
            let name = &c.space[n].0;
            match get(parent, name) {
                Some(value) if !self.mutate.contains(name) => value.to_owned(),
                value => {
                    perturb(dimension, value, random).unwrap_or_else(|| dimension.draw(random))
                }
            }
        })
    }
}

/// Clamps a point to the current space. Listed values are kept. So are immutable parameters, which
/// checkpoints depend on, unless the spec pins them to one value.
fn clamp_to_space(
    c: &PointChooser<'_>,
    point: &Values,
    mutate: &[String],
    random: &mut Random,
) -> Values {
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

fn perturb(dimension: &Dimension, value: Option<&str>, random: &mut Random) -> Option<String> {
    let unit = dimension.unit_of(value?)?;
    // Move a discrete value at least to its neighbour, and reverse direction at a boundary.
    let min_step = match dimension {
        Dimension::Choice(_) | Dimension::Range { .. } => 1.0 / dimension.grid_len() as f64,
        _ => 0.0,
    };
    let step = PERTURBATION_MAX * (2.0 * random.unit() - 1.0);
    let step = step.abs().max(min_step).copysign(step);
    let reverses = min_step > 0.0 && !(0.0..=1.0).contains(&(unit + step));
    let to = (if reverses { unit - step } else { unit + step }).clamp(0.0, 1.0);
    (dimension.is_ordered() && random.unit() >= RESAMPLE_PROBABILITY).then(|| dimension.at_unit(to))
}
