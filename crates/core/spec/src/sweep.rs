//! The sweep spec: search space, runners, objective, early stopping and aggregate.

use serde::{Deserialize, Serialize};

use crate::{FileSpec, Plan};

/// The tasks of a sweep. Beam (trial) `i` runs point `i / runners` with runner `i % runners`. The
/// aggregate, if any, follows the beams, and keeps its index when beams are added later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SweepWork {
    /// The programs that run each point; at least one. A sweep with a top-level `script:` or
    /// `command:` has a single runner named `main`.
    pub runners: Vec<Runner>,
    /// The search space, in spec file order. An empty space has one point without parameters.
    pub space: Vec<(String, Dimension)>,
    /// The search strategy.
    pub search: Search,
    /// The metric that ranks beams.
    pub objective: Option<Objective>,
    /// The rule for stopping unpromising beams early.
    pub early_stop: Option<EarlyStop>,
    /// A final task that runs over all results.
    pub aggregate: Option<Aggregate>,
    /// A copy of [`crate::Project::repeat`], which is the stored value. Each pair of point and
    /// runner becomes this many consecutive beams, one per seed.
    #[serde(default)]
    pub repeat: prism_types::Detached<u32>,
}

/// A program that evaluates a point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Runner {
    /// Runner name, unique within the sweep.
    pub name: String,
    /// Program and arguments, with `{parameter}` placeholders.
    pub command: Vec<String>,
    /// Files only for this runner.
    pub files: Vec<FileSpec>,
}

/// One parameter's values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Dimension {
    /// One of these JSON scalars, each kept as its JSON text.
    Choice(Vec<String>),
    /// An inclusive range of integers.
    Range {
        /// Lower bound.
        from: i64,
        /// Upper bound.
        to: i64,
        /// Step, at least 1.
        step: i64,
    },
    /// A uniformly distributed real number. A grid search takes `steps` evenly spaced values.
    Uniform {
        /// Lower bound.
        low: f64,
        /// Upper bound.
        high: f64,
        /// Number of grid values. Required for a grid search.
        steps: Option<u32>,
    },
    /// A log-uniformly distributed real number.
    LogUniform {
        /// Lower bound, above 0.
        low: f64,
        /// Upper bound.
        high: f64,
        /// Number of grid values. Required for a grid search.
        steps: Option<u32>,
    },
    /// An inclusive range of integers, sampled log-uniformly.
    LogRange {
        /// Lower bound, at least 1.
        from: u32,
        /// Upper bound.
        to: u32,
    },
}

/// The strategy for choosing points.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Search {
    /// Every combination, the last parameter changing fastest.
    Grid,
    /// Random search. A given seed always produces the same points.
    Random {
        /// Number of points.
        points: u32,
        /// Seed.
        seed: u64,
    },
    /// A search whose points cannot be computed from their index alone.
    Planned(Box<Plan>),
}

/// The direction in which a metric is optimised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Higher is better.
    Maximize,
    /// Lower is better.
    Minimize,
}

/// The result field to optimise, and the direction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Objective {
    /// Whether to maximise or minimise.
    pub direction: Direction,
    /// Field of the beam's JSON result.
    pub metric: String,
}

/// A rule for stopping unpromising beams early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlyStop {
    /// Successive halving.
    Halving(Halving),
    /// Asynchronous Hyperband: successive halving in brackets, each of which starts comparing one
    /// rung later than the previous one.
    Hyperband(Halving),
}

impl EarlyStop {
    /// The successive halving settings of either rule.
    pub fn halving(&self) -> &Halving {
        let (Self::Halving(halving) | Self::Hyperband(halving)) = self;
        halving
    }

    /// The bracket of a beam, which is also the first rung at which it can be stopped. Each bracket has `1/factor` as many beams as the
    /// one before, so that all take about the same time.
    pub fn bracket(&self, beam: u32) -> u32 {
        let Self::Hyperband(h) = self else { return 0 };
        // Hash the index, or brackets would correlate with a grid's last parameter.
        let mut draw = crate::random::mix(u64::from(beam) + 1);
        let (factor, mut bracket) = (u64::from(h.factor.max(2)), 0);
        while bracket + 1 < h.rounds && draw.is_multiple_of(factor) {
            draw /= factor;
            bracket += 1;
        }
        bracket
    }
}

/// Asynchronous successive halving, the stopping variant (Li et al., "A System for Massively Parallel Hyperparameter
/// Tuning", MLSys 2020). Rung `k` (of `rounds`) is reached with the `first * factor^k`-th JSON line that has the metric;
/// a beam that is not in the best `1/factor` of those that have reached the rung is stopped, once `factor` have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Halving {
    /// Field of the JSON lines that the script prints while it runs.
    pub metric: String,
    /// Whether to maximise or minimise. Defaults to the objective's direction.
    pub direction: Direction,
    /// Number of rungs.
    pub rounds: u32,
    /// Reduction factor, 2 to 16: the best `1/factor` of the beams continue at each rung.
    pub factor: u32,
    /// Metric lines before the first rung, at least 1.
    pub first: u32,
}

