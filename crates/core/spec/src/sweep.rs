//! The sweep spec: search space, runners, objective, early stopping and aggregate.

use serde::{Deserialize, Serialize};

use crate::{FileSpec, Plan};

/// The work of a sweep. Beam `i` is point `i / runners` run by runner `i % runners`; the aggregate, if any, is the task after them, and
/// keeps its number when beams are added.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SweepWork {
    /// What runs each point; at least one. A sweep with a plain `script:` or `command:` has one, named `main`.
    pub runners: Vec<Runner>,
    /// The space, in the order of the file. Empty: one point without parameters.
    pub space: Vec<(String, Dimension)>,
    /// How points are taken from it.
    pub search: Search,
    /// What is best.
    pub objective: Option<Objective>,
    /// When to give a beam up.
    pub early_stop: Option<EarlyStop>,
    /// What runs over all results at the end.
    pub aggregate: Option<Aggregate>,
    /// [`crate::Project::repeat`], where it is stored: each beam of the above is so many in a row, one for each seed.
    #[serde(default)]
    pub repeat: prism_types::Detached<u32>,
}

/// One way to work on a point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Runner {
    /// Its name, unique in the sweep.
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
    /// Whole numbers from the first to the second, both included, by a step.
    Range {
        /// Lowest.
        from: i64,
        /// Highest.
        to: i64,
        /// Step, at least 1.
        step: i64,
    },
    /// Any number between; a grid takes `steps` of them evenly spaced.
    Uniform {
        /// Lowest.
        low: f64,
        /// Highest.
        high: f64,
        /// Points on a grid; `None`: no grid over it.
        steps: Option<u32>,
    },
    /// Any number between, evenly in the logarithm.
    LogUniform {
        /// Lowest, above 0.
        low: f64,
        /// Highest.
        high: f64,
        /// Points on a grid; `None`: no grid over it.
        steps: Option<u32>,
    },
    /// Whole numbers, both ends included, drawn evenly in the logarithm.
    LogRange {
        /// Lowest, at least 1.
        from: u32,
        /// Highest.
        to: u32,
    },
}

/// How points are taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Search {
    /// Every combination, the last parameter changing fastest.
    Grid,
    /// So many points at random, the same for the same seed for ever.
    Random {
        /// How many.
        points: u32,
        /// Seed.
        seed: u64,
    },
    /// Points that do not follow from their number alone.
    Planned(Box<Plan>),
}

/// Which way is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// More is better.
    Maximize,
    /// Less is better.
    Minimize,
}

/// A field of the result, and which way is better.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Objective {
    /// Which way.
    pub direction: Direction,
    /// Field of the beam's JSON result.
    pub metric: String,
}

/// When to give a beam up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlyStop {
    /// Successive halving.
    Halving(Halving),
    /// Asynchronous Hyperband: the same in brackets, of which each begins to compare one rung later than the one before.
    Hyperband(Halving),
}

impl EarlyStop {
    /// The metric and the rungs.
    pub fn halving(&self) -> &Halving {
        let (Self::Halving(halving) | Self::Hyperband(halving)) = self;
        halving
    }

    /// The bracket of a beam, which is also the first rung at which it can be stopped. Each bracket has `1/factor` as many beams as the
    /// one before, so that all take about the same time.
    pub fn bracket(&self, beam: u32) -> u32 {
        let Self::Hyperband(h) = self else { return 0 };
        // Scrambled, or a grid would have one value of its last parameter in each.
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
    /// Which way is better (the objective's, unless said otherwise).
    pub direction: Direction,
    /// Number of rungs.
    pub rounds: u32,
    /// Which part goes on, 2 to 16.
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
    /// Files only for it.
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
        let kept = self.plan().and_then(|plan| plan.aggregate_at);
        Some(kept.unwrap_or_else(|| self.beam_count()))
    }

    /// Whether a task is the aggregate.
    pub fn is_aggregate(&self, index: u32) -> bool {
        self.aggregate_index() == Some(index)
    }

    /// The point and the runner of a task, or `None` if it is no beam.
    pub fn beam(&self, index: u32) -> Option<(u32, u32)> {
        let runners = u32::try_from(self.runners.len()).ok().filter(|n| *n > 0)?;
        let group = self.beam_number(index)? / self.seeds();
        Some((group / runners, group % runners))
    }

    /// Which beam a task is.
    pub(crate) fn beam_number(&self, index: u32) -> Option<u32> {
        let beam = match self.aggregate_index() {
            Some(aggregate) if index == aggregate => return None,
            Some(aggregate) if index > aggregate => index - 1,
            _ => index,
        };
        (beam < self.beam_count()).then_some(beam)
    }

    /// The task that is the n-th beam.
    pub fn task_of(&self, beam: u32) -> u32 {
        beam + u32::from(self.aggregate_index().is_some_and(|a| beam >= a))
    }

    /// Its plan, if it is more than a grid or a random search.
    pub fn plan(&self) -> Option<&Plan> {
        match &self.search {
            Search::Planned(plan) => Some(plan),
            Search::Grid | Search::Random { .. } => None,
        }
    }

    /// Whether its points are chosen by the results of earlier ones.
    pub fn learns(&self) -> bool {
        self.plan().is_some_and(|plan| plan.method.learns())
    }

    /// Whether its beams go on from those of the stage before them.
    pub fn has_stages(&self) -> bool {
        self.plan()
            .is_some_and(|plan| plan.method.own_parameter().is_some())
    }

    /// The names that its points have.
    pub fn parameters(&self) -> Vec<String> {
        let mut names = self.own_parameters();
        names.extend((*self.repeat > 0).then(|| crate::SEED.to_owned()));
        names
    }

    /// The same without the seed of `repeat`.
    pub fn own_parameters(&self) -> Vec<String> {
        match self.plan() {
            Some(plan) => plan.parameters.clone(),
            None => self.space.iter().map(|(name, _)| name.clone()).collect(),
        }
    }

    /// The metric that is followed while beams run, and which way is better.
    pub fn watched(&self) -> Option<(&str, Direction)> {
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
    /// Number of values that a grid takes of it.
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
