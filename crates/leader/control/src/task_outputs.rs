//! Finds the manifests of tasks' output files: on the node that ran a task, or through another node
//! in the bucket or on the servers.

use std::ops::Range;

use futures::stream::{self, BoxStream, StreamExt};
use prism_protocol::rpc;
use prism_spec::Manifest;
use prism_state::State;
use prism_types::{JobId, NodeId, Reason, TaskRef, TaskState};

use crate::{Control, DataNode};

/// Maximum number of nodes queried for one task's files.
const QUERIED_NODES_MAX: usize = 4;
/// Tasks whose manifests are requested at the same time.
const CONCURRENT_TASKS: usize = 16;
/// Tasks that one read of the state lists.
const TASKS_PER_READ: usize = 1_024;

/// A task's output files.
#[derive(Debug)]
pub struct SavedOutputs {
    /// The list of the files.
    pub manifest: Manifest,
    /// The node that serves them.
    pub node: DataNode,
}

/// The reason why a task's output files cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OutputsError {
    /// A node that may have them does not respond.
    #[error("{0}")]
    Unreachable(String),
    /// No node has them.
    #[error("{0}")]
    Missing(String),
}

/// The places in which a task's files were saved.
struct OutputLocation {
    /// The node that ran the task, unless it was removed or borrowed.
    node: Option<NodeId>,
    name: String,
    /// The node or server that may have the files and is not connected.
    absent: Option<String>,
    is_completed: bool,
}

impl Control {
    fn locate_outputs(&self, state: &State, task: TaskRef) -> OutputLocation {
        let job = state.job(task.job);
        let cell = job.and_then(|job| job.cell(task.index));
        let ran_on = cell.and_then(|cell| state.node(state.node_id(cell.node()?)?));
        let record = ran_on.map(|node| node.record());
        let name = record.map_or_else(String::new, |it| format!(" {}", it.name));
        let node = record.filter(|it| it.pool.is_none()).map(|it| it.id);
        let is_absent = |id: NodeId| self.node(id).is_none();
        // A borrowed node's files are on the servers.
        let is_on_servers = job.is_some_and(|it| !it.spec().attached.offload.pools.is_empty());
        let absent = match node {
            Some(id) => is_absent(id).then(|| format!("its node{name}")),
            None => (is_on_servers && state.servers().any(|it| !it.gone && is_absent(it.id)))
                .then(|| "a server".to_owned()),
        };
        OutputLocation {
            node,
            name,
            absent,
            is_completed: cell.is_some_and(|cell| cell.state == TaskState::Completed),
        }
    }

    /// Returns the outputs of a task's last attempt, or `None` if it did not complete and saved none.
    ///
    /// # Errors
    /// Fails if no connected node can provide the manifest.
    pub async fn task_outputs(&self, task: TaskRef) -> Result<Option<SavedOutputs>, OutputsError> {
        let location = self.read(|state| self.locate_outputs(state, task)).await;
        let nodes = self
            .data_nodes_preferring(location.node, QUERIED_NODES_MAX)
            .await;
        let (mut failure, mut none_saved) = (None, false);
        // A node that connected or left since the first read must not count as having lost the files.
        let is_asked = |id: NodeId| nodes.iter().any(|node| node.id == id);
        let is_skipped = nodes.is_empty() || location.node.is_some_and(|id| !is_asked(id));
        for node in nodes {
            match node.service.call(rpc::OutputManifest(task)).await {
                Ok(bytes) => {
                    let manifest = Manifest::parse(&bytes).map_err(OutputsError::Missing)?;
                    return Ok(Some(SavedOutputs { manifest, node }));
                }
                Err(e) if e.reason != Reason::NotFound => failure = Some(e.message),
                Err(_) if location.is_completed => {}
                Err(_) if location.node == Some(node.id) => return Ok(None),
                Err(_) => none_saved |= location.node.is_none(),
            }
        }
        if none_saved {
            return Ok(None);
        }
        let name = location.name;
        let absent = (location.absent).or_else(|| is_skipped.then(|| format!("its node{name}")));
        let why = failure
            .as_deref()
            .unwrap_or("the files are not in a bucket");
        Err(match absent {
            Some(node) => OutputsError::Unreachable(format!("{node} is not connected, and {why}")),
            None if failure.is_some() => OutputsError::Unreachable(why.to_owned()),
            None => OutputsError::Missing(format!(
                "its node{name} was removed or has lost the files, and {why}"
            )),
        })
    }

    /// The outputs of a job's completed tasks among `tasks`, by index. Nothing waits for a node to
    /// connect. The stream is empty if the job is unknown.
    pub fn completed_outputs(
        &self,
        job: JobId,
        tasks: Range<u32>,
    ) -> BoxStream<'static, (TaskRef, Result<SavedOutputs, OutputsError>)> {
        let (lister, control, end) = (self.clone(), self.clone(), tasks.end);
        let batches = stream::unfold(tasks.start, move |from| {
            let lister = lister.clone();
            async move {
                let batch = lister.read(|s| completed_tasks(s, job, from..end)).await;
                let next = batch.last()?.index + 1;
                Some((stream::iter(batch), next))
            }
        });
        let lookups = batches.flatten().map(move |task| {
            let control = control.clone();
            async move {
                let removed = || OutputsError::Missing("the job was removed".to_owned());
                let found = control.task_outputs(task).await;
                (task, found.and_then(|found| found.ok_or_else(removed)))
            }
        });
        lookups.buffered(CONCURRENT_TASKS).boxed()
    }
}

fn completed_tasks(state: &State, id: JobId, tasks: Range<u32>) -> Vec<TaskRef> {
    let Some(job) = state.job(id) else {
        return Vec::new();
    };
    job.cells(tasks.start)
        .take_while(|(index, _)| *index < tasks.end)
        .filter(|(_, cell)| cell.state == TaskState::Completed)
        .take(TASKS_PER_READ)
        .map(|(index, cell)| TaskRef {
            job: id,
            index,
            attempt: cell.attempt,
        })
        .collect()
}
