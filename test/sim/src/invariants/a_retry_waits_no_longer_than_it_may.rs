//! Invariant: a retry waits no longer than the job's maximum backoff, regardless of the next leader's clock.

use prism_state::State;
use prism_types::TimeMs;

use super::CheckResult;

/// Checks all pending retries when a leader takes over at `now`.
pub fn check(state: &State, now: TimeMs) -> CheckResult {
    for job in state.jobs() {
        let backoff = job.spec().backoff;
        // Simulated jobs use at most 20% jitter.
        let max_wait = backoff.max.0 + backoff.max.0 / 5;
        let max_wait = if job.spec().single_instance {
            max_wait.max(prism_types::LEASE_WAIT.0)
        } else {
            max_wait
        };
        for (index, cell) in job.cells(0) {
            if let Some(due) = cell.due()
                && due.since(now).0 > max_wait
            {
                return Err(format!(
                    "task {index} of {} is to be tried again in {} s, and its job waits at most {} ms",
                    job.id(),
                    due.since(now).0 / 1000,
                    max_wait
                ));
            }
        }
    }
    Ok(())
}
