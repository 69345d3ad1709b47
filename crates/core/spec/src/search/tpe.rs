//! Bayesian search with a multivariate tree-structured Parzen estimator (J. Bergstra et al., "Algorithms for
//! Hyper-Parameter Optimization", NIPS 2011). Samples around the best points and picks the highest likelihood ratio
//! against the rest. Running, failed and valueless points count among the rest, which steers new points away from them.

use std::collections::BTreeSet;

use super::PointChooser;
use crate::limits::ADAPTIVE_BEAMS_MAX;
use crate::random::{Random, exp, ln};
use crate::sweep::Dimension;
use crate::values::{Values, get, identity, object, values};

/// Number of results required before the model replaces random sampling.
const STARTUP_RESULTS: usize = 6;
const CANDIDATES: usize = 24;
/// Size of the good set, as (divisor of the result count, maximum).
const GOOD_SET_SIZE: (usize, usize) = (7, 25);
/// Maximum number of other points to consider, newest first. Bounded because the leader chooses
/// points between commits.
const OTHERS_MAX: usize = 300;

/// A point with each parameter scaled to the range 0 to 1, or `None` if the parameter is inactive.
type UnitPoint = Vec<Option<f64>>;

pub(super) fn choose(c: &PointChooser<'_>, number: u32, random: &mut Random) -> Values {
    // After an extension the file may have its parameters in another order.
    let key = |point: &str| {
        if c.plan.revision > 0 {
            identity(point)
        } else {
            point.to_owned()
        }
    };
    let taken: BTreeSet<String> = c
        .history
        .values()
        .map(|chosen| key(&chosen.point))
        .collect();
    // The file may list a point with its parameters in another order.
    let given: Vec<UnitPoint> = c
        .plan
        .given
        .iter()
        .map(|point| units(c, &values(point)))
        .collect();
    let is_new =
        |point: &Values| !taken.contains(&key(&object(point))) && !given.contains(&units(c, point));
    // An extension may have added points to the list.
    let mut listed = (0..)
        .take(given.len())
        .map(|n| c.plan.sample_point(c.space, n));
    if let Some(point) = listed.find(|point| !taken.contains(&key(&object(point)))) {
        return point;
    }
    let suggested = candidates(c, random).into_iter().find(is_new);
    let mut drawn =
        (number..number + 3 * ADAPTIVE_BEAMS_MAX).map(|n| c.plan.sample_point(c.space, n));
    let found = suggested.or_else(|| drawn.find(is_new));
    found.unwrap_or_else(|| c.plan.sample_point(c.space, number))
}

/// Samples candidate points and returns the most promising first.
fn candidates(c: &PointChooser<'_>, random: &mut Random) -> Vec<Values> {
    let mut best = c.ranked(0..u32::MAX);
    let result_count = best.len();
    if result_count < STARTUP_RESULTS {
        return Vec::new();
    }
    best.truncate(result_count.div_ceil(GOOD_SET_SIZE.0).min(GOOD_SET_SIZE.1));
    let kernels: Vec<Kernel> = c
        .space
        .iter()
        .map(|(_, d)| Kernel::of(d, result_count))
        .collect();
    let others = c.history.iter().rev();
    let others = others.filter(|(n, _)| best.iter().all(|(good, _)| good != *n));
    let others = others
        .take(OTHERS_MAX)
        .map(|(_, other)| units(c, &values(&other.point)));
    let others: Vec<UnitPoint> = others.collect();
    let good: Vec<UnitPoint> = best
        .iter()
        .map(|(_, one)| units(c, &values(&one.point)))
        .collect();
    let candidate = |_| {
        // Favour better points, and occasionally sample from the whole space.
        let all = good.len() as u64 + 1;
        let around = good.get(random.below(all).min(random.below(all)) as usize);
        let point = c.plan.complete(c.space, Vec::new(), |n, dimension| {
            dimension.at_unit(kernels[n].draw(around.and_then(|units| units[n]), random))
        });
        let at = units(c, &point);
        (
            log_density(&kernels, &good, &at) - log_density(&kernels, &others, &at),
            point,
        )
    };
    let mut all: Vec<(f64, Values)> = (0..CANDIDATES).map(candidate).collect();
    all.sort_by(|a, b| b.0.total_cmp(&a.0));
    all.into_iter().map(|(_, point)| point).collect()
}

fn units(c: &PointChooser<'_>, point: &Values) -> UnitPoint {
    let unit = |(name, dimension): &(String, Dimension)| {
        let value = get(point, name).filter(|_| c.plan.unmet(name, point).is_none());
        dimension.unit_of(value?)
    };
    c.space.iter().map(unit).collect()
}

/// Returns the log density, up to a constant, of a mixture of one kernel per point and a uniform prior.
fn log_density(kernels: &[Kernel], points: &[UnitPoint], at: &UnitPoint) -> f64 {
    let around = |point: &UnitPoint| {
        let each = kernels.iter().zip(point.iter().zip(at));
        each.filter_map(|(kernel, (a, b))| Some(kernel.log_density((*a)? - (*b)?)))
            .sum::<f64>()
    };
    let logs: Vec<f64> = points.iter().map(around).chain([0.0]).collect();
    let max_log = logs.iter().copied().fold(0.0, f64::max);
    let near = logs.iter().filter(|log| **log > max_log - 30.0);
    max_log + ln(near.map(|log| exp(log - max_log)).sum())
}

/// The distribution of one parameter around an observed value.
enum Kernel {
    /// A Gaussian: its standard deviation and the logarithm of its peak density.
    Gaussian(f64, f64),
    /// A categorical kernel: the log densities of the same category and of any other.
    Categorical(f64, f64),
}

/// Probability of resampling a categorical value.
const RESAMPLE_PROBABILITY: f64 = 0.4;

impl Kernel {
    /// Creates a kernel that narrows as the number of results grows.
    fn of(dimension: &Dimension, result_count: usize) -> Self {
        let values = dimension.grid_len() as f64;
        if !dimension.is_ordered() {
            return Self::Categorical(
                ln(RESAMPLE_PROBABILITY + (1.0 - RESAMPLE_PROBABILITY) * values),
                ln(RESAMPLE_PROBABILITY),
            );
        }
        let min_width = match dimension {
            Dimension::Uniform { .. } | Dimension::LogUniform { .. } => 0.0,
            // Keep neighbouring discrete values reachable.
            _ => 0.5 / values,
        };
        let width = (0.5 / (result_count as f64).sqrt()).max(min_width);
        Self::Gaussian(width, -ln(width * std::f64::consts::TAU.sqrt()))
    }

    fn log_density(&self, distance: f64) -> f64 {
        match self {
            Self::Gaussian(width, height) => height - 0.5 * (distance / width) * (distance / width),
            Self::Categorical(same, _) if distance == 0.0 => *same,
            Self::Categorical(_, other) => *other,
        }
    }

    fn draw(&self, around: Option<f64>, random: &mut Random) -> f64 {
        match (self, around) {
            (Self::Gaussian(width, _), Some(around)) => {
                // The sum of twelve uniform samples is approximately normal. Reflect values that
                // fall outside the range.
                let normal = (0..12).map(|_| random.unit()).sum::<f64>() - 6.0;
                let unit = (around.clamp(0.0, 1.0) + width * normal).abs();
                unit.min(2.0 - unit).clamp(0.0, 1.0)
            }
            (Self::Categorical(..), Some(around)) if random.unit() >= RESAMPLE_PROBABILITY => {
                around
            }
            _ => random.unit(),
        }
    }
}
