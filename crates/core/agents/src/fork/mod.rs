//! Forks: new agents that start from the state and files that another had after one of its turns.

mod family;
mod ledger;
mod point;

pub use family::{ForkMessage, ForkOrigin, NewFork};
pub use ledger::{ForkAdoption, ForkLedger, PastProgram};
pub use point::{ArchivedPoints, ForkObstacle, ForkPoint};
