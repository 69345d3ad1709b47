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

/// Such a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// How points are taken.
    pub method: Method,
    /// Of all that is drawn.
    pub seed: u64,
    /// Parameters that only some points have.
    pub conditions: Vec<Condition>,
    /// Points that the file lists, as JSON objects. They come first, and the space adds what they leave out.
    pub given: Vec<String>,
    /// Every point as a JSON object, unless the method learns.
    pub points: Vec<String>,
    /// The names that points have.
    pub parameters: Vec<String>,
    /// How often the sweep was extended.
    pub revision: u32,
    /// Of a search that learns, the points that it has got beyond those of its file.
    pub added: u32,
    /// The aggregate's task, once beams were added after it.
    pub aggregate_at: Option<u32>,
}

/// How its points are taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    /// Every combination.
    #[default]
    Grid,
    /// So many at random.
    Random(u32),
    /// So many, each where the results before it promise most.
    Bayes(u32),
    /// Many with little of a resource, and the best again with more.
    Hyperband(Hyperband),
    /// Generations, in which the worst go on from the checkpoints of the best.
    Population(Population),
}

impl Method {
    /// Whether a point depends on the results of others.
    pub fn learns(&self) -> bool {
        !matches!(self, Self::Grid | Self::Random(_))
    }

    /// The parameter that it adds to each point.
    pub(crate) fn own_parameter(&self) -> Option<&str> {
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

    /// How many of the first beams may run when so many are `over`, if later ones wait for earlier ones.
    pub fn open_beams(&self, over: u32) -> Option<u32> {
        match &self.method {
            Method::Hyperband(hyperband) => Some(hyperband.stage_end(over)),
            Method::Population(p) => Some((over / p.size.max(1) + 1).saturating_mul(p.size)),
            Method::Grid | Method::Random(_) | Method::Bayes(_) => None,
        }
    }

    /// Whether no later stage could go on from a beam, however good it is.
    pub fn is_at_top(&self, beam: u32) -> bool {
        matches!(&self.method, Method::Hyperband(h) if h.is_at_top(beam))
    }
}
