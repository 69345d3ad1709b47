//! Jobs, sweeps, schedules and results, on this cluster or another.

pub(crate) mod attempts;
pub(crate) mod clusters;
pub(crate) mod history;
pub(crate) mod job_list;
pub(crate) mod job_progress;
pub(crate) mod jobs;
pub(crate) mod log_location;
pub(crate) mod output;
pub(crate) mod outputs;
pub(crate) mod pool_admission;
pub(crate) mod resubmit;
pub(crate) mod results;
pub(crate) mod retry;
pub(crate) mod schedules;
pub(crate) mod submit;
pub(crate) mod sweeps;
pub(crate) mod tasks;
