//! Invariant: requests with the same idempotency key get the same response and take effect once.

use std::collections::BTreeMap;

use prism_state::State;
use prism_types::JobId;

use super::CheckResult;

/// The job returned for each request number. In the simulation, a job's name identifies its request.
#[derive(Debug, Default)]
pub struct Keys(BTreeMap<u64, JobId>);

impl Keys {
    /// Records that `request` returned `job`. Returns `true` for the first response.
    pub fn record_response(&mut self, request: u64, job: JobId) -> Result<bool, String> {
        match self.0.insert(request, job) {
            None => Ok(true),
            Some(other) if other == job => Ok(false),
            Some(other) => Err(format!(
                "request {request} was answered with job {other}, and then with job {job}"
            )),
        }
    }

    /// Checks that no request created two jobs.
    pub fn check(&self, state: &State) -> CheckResult {
        let mut seen = BTreeMap::new();
        for job in state.jobs() {
            // The jobs of a schedule share its name.
            if state.schedules().any(|it| it.name == job.spec().name) {
                continue;
            }
            if let Some(other) = seen.insert(job.spec().name.as_str(), job.id()) {
                return Err(format!(
                    "jobs {other} and {} are of one request, {}",
                    job.id(),
                    job.spec().name
                ));
            }
        }
        Ok(())
    }
}
