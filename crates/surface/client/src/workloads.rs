//! API calls for workloads.

use hyper::Method;
use prism_api::{ExplainView, Page, WorkloadApplied, WorkloadView};
use serde_json::Value;

use crate::stream::ByteStream;
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ListQuery, LogsQuery, Result};

const WORKLOADS: &str = "/api/v1/workloads";

/// API calls for workloads. Each fails if the server refuses the request or is unreachable.
#[derive(Clone, Copy, Debug)]
pub struct Workloads<'a>(&'a Client);

impl Client {
    /// API calls for workloads.
    pub fn workloads(&self) -> Workloads<'_> {
        Workloads(self)
    }
}

fn workload(name: &str) -> Target {
    Target::new(WORKLOADS).push(name)
}

impl Workloads<'_> {
    /// Creates or updates a workload, without waiting for its instances.
    pub async fn apply(&self, name: &str, spec: &Value) -> Result<WorkloadApplied> {
        let call = Call::change(Method::PUT, workload(name)).json(spec)?;
        self.0.answer(call).await
    }

    /// Returns one page of workloads, newest first.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<WorkloadView>> {
        self.0.answer(Call::get(query.on(WORKLOADS))).await
    }

    /// Returns a workload by name or ID.
    pub async fn get(&self, name: &str) -> Result<WorkloadView> {
        self.0.answer(Call::get(workload(name))).await
    }

    /// Starts deleting a workload. It exists until its instances have stopped.
    pub async fn delete(&self, name: &str) -> Result<WorkloadView> {
        self.0
            .answer(Call::change(Method::DELETE, workload(name)))
            .await
    }

    /// Explains the state of a workload.
    pub async fn explain(&self, name: &str) -> Result<ExplainView> {
        self.0
            .answer(Call::get(workload(name).push("explain")))
            .await
    }

    /// Streams the output of one instance, given by ID or slot. Ignores `query.task` and `query.attempt`.
    pub async fn logs(&self, name: &str, instance: &str, query: &LogsQuery) -> Result<ByteStream> {
        let target = workload(name)
            .push("logs")
            .query("instance", instance)
            .maybe("stream", query.stream)
            .maybe("offset", query.offset)
            .flag("follow", query.follow);
        let response = self.0.send(Call::get(target)).await?;
        Ok(ByteStream::new(self.0.clone(), response))
    }
}
