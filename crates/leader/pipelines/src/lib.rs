//! Runs pipelines on the leader. The state holds each run; this service gathers facts about jobs
//! and their outputs, asks the pure planner and the cache, and proposes one step at a time.

#![forbid(unsafe_code)]

mod admission;
mod driver;
mod dry_run;
mod plan;
mod routes;
mod start;
mod submit;
mod view;

use std::sync::Arc;

use futures::future::BoxFuture;
use prism_gateway::service::{App, Handler, LeaderService};

const HANDLERS: &[Handler] = prism_gateway::handlers! { |app, request|
    PipelineSubmit => submit::submit(app, &request),
    PipelineList => routes::list(app, &request),
    PipelineGet => routes::get(app, &request),
    PipelineCancel => routes::cancel(app, &request),
    PipelineRemove => routes::remove(app, &request),
};

/// Serves `/pipelines` and advances the active runs. Every node has it, also that of a local run.
#[derive(Debug)]
pub struct PipelineService;

impl LeaderService for PipelineService {
    fn handlers(&self) -> &'static [Handler] {
        HANDLERS
    }

    fn run(&self, app: Arc<App>) -> BoxFuture<'static, ()> {
        Box::pin(driver::supervise(app))
    }
}
