//! Searches whose points cannot be computed from an index: lists, conditional spaces, adaptive searches and extended
//! sweeps. The leader requests a point when it schedules a beam and stores it.

mod choose;
mod conditions;
mod extend;
mod extend_error;
mod hyperband;
mod listing;
mod population;
mod tpe;
mod withdrawn;

pub use choose::{ChosenPoint, PointChooser};
pub use conditions::Condition;
pub use extend::ExtendPolicy;
pub use extend_error::{ExtendError, SpecChange};
pub use hyperband::Hyperband;
pub use population::Population;
use serde::{Deserialize, Serialize};

/// A search whose points are stored rather than computed from their index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// How points are selected.
    pub method: Method,
    /// Seed for all random sampling.
    pub seed: u64,
    /// Parameters that only some points have.
    pub conditions: Vec<Condition>,
    /// Points listed in the spec file, as JSON objects. They run first, and their missing
    /// parameters come from the space.
    pub given: Vec<String>,
    /// Every point as a JSON object. Empty for adaptive methods.
    pub points: Vec<String>,
    /// Names of all parameters.
    pub parameters: Vec<String>,
    /// Number of times the sweep was extended.
    pub revision: u32,
    /// For an adaptive search, the number of points added beyond those in the spec file.
    pub added: u32,
    /// The aggregate's task index, once beams have been appended after it.
    pub aggregate_at: Option<u32>,
}

/// How a search selects points.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    /// Every combination.
    #[default]
    Grid,
    /// Random search with this many points.
    Random(u32),
    /// Bayesian search with this many points, each chosen from earlier results.
    Bayes(u32),
    /// Runs many points on a small budget, then reruns the best on larger budgets.
    Hyperband(Hyperband),
    /// Population based training: in each generation, the worst members resume from the checkpoints of the best.
    Population(Population),
}

impl Method {
    /// Whether a point depends on the results of others.
    pub fn is_adaptive(&self) -> bool {
        !matches!(self, Self::Grid | Self::Random(_))
    }

    /// Returns the parameter that the method adds to each point.
    pub(crate) fn injected_parameter(&self) -> Option<&str> {
        match self {
            Self::Hyperband(hyperband) => Some(&hyperband.resource),
            Self::Population(_) => Some(population::GENERATION),
            Self::Grid | Self::Random(_) | Self::Bayes(_) => None,
        }
    }
}

impl Plan {
    pub(crate) fn point_count(&self) -> u32 {
        match &self.method {
            Method::Grid | Method::Random(_) => {
                u32::try_from(self.points.len()).unwrap_or(u32::MAX)
            }
            Method::Bayes(points) => *points,
            Method::Hyperband(hyperband) => hyperband.beams(),
            Method::Population(p) => p.size.saturating_mul(p.generations),
        }
    }

    /// For a staged search, returns how many of the first beams may run once `finished` beams have finished.
    pub fn runnable_beams(&self, finished: u32) -> Option<u32> {
        match &self.method {
            Method::Hyperband(hyperband) => Some(hyperband.stage_end(finished)),
            Method::Population(p) => Some((finished / p.size.max(1) + 1).saturating_mul(p.size)),
            Method::Grid | Method::Random(_) | Method::Bayes(_) => None,
        }
    }

    /// Whether a beam is on the last rung of its Hyperband bracket, and so cannot be promoted.
    pub fn is_final_rung(&self, beam: u32) -> bool {
        matches!(&self.method, Method::Hyperband(h) if h.is_final_rung(beam))
    }
}
