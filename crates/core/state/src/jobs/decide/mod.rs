//! Decides the commands on jobs.

pub(crate) mod any_dependencies;
pub(crate) mod assign;
mod attempts;
mod best_of;
pub(crate) mod cancel_tasks;
mod diverged;
pub(crate) mod extend;
pub(crate) mod finish;
pub(crate) mod finish_sweep;
mod group;
mod inputs;
pub(crate) mod job;
pub(crate) mod job_draft;
pub(crate) mod memory_step;
mod objective;
mod preempt;
pub(crate) mod progress;
pub(crate) mod remove;
pub(crate) mod reuse;
pub(crate) mod settle;
pub(crate) mod single;
pub(crate) mod submit;
pub(crate) mod task;
pub(crate) mod update;
mod verify;
