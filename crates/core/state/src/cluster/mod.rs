//! Nodes, members and cluster-wide records: events, retention and idempotency keys.

pub(crate) mod arguments;
pub(crate) mod decide;
pub(crate) mod fit;
pub(crate) mod guest_fit;
pub(crate) mod history;
pub(crate) mod member;
pub(crate) mod node;
pub(crate) mod node_failures;
pub(crate) mod ports;
pub mod quorum;
pub(crate) mod retention;
pub(crate) mod rotation;