/// A command that runs in a sandbox of its own over all results (`results.json` in its working directory).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Aggregate {
    /// Program and arguments.
    pub command: Vec<String>,
    /// Files only for the aggregate.
    pub files: Vec<FileSpec>,
}

impl SweepWork {
    /// Number of points.
    pub fn point_count(&self) -> u32 {
        match &self.search {
            Search::Random { points, .. } => *points,
            Search::Planned(plan) => plan.point_count(),
            Search::Grid => {
                let all = self
                    .space
                    .iter()
                    .fold(1u64, |n, (_, d)| n.saturating_mul(d.grid_len()));
                u32::try_from(all).unwrap_or(u32::MAX)
            }
        }
    }

    /// Number of beams: points times runners times seeds.
    pub fn beam_count(&self) -> u32 {
        let runners = u32::try_from(self.runners.len()).unwrap_or(u32::MAX);
        self.point_count()
            .saturating_mul(runners)
            .saturating_mul(self.seeds())
    }

    /// Index of the aggregate's task, if there is one.
    pub fn aggregate_index(&self) -> Option<u32> {
        self.aggregate.as_ref()?;
        let fixed_index = self.plan().and_then(|plan| plan.aggregate_at);
        Some(fixed_index.unwrap_or_else(|| self.beam_count()))
    }

    /// Whether a task is the aggregate.
    pub fn is_aggregate(&self, index: u32) -> bool {
        self.aggregate_index() == Some(index)
    }

    /// The point index and runner index of a task, or `None` if it is not a beam.
    pub fn beam(&self, index: u32) -> Option<(u32, u32)> {
        let runners = u32::try_from(self.runners.len()).ok().filter(|n| *n > 0)?;
        let group = self.beam_number(index)? / self.seeds();
        Some((group / runners, group % runners))
    }

    /// Converts a task index to a beam number.
    pub(crate) fn beam_number(&self, index: u32) -> Option<u32> {
        let beam = match self.aggregate_index() {
            Some(aggregate) if index == aggregate => return None,
            Some(aggregate) if index > aggregate => index - 1,
            _ => index,
        };
        (beam < self.beam_count()).then_some(beam)
    }

    /// Converts a beam number to a task index.
    pub fn task_of(&self, beam: u32) -> u32 {
        beam + u32::from(self.aggregate_index().is_some_and(|a| beam >= a))
    }

    /// The search plan, or `None` for a simple grid or random search.
    pub fn plan(&self) -> Option<&Plan> {
        match &self.search {
            Search::Planned(plan) => Some(plan),
            Search::Grid | Search::Random { .. } => None,
        }
    }

    /// Whether the search chooses points based on earlier results.
    pub fn is_adaptive(&self) -> bool {
        self.plan().is_some_and(|plan| plan.method.is_adaptive())
    }

    /// Whether beams resume from beams of a previous stage.
    pub fn has_stages(&self) -> bool {
        self.plan()
            .is_some_and(|plan| plan.method.injected_parameter().is_some())
    }

    /// The parameter names, including `seed` if `repeat` is set.
    pub fn parameters(&self) -> Vec<String> {
        let mut names = self.own_parameters();
        names.extend((*self.repeat > 0).then(|| crate::SEED.to_owned()));
        names
    }

    /// The parameter names, excluding the `seed` that `repeat` adds.
    pub fn own_parameters(&self) -> Vec<String> {
        match self.plan() {
            Some(plan) => plan.parameters.clone(),
            None => self.space.iter().map(|(name, _)| name.clone()).collect(),
        }
    }

    /// The metric that is tracked while beams run, and its direction.
    pub fn tracked_metric(&self) -> Option<(&str, Direction)> {
        let rule = self.early_stop.as_ref().map(EarlyStop::halving);
        let rule = rule.map(|h| (h.metric.as_str(), h.direction));
        rule.or_else(|| {
            self.objective
                .as_ref()
                .map(|o| (o.metric.as_str(), o.direction))
        })
    }
}

impl Dimension {
    /// Number of values in a grid search.
    pub fn grid_len(&self) -> u64 {
        match self {
            Self::Choice(values) => values.len() as u64,
            Self::Range { from, to, step } => {
                let span = i128::from(*to) - i128::from(*from);
                u64::try_from(span / i128::from(*step).max(1) + 1).unwrap_or(0)
            }
            Self::Uniform { steps, .. } | Self::LogUniform { steps, .. } => {
                u64::from(steps.unwrap_or(0))
            }
            Self::LogRange { from, to } => u64::from(to.saturating_sub(*from)) + 1,
        }
    }
}
