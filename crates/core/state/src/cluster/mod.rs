//! Nodes, members and cluster-wide records: events, retention and idempotency keys.

pub(crate) mod area;
pub(crate) mod arguments;
pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod conditions;
pub(crate) mod decide;
pub(crate) mod fit;
pub(crate) mod gpu_fit;
pub(crate) mod guest_fit;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod index;
pub(crate) mod key;
pub(crate) mod member;
mod model_fit;
pub(crate) mod node;
pub(crate) mod node_failures;
pub(crate) mod ports;
pub mod quorum;
pub(crate) mod record;
mod record_conditions;
pub(crate) mod retention;
pub(crate) mod rotation;
mod snapshot_fit;
pub(crate) mod stage_fit;
mod view;
