//! Invariant: after all faults heal, jobs finish, clients get responses, no unwanted task runs and the workers' tables are empty.

use super::CheckResult;

/// Counts of everything that has not converged yet.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outstanding {
    /// Unfinished jobs.
    pub jobs: usize,
    /// Unanswered requests.
    pub requests: usize,
    /// Running processes.
    pub running: usize,
    /// Finished runs that workers still track, plus tasks queued on workers.
    pub remembered: usize,
    /// Workers that have no session or whose node accepts no work.
    pub unavailable_workers: usize,
    /// Live servers that have not applied all committed entries.
    pub lagging_servers: usize,
}

impl Outstanding {
    /// Whether all counts are zero.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Checks convergence at the deadline. `first` describes the first unfinished job, for the error message.
    pub fn check(&self, waited_ms: u64, first: &str) -> CheckResult {
        match self.is_empty() {
            true => Ok(()),
            false => Err(format!(
                "{} s after everything was healed there are left {self:?}{first}",
                waited_ms / 1000
            )),
        }
    }
}
