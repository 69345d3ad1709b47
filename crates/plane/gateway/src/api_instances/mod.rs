//! Sandboxes, workloads, stacks and agents, and the logs of all work.

pub(crate) mod agents;
pub(crate) mod channels;
pub(crate) mod execs;
pub(crate) mod files;
pub(crate) mod forks;
pub(crate) mod impact;
pub(crate) mod log_events;
pub(crate) mod log_source;
pub(crate) mod logs;
pub(crate) mod sandbox_start;
pub(crate) mod sandboxes;
pub(crate) mod snapshot_settings;
pub(crate) mod snapshots;
pub(crate) mod stacks;
pub(crate) mod templates;
pub(crate) mod workloads;
