//! Enumerates the points (parameter combinations) of a sweep's search space. Point `i` must never
//! change, because results are stored by index.

use serde_json::Value;

use crate::random::{Random, exp, ln, shuffled};
use crate::search::Method;
use crate::sweep::{Dimension, Search, SweepWork};
use crate::values::{self, Values};

/// One value for each parameter, in the order of the file.
pub type Point = Vec<(String, Value)>;

/// Parameters by name, in the order of the file.
pub(crate) type Space = [(String, Dimension)];

impl SweepWork {
    /// Returns the point at `index`. `None` if it is out of range, or for an adaptive search, whose
    /// points are stored in the state.
    pub fn point(&self, index: u32) -> Option<Point> {
        let each = self.values(index)?.into_iter();
        Some(each.map(|(name, text)| (name, value_of(&text))).collect())
    }

    /// Returns the point at `index` as a JSON object, with numbers spelled as in the spec file.
    pub fn point_text(&self, index: u32) -> Option<String> {
        self.values(index).map(|point| values::object(&point))
    }

    pub(crate) fn values(&self, index: u32) -> Option<Values> {
        if index >= self.point_count() {
            return None;
        }
        match &self.search {
            Search::Grid => Some(grid_point(&self.space, index.into())),
            Search::Random { seed, .. } => Some(random_point(&self.space, *seed, index.into())),
            Search::Planned(plan) => plan
                .points
                .get(index as usize)
                .map(|text| values::values(text)),
        }
    }

    /// Returns a warning if the search requests more points than the space contains.
    pub fn repeated_points_warning(&self) -> Option<String> {
        let points = match &self.search {
            Search::Random { points, .. } => *points,
            Search::Planned(plan) if matches!(plan.method, Method::Hyperband(_)) => {
                plan.runnable_beams(0)?
            }
            Search::Grid | Search::Planned(_) => return None,
        };
        let total = combination_count(&self.space).filter(|total| *total < u64::from(points))?;
        Some(format!(
            "the search asks for {points} points and the space has only {total}, so points are repeated; `search: grid` runs each once"
        ))
    }
}

/// The n-th point of a random search.
pub(crate) fn random_point(space: &Space, seed: u64, index: u64) -> Values {
    match combination_count(space) {
        // Sample without replacement until the space is exhausted.
        Some(total) => grid_point(space, shuffled(index % total, total, seed)),
        None => {
            let mut random = Random::new(seed, index);
            let draw = |(name, d): &(String, Dimension)| (name.clone(), d.draw(&mut random));
            space.iter().map(draw).collect()
        }
    }
}

/// The number of all combinations, if they are equally likely and fit 63 bits.
pub(crate) fn combination_count(space: &Space) -> Option<u64> {
    space.iter().try_fold(1u64, |n, (_, d)| match d {
        Dimension::Choice(_) | Dimension::Range { .. } => {
            n.checked_mul(d.grid_len()).filter(|n| *n < 1 << 62)
        }
        Dimension::Uniform { .. } | Dimension::LogUniform { .. } | Dimension::LogRange { .. } => {
            None
        }
    })
}

/// A combination by its number, the last parameter changing fastest.
fn grid_point(space: &Space, mut index: u64) -> Values {
    let mut point = Vec::with_capacity(space.len());
    for (name, dimension) in space.iter().rev() {
        let n = dimension.grid_len().max(1);
        point.push((name.clone(), dimension.at(index % n)));
        index /= n;
    }
    point.reverse();
    point
}

impl Dimension {
    /// The value at grid index `i`.
    pub(crate) fn at(&self, i: u64) -> String {
        match self {
            Self::Choice(values) => {
                let value = usize::try_from(i).ok().and_then(|i| values.get(i));
                value.map_or("null", String::as_str).to_owned()
            }
            Self::Range { from, step, .. } => {
                let i = i64::try_from(i).unwrap_or(i64::MAX);
                from.saturating_add(step.saturating_mul(i)).to_string()
            }
            Self::LogRange { from, .. } => u64::from(*from).saturating_add(i).to_string(),
            Self::Uniform { steps, .. } | Self::LogUniform { steps, .. } => {
                self.at_unit(step_fraction(i, steps.unwrap_or(1)))
            }
        }
    }

    /// Draws a random value.
    pub(crate) fn draw(&self, random: &mut Random) -> String {
        match self {
            Self::Choice(_) | Self::Range { .. } => self.at(random.below(self.grid_len().max(1))),
            _ => self.at_unit(random.unit()),
        }
    }

