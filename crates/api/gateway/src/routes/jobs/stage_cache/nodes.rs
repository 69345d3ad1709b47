//! Asks nodes whether they still have the outputs of tasks, with one call for many tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{NodeCall, NodeError, NodeRpc, rpc};
use prism_state::{DataFormat, State, TaskView};
use prism_types::{Digest, JobId, NodeId, NodeState, Reason, Rejection, TaskRef, TaskState};

use crate::app::App;
use crate::handler::api_error::ApiError;

/// How long a stage waits for a node that is neither connected nor offline.
const AWAY_MAX: Duration = Duration::from_secs(30);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of tasks in one call.
pub(super) const CALL_TASKS_MAX: usize = 2_048;
/// Manifests that are requested from the bucket at the same time.
const CONCURRENT_MANIFESTS: usize = 16;

/// A node does not answer, and is still worth waiting for.
#[derive(Debug)]
pub(super) struct NodeAway;

impl From<NodeAway> for ApiError {
    fn from(_: NodeAway) -> Self {
        Self::new(Reason::Lost, "a node with cached outputs is not connected").retryable()
    }
}

/// A completed task, and the node that should have its files.
#[derive(Clone, Copy, Debug)]
pub(super) struct SavedTask {
    pub task: TaskRef,
    pub node: Option<NodeId>,
}

impl SavedTask {
    /// Returns `None` unless the task completed.
    pub fn of(app: &App, state: &State, job: JobId, task: &TaskView) -> Option<Self> {
        // A borrowed node leaves its files on the servers, and may have been removed since.
        let node = task.node.filter(|node| state.pool_of(*node).is_none());
        (task.state == TaskState::Completed).then(|| Self {
            task: TaskRef {
                job,
                index: task.index,
                attempt: task.attempt,
            },
            node: node.or_else(|| app.control.own_node_id()),
        })
    }

    /// All completed tasks of a job, in index order.
    pub fn all(app: &App, state: &State, job: JobId) -> Vec<Self> {
        let tasks = state.tasks(job, 0);
        tasks
            .filter_map(|task| Self::of(app, state, job, &task))
            .collect()
    }
}

/// Groups positions in `tasks` by node.
pub(super) fn by_node(tasks: impl Iterator<Item = SavedTask>) -> BTreeMap<NodeId, Vec<usize>> {
    let mut groups = BTreeMap::<NodeId, Vec<usize>>::new();
    for (position, task) in tasks.enumerate() {
        if let Some(node) = task.node {
            groups.entry(node).or_default().push(position);
        }
    }
    groups
}

/// Returns a connected node that knows the cache's calls.
pub(super) async fn connected(app: &App, id: NodeId) -> Option<Arc<dyn NodeRpc>> {
    let is_current = |state: &State| state.node_supports(id, DataFormat::Turns);
    let node = app.control.node(id)?;
    app.control.read(is_current).await.then_some(node)
}

/// Makes a call with a deadline.
pub(super) async fn call<C: NodeCall>(
    node: &Arc<dyn NodeRpc>,
    call: C,
) -> Result<C::Response, NodeError> {
    let answer = tokio::time::timeout(CALL_TIMEOUT, node.call(call)).await;
    answer.unwrap_or_else(|_| {
        Err(Rejection::retryable(
            Reason::Timeout,
            "a node does not respond",
        ))
    })
}

/// Checks outputs for one stage.
#[derive(Clone, Copy)]
pub(super) struct NodeChecks<'a> {
    pub app: &'a App,
    waited: Duration,
}

impl<'a> NodeChecks<'a> {
    pub fn new(app: &'a App, waited: Duration) -> Self {
        Self { app, waited }
    }

    pub fn may_wait(self) -> bool {
        self.waited < AWAY_MAX
    }

