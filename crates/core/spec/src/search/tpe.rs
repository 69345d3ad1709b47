//! Bayesian search with a multivariate tree-structured Parzen estimator (J. Bergstra et al., "Algorithms for
//! Hyper-Parameter Optimization", NIPS 2011). Samples around the best points and picks the highest likelihood ratio
//! against the rest. Running, failed and valueless points count among the rest, which steers new points away from them.

use std::collections::BTreeSet;

use super::PointChooser;
use crate::limits::ADAPTIVE_BEAMS_MAX;
use crate::random::{Random, exp, ln};
use crate::sweep::Dimension;
use crate::values::{Values, get, identity, object, values};

/// Values that are needed before anything is learnt from them.
const STARTUP: usize = 6;
const CANDIDATES: usize = 24;
/// One in so many points is good, up to a number.
const GOOD: (usize, usize) = (7, 25);
/// Most other points that are looked at, the newest: the leader chooses between two commits.
const OTHERS_MAX: usize = 300;

/// A point with each parameter from 0 to 1; `None` where it is not searched.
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
    // An extension may have listed more.
    let mut listed = (0..).take(given.len()).map(|n| c.plan.drawn(c.space, n));
    if let Some(point) = listed.find(|point| !taken.contains(&key(&object(point)))) {
        return point;
    }
    let learnt = candidates(c, random).into_iter().find(is_new);
    let mut drawn = (number..number + 3 * ADAPTIVE_BEAMS_MAX).map(|n| c.plan.drawn(c.space, n));
    let found = learnt.or_else(|| drawn.find(is_new));
    found.unwrap_or_else(|| c.plan.drawn(c.space, number))
}

/// Points that promise much, the most first.
fn candidates(c: &PointChooser<'_>, random: &mut Random) -> Vec<Values> {
    let mut best = c.ranked(0..u32::MAX);
    let known = best.len();
    if known < STARTUP {
        return Vec::new();
    }
    best.truncate(known.div_ceil(GOOD.0).min(GOOD.1));
    let kernels: Vec<Kernel> = c.space.iter().map(|(_, d)| Kernel::of(d, known)).collect();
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
        // The better more often, and now and then anywhere.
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

/// Of a mixture of one kernel around each point and of an even spread, but for a constant.
fn log_density(kernels: &[Kernel], points: &[UnitPoint], at: &UnitPoint) -> f64 {
    let around = |point: &UnitPoint| {
        let each = kernels.iter().zip(point.iter().zip(at));
        each.filter_map(|(kernel, (a, b))| Some(kernel.log_density((*a)? - (*b)?)))
            .sum::<f64>()
    };
    let logs: Vec<f64> = points.iter().map(around).chain([0.0]).collect();
    let most = logs.iter().copied().fold(0.0, f64::max);
    let near = logs.iter().filter(|log| **log > most - 30.0);
    most + ln(near.map(|log| exp(log - most)).sum())
}

/// How one parameter is spread around a value.
enum Kernel {
    /// A bell of this width, with the logarithm of its height.
    Bell(f64, f64),
    /// One of some names: the logarithms of the densities of the same one and of another.
    Names(f64, f64),
}

/// How often a name is drawn anew.
const ANEW: f64 = 0.4;

impl Kernel {
    /// The more points are `known`, the narrower.
    fn of(dimension: &Dimension, known: usize) -> Self {
        let values = dimension.grid_len() as f64;
        if !dimension.is_ordered() {
            return Self::Names(ln(ANEW + (1.0 - ANEW) * values), ln(ANEW));
        }
        let least = match dimension {
            Dimension::Uniform { .. } | Dimension::LogUniform { .. } => 0.0,
            // Neighbours stay within reach.
            _ => 0.5 / values,
        };
        let width = (0.5 / (known as f64).sqrt()).max(least);
        Self::Bell(width, -ln(width * std::f64::consts::TAU.sqrt()))
    }

    fn log_density(&self, distance: f64) -> f64 {
        match self {
            Self::Bell(width, height) => height - 0.5 * (distance / width) * (distance / width),
            Self::Names(same, _) if distance == 0.0 => *same,
            Self::Names(_, other) => *other,
        }
    }

    fn draw(&self, around: Option<f64>, random: &mut Random) -> f64 {
        match (self, around) {
            (Self::Bell(width, _), Some(around)) => {
                // Twelve even draws sum up to nearly a normal one; what falls beyond an end is mirrored there.
                let normal = (0..12).map(|_| random.unit()).sum::<f64>() - 6.0;
                let unit = (around.clamp(0.0, 1.0) + width * normal).abs();
                unit.min(2.0 - unit).clamp(0.0, 1.0)
            }
            (Self::Names(..), Some(around)) if random.unit() >= ANEW => around,
            _ => random.unit(),
        }
    }
}
