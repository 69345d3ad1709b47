//! Workloads, with their revisions, rollouts and service addresses.

pub(crate) mod address;
pub(crate) mod arguments;
mod colocation;
pub(crate) mod decide;
pub(crate) mod exposure;
mod invariant;
pub(crate) mod kept_mounts;
mod migration;
mod readiness;
pub(crate) mod record;
pub(crate) mod revision;
mod service_invariant;
pub(crate) mod service_view;
mod stop_order;
mod view;
