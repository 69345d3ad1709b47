//! Durable agents that take numbered messages, with the outside service that their steps call.

mod effects;
mod load;
mod service;

pub use effects::{AgentViolation, EffectLog, Totals};
pub(crate) use load::{AgentLoad, NAMES};