    /// Counts the completed tasks of a job whose outputs are gone. Returns `None` if the job is.
    pub async fn count_missing(self, job: JobId) -> Result<Option<usize>, NodeAway> {
        let saved = |state: &State| match state.job(job)?.spec().has_outputs() {
            true => Some(SavedTask::all(self.app, state, job)),
            false => Some(Vec::new()),
        };
        let Some(tasks) = self.app.control.read(saved).await else {
            return Ok(None);
        };
        let digests = self.digests(&tasks).await?;
        Ok(Some(digests.iter().filter(|it| it.is_none()).count()))
    }

    /// Returns the digests of the tasks' outputs if a later stage can read them all. Unlike reuse,
    /// which links files on their node, reading also works from the bucket.
    pub async fn readable_digests(
        self,
        tasks: &[SavedTask],
    ) -> Result<Option<Vec<Digest>>, NodeAway> {
        let mut digests = self.digests(tasks).await?;
        let missing = Vec::from_iter((0..tasks.len()).filter(|at| digests[*at].is_none()));
        for batch in missing.chunks(CONCURRENT_MANIFESTS) {
            let calls = Vec::from_iter(batch.iter().map(|at| self.digest_of_copy(tasks[*at])));
            for (at, digest) in batch.iter().zip(futures::future::join_all(calls).await) {
                if digest.is_none() {
                    return Ok(None);
                }
                digests[*at] = digest;
            }
        }
        Ok(digests.into_iter().collect())
    }

    /// A manifest is uploaded after its files, so a copy of it proves that they exist. The task's
    /// own node proves nothing, because it also serves a manifest whose files it has lost.
    async fn digest_of_copy(self, saved: SavedTask) -> Option<Digest> {
        let lookup = self.app.control.task_outputs(saved.task);
        let answer = tokio::time::timeout(CALL_TIMEOUT, lookup).await.ok()?;
        let found = answer.ok().flatten()?;
        // `saved.node` is this server if the task's node was removed, and it then reads the bucket.
        let ran_on = |state: &State| state.task(saved.task.job, saved.task.index)?.node;
        let is_removed = self.app.control.read(ran_on).await.is_none();
        let is_copy = is_removed || Some(found.node.id) != saved.node;
        let is_usable = is_copy && found.manifest.refused.is_empty();
        is_usable.then(|| found.manifest.into_content_digest())
    }

    /// Returns the digest of each task's outputs, or `None` for those that are gone.
    pub async fn digests(self, tasks: &[SavedTask]) -> Result<Vec<Option<Digest>>, NodeAway> {
        let mut calls = Vec::new();
        for (node, positions) in by_node(tasks.iter().copied()) {
            let asked = Vec::from_iter(positions.iter().map(|at| tasks[*at].task));
            calls.push(async move { (positions, self.digests_on(node, asked).await) });
        }
        let mut digests = vec![None; tasks.len()];
        for (positions, answer) in futures::future::join_all(calls).await {
            for (position, digest) in positions.into_iter().zip(answer?) {
                digests[position] = digest;
            }
        }
        Ok(digests)
    }

    /// The answer is shorter than `tasks` if the node is gone.
    async fn digests_on(
        self,
        id: NodeId,
        tasks: Vec<TaskRef>,
    ) -> Result<Vec<Option<Digest>>, NodeAway> {
        self.app.await_node(id).await;
        let mut digests = Vec::with_capacity(tasks.len());
        if let Some(node) = connected(self.app, id).await {
            for batch in tasks.chunks(CALL_TASKS_MAX) {
                let tasks = batch.to_vec();
                match call(&node, rpc::CheckOutputs { tasks }).await {
                    Ok(answer) if answer.len() == batch.len() => digests.extend(answer),
                    _ => break,
                }
            }
        }
        let may_return = |state: &State| {
            let node = state.node(id);
            node.is_some_and(|node| node.record().state != NodeState::Offline)
        };
        let is_unanswered = digests.len() < tasks.len();
        match is_unanswered && self.may_wait() && self.app.control.read(may_return).await {
            true => Err(NodeAway),
            false => Ok(digests),
        }
    }
}
