//! Flags and polling for the workload subcommands that wait.

use std::time::{Duration, Instant};

use clap::Args;
use prism_api::WorkloadView;
use prism_types::{Fault, Millis, Reason, WorkloadId, parse_duration};

use crate::exit::{Exit, Failure};
use crate::server::Server;

const DEFAULT_LIMIT: Millis = Millis(300_000);
/// The exit code of `timeout(1)`.
const TIMED_OUT: Exit = Exit::Program(124);

/// Whether and how long to wait for a change.
#[derive(Args, Clone, Copy, Debug)]
pub struct WaitArgs {
    /// Return as soon as the server has accepted the change
    #[arg(short, long, conflicts_with = "time_limit")]
    pub detach: bool,
    /// Stop waiting after this time and exit with status 124 [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub time_limit: Option<Millis>,
}

impl WaitArgs {
    /// Runs `work` within the time limit. `unfinished` describes the state after a timeout.
    pub(super) async fn within_limit(
        self,
        name: &str,
        unfinished: &str,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let limit = self.time_limit.unwrap_or(DEFAULT_LIMIT);
        let result = tokio::time::timeout(Duration::from_millis(limit.0), work).await;
        result.unwrap_or_else(|_| {
            let message = format!("timed out after {limit}: workload {name} {unfinished}");
            Err(Failure::new(TIMED_OUT, Fault::Output, message)
                .code(Reason::Timeout.as_code())
                .next(format!("prismctl workload get {name}")))
        })
    }
}

/// Sleeps between two polls. The pause grows with the length of the wait.
pub(super) async fn pause(since: Instant) {
    let (shortest, longest) = (Duration::from_millis(25), Duration::from_millis(500));
    tokio::time::sleep((since.elapsed() / 10).clamp(shortest, longest)).await;
}

/// Returns `None` once the workload is removed, even if its name has been reused.
pub(super) async fn find(id: WorkloadId, server: &Server) -> Result<Option<WorkloadView>, Failure> {
    match server.client().workloads().get(&id.to_string()).await {
        Ok(view) => Ok(Some(view)),
        Err(e) if e.reason() == Some(Reason::NotFound) => Ok(None),
        Err(e) => Err(e.into()),
    }
}
