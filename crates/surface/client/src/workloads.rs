//! API calls for workloads.

use std::time::Duration;

use hyper::Method;
use prism_api::{
    ExplainView, InstanceView, Page, RevisionView, RollbackBody, ScaleBody, WorkloadApplied,
    WorkloadPlan, WorkloadTag, WorkloadView,
};
use prism_types::InstanceId;
use serde_json::Value;

use crate::stream::ByteStream;
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, Execs, ListQuery, LogsQuery, Result};

const WORKLOADS: &str = "/api/v1/workloads";
/// Time that the server may spend resolving an image, in addition to the client's timeout.
const RESOLVE_WAIT: Duration = Duration::from_secs(30);

/// Options for applying or planning a spec.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApplyOptions {
    /// Whether to refuse a spec that no current node could run.
    pub fit: Option<bool>,
    /// Also stops or starts the workload.
    pub stopped: Option<bool>,
}

impl ApplyOptions {
    fn add_to(self, target: Target) -> Target {
        let state = self
            .stopped
            .map(|stopped| if stopped { "stopped" } else { "running" });
        target.maybe("fit", self.fit).maybe("state", state)
    }
}

/// API calls for workloads. Each fails if the server refuses the request or is unreachable.
#[derive(Clone, Copy, Debug)]
pub struct Workloads<'a> {
    pub(crate) client: &'a Client,
    accepts_data_loss: bool,
    expected: Option<WorkloadTag>,
}

impl Client {
    /// API calls for workloads.
    pub fn workloads(&self) -> Workloads<'_> {
        Workloads {
            client: self,
            accepts_data_loss: false,
            expected: None,
        }
    }
}

pub(crate) fn workload(name: &str) -> Target {
    Target::new(WORKLOADS).push(name)
}

impl Workloads<'_> {
    /// Allows changes that lose stored data as a side effect.
    #[must_use]
    pub fn accept_data_loss(self, accepts_data_loss: bool) -> Self {
        Self {
            accepts_data_loss,
            ..self
        }
    }

    fn with_consent(&self, target: Target) -> Target {
        target.flag("accept_data_loss", self.accepts_data_loss)
    }

    /// Makes changes fail with status 412 unless the workload matches `expected`.
    #[must_use]
    pub fn if_match(self, expected: Option<WorkloadTag>) -> Self {
        Self { expected, ..self }
    }

    fn change(&self, method: Method, target: Target) -> Call {
        let mut call = Call::change(method, target);
        call.headers
            .extend(self.expected.map(|tag| ("if-match", tag.to_string())));
        call
    }

    fn action(&self, name: &str, action: &str) -> Call {
        self.change(Method::POST, workload(name).push(action))
    }

    /// Creates or updates a workload, without waiting for its instances. Repeat the call while
    /// [`crate::ClientError::is_image_pulling`].
    pub async fn apply(
        &self,
        name: &str,
        spec: &Value,
        options: ApplyOptions,
    ) -> Result<WorkloadApplied> {
        let call = self
            .change(
                Method::PUT,
                self.with_consent(options.add_to(workload(name))),
            )
            .json(spec)?;
        self.client.fetch(call.extra_timeout(RESOLVE_WAIT)).await
    }

    /// Returns what [`Self::apply`] would change. Can also report an unfinished pull.
    pub async fn plan(
        &self,
        name: &str,
        spec: &Value,
        options: ApplyOptions,
    ) -> Result<WorkloadPlan> {
        let call = Call::post(options.add_to(workload(name).push("plan"))).json(spec)?;
        self.client.fetch(call.extra_timeout(RESOLVE_WAIT)).await
    }

    /// Sets the number of replicas.
    pub async fn scale(&self, name: &str, replicas: u32) -> Result<WorkloadApplied> {
        let call = self.action(name, "scale").json(&ScaleBody { replicas })?;
        self.client.fetch(call).await
    }

    /// Stops all instances, keeping their files and logs.
    pub async fn stop(&self, name: &str) -> Result<WorkloadApplied> {
        self.client.fetch(self.action(name, "stop")).await
    }

    /// Starts a stopped workload.
    pub async fn start(&self, name: &str) -> Result<WorkloadApplied> {
        self.client.fetch(self.action(name, "start")).await
    }

    /// Replaces all instances, with the same image digest and the current secrets.
    pub async fn restart(&self, name: &str) -> Result<WorkloadApplied> {
        let target = self.with_consent(workload(name).push("restart"));
        self.client.fetch(self.change(Method::POST, target)).await
    }

    /// Returns to `revision`, or to the previous revision whose rollout completed.
    pub async fn rollback(&self, name: &str, revision: Option<u64>) -> Result<WorkloadApplied> {
        let call = self
            .change(
                Method::POST,
                self.with_consent(workload(name).push("rollback")),
            )
            .json(&RollbackBody { revision })?;
        self.client.fetch(call).await
    }

    /// Returns one page of workloads, newest first.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<WorkloadView>> {
        self.client.fetch(Call::get(query.target(WORKLOADS))).await
    }

    /// Returns a workload by name or ID.
    pub async fn get(&self, name: &str) -> Result<WorkloadView> {
        self.client.fetch(Call::get(workload(name))).await
    }

    /// Returns the workload once it or one of its instances differs from `seen`, or after `wait`
    /// (at most 10 minutes). Fails with `not_found` once it is removed, even if its name is reused.
    pub async fn next_change(&self, seen: &WorkloadView, wait: Duration) -> Result<WorkloadView> {
        let target = workload(&seen.id.to_string())
            .query("wait", format!("{}ms", wait.as_millis()))
            .query("changed_since", &seen.change_token);
        self.client
            .fetch(Call::get(target).extra_timeout(wait))
            .await
    }

    /// Returns all retained revisions, newest first.
    pub async fn revisions(&self, name: &str) -> Result<Vec<RevisionView>> {
        let path = workload(name).push("revisions");
        let page = async |query: &ListQuery| {
            self.client
                .fetch(Call::get(query.target(path.as_str())))
                .await
        };
        self.client.all_pages(ListQuery::default(), page).await
    }

    /// Returns all instances, or those of one slot, by slot and then oldest first.
    pub async fn instances(&self, name: &str, slot: Option<u32>) -> Result<Vec<InstanceView>> {
        let path = workload(name).push("instances");
        let page = async |query: &ListQuery| {
            let target = query.target(path.as_str()).maybe("slot", slot);
            self.client.fetch(Call::get(target)).await
        };
        self.client.all_pages(ListQuery::default(), page).await
    }

    /// API calls for running commands in an instance. Takes an ID instead of a slot, so that a
    /// resumed stream cannot run its command again in a replacement.
    pub fn execs_in(&self, name: &str, instance: InstanceId) -> Execs {
        Execs::new(self.client, workload(name), Some(instance))
    }

    /// Starts deleting a workload and, with `volumes`, its managed volumes. The workload exists
    /// until its instances have stopped.
    pub async fn delete(&self, name: &str, volumes: bool) -> Result<WorkloadView> {
        let target = workload(name).flag("volumes", volumes);
        self.client.fetch(self.change(Method::DELETE, target)).await
    }

    /// Explains the state of a workload.
    pub async fn explain(&self, name: &str) -> Result<ExplainView> {
        self.client
            .fetch(Call::get(workload(name).push("explain")))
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
        let response = self.client.send(Call::get(target)).await?;
        Ok(ByteStream::new(self.client.clone(), response))
    }
}
