//! Workloads, with their revisions, rollouts and service addresses.

pub(crate) mod address;
pub(crate) mod area;
pub(crate) mod arguments;
pub(crate) mod change;
mod colocation;
pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod exposure;
mod held_replicas;
mod hold_conditions;
pub(crate) mod index;
mod invariant;
pub(crate) mod kept_mounts;
pub(crate) mod key;
mod migration;
mod pages;
pub(crate) mod raised_logins;
mod readiness;
pub(crate) mod record;
pub(crate) mod revision;
mod service_invariant;
pub(crate) mod service_view;
pub(crate) mod set_aside;
mod stop_order;
mod view;
