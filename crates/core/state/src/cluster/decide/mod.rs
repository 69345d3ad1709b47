//! Decides the commands on nodes, members and retention.

pub(crate) mod conditions;
pub(crate) mod data_format;
pub(crate) mod drain;
pub(crate) mod expire;
pub(crate) mod forget;
pub(crate) mod gossip;
pub(crate) mod join;
pub(crate) mod labels;
pub(crate) mod node;
pub(crate) mod recover;
pub(crate) mod rotation;