    /// Maps a position from 0 to 1 to a value between the first and the last.
    pub(crate) fn at_unit(&self, unit: f64) -> String {
        match self {
            Self::Choice(_) | Self::Range { .. } => {
                let total = self.grid_len().max(1);
                self.at(((unit * total as f64) as u64).min(total - 1))
            }
            Self::Uniform { low, high, .. } => uniform(*low, *high, unit).to_string(),
            Self::LogUniform { low, high, .. } => log_uniform(*low, *high, unit).to_string(),
            Self::LogRange { from, to } => {
                let (low, high) = log_bounds(*from, *to);
                let value = exp(low + (high - low) * unit).round() as u32;
                value.max(*from).min(*to).to_string()
            }
        }
    }

    /// The inverse of `at_unit`. Out-of-range numbers map below 0 or above 1, and impossible values to `None`.
    pub(crate) fn unit_of(&self, value: &str) -> Option<f64> {
        let number = value.parse::<f64>().ok();
        let log = || number.filter(|n| *n > 0.0).map(ln);
        let (x, (low, high)) = match self {
            Self::Choice(all) => {
                let position = all.iter().position(|known| known == value)?;
                (position as f64 + 0.5, (0.0, all.len() as f64))
            }
            Self::Range { from, step, .. } => {
                let position = (number? - *from as f64) / *step as f64;
                (position + 0.5, (0.0, self.grid_len() as f64))
            }
            Self::Uniform { low, high, .. } => (number?, (*low, *high)),
            Self::LogUniform { low, high, .. } => (log()?, (ln(*low), ln(*high))),
            Self::LogRange { from, to } => (log()?, log_bounds(*from, *to)),
        };
        Some((x - low) / (high - low)).filter(|unit| unit.is_finite())
    }

    /// Whether the dimension is real-valued. A range with `step` is stored as a choice, and is
    /// recognised by its evenly spaced floating-point values.
    pub(crate) fn is_real_valued(&self) -> bool {
        let Self::Choice(values) = self else {
            return matches!(self, Self::Uniform { .. } | Self::LogUniform { .. });
        };
        let real = |text: &String| {
            let number: f64 = text.parse().ok()?;
            (serde_json::Number::from_f64(number)?.to_string() == *text).then_some(number)
        };
        let all: Option<Vec<f64>> = values.iter().map(real).collect();
        let Some(all @ [first, second, _, ..]) = all.as_deref() else {
            return false;
        };
        let step = second - first;
        all.windows(2)
            .all(|two| (two[1] - two[0] - step).abs() < step * 1e-6)
    }

    /// Whether adjacent values are similar, which holds for sorted numbers but not for names.
    pub(crate) fn is_ordered(&self) -> bool {
        let Self::Choice(values) = self else {
            return true;
        };
        let numbers: Option<Vec<f64>> = values.iter().map(|v| v.parse().ok()).collect();
        numbers.is_some_and(|n| n.len() > 2 && (n.is_sorted() || n.iter().rev().is_sorted()))
    }
}

/// The logarithms of the bounds of the real interval that rounds to `from..=to`.
fn log_bounds(from: u32, to: u32) -> (f64, f64) {
    (ln(f64::from(from.max(1)) - 0.5), ln(f64::from(to) + 0.5))
}

/// Parses a choice value that is stored as JSON text.
pub(crate) fn value_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::from(text))
}

/// The position of step `i` of `steps`, from 0 to 1.
fn step_fraction(i: u64, steps: u32) -> f64 {
    match steps {
        0 | 1 => 0.0,
        n => f64::from(u32::try_from(i).unwrap_or(u32::MAX)) / f64::from(n - 1),
    }
}

fn uniform(low: f64, high: f64, fraction: f64) -> Value {
    rounded(low * (1.0 - fraction) + high * fraction, low, high)
}

fn log_uniform(low: f64, high: f64, fraction: f64) -> Value {
    let (from, to) = (ln(low), ln(high));
    rounded(exp(from * (1.0 - fraction) + to * fraction), low, high)
}

/// Rounds to six significant digits, so that values are easy to read and retype. Uses more digits
/// if the bounds are very close.
fn rounded(x: f64, low: f64, high: f64) -> Value {
    let close = high - low < 1e-3 * low.abs().max(high.abs());
    let digits = if close { 14 } else { 5 };
    let short: f64 = format!("{x:.digits$e}").parse().unwrap_or(x);
    // Adding zero normalises -0 to 0.
    Value::from(short.clamp(low, high) + 0.0)
}
