//! Copies the results of reusable tasks, and has their nodes link their files under the new job.

use std::collections::BTreeMap;

use prism_protocol::rpc;
use prism_spec::JobSpec;
use prism_state::ResultRecord;
use prism_types::{JobId, NodeId, TaskRef, TaskState};

use super::nodes::{self, CALL_TASKS_MAX, SavedTask};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::routes::jobs::tasks::{self, PAGE_BYTES, Records};

/// One commit stores all reused results, so tasks beyond this many bytes run again.
const RESULT_BYTES_MAX: usize = 16 << 20;

/// Returns the results that the job `id` can start with, in index order.
pub(super) async fn prepare(
    app: &App,
    id: JobId,
    spec: &JobSpec,
    hits: BTreeMap<u32, SavedTask>,
) -> ApiResult<Vec<ResultRecord>> {
    let copied = copy_results(app, hits).await?;
    let has_outputs = spec.has_outputs();
    let mut calls = Vec::new();
    for (node, positions) in nodes::by_node(copied.iter().map(|(saved, _)| *saved)) {
        let pair = |at: &usize| (copied[*at].1.index, copied[*at].0.task);
        let tasks = Vec::from_iter(positions.iter().map(pair));
        calls.push(async move { (positions, link(app, node, id, tasks, has_outputs).await) });
    }
    // A task without outputs needs nothing from its node except its logs.
    let mut is_usable = vec![!has_outputs; copied.len()];
    for (positions, linked) in futures::future::join_all(calls).await {
        if has_outputs {
            for (position, is_linked) in positions.into_iter().zip(linked?) {
                is_usable[position] = is_linked;
            }
        }
    }
    let usable = copied.into_iter().zip(is_usable).filter(|(_, it)| *it);
    let mut results = Vec::from_iter(usable.map(|((_, record), _)| record));
    results.sort_by_key(|record| record.index);
    Ok(results)
}

/// Reads each earlier job's results in one pass, and gives them their new indexes.
async fn copy_results(
    app: &App,
    hits: BTreeMap<u32, SavedTask>,
) -> ApiResult<Vec<(SavedTask, ResultRecord)>> {
    let mut hits = Vec::from_iter(hits);
    hits.sort_by_key(|(_, saved)| (saved.task.job, saved.task.index));
    let (mut copied, mut bytes) = (Vec::new(), 0);
    let (mut loaded_job, mut records) = (None, Records::empty(0));
    for (index, saved) in hits {
        let task = saved.task;
        if loaded_job != Some(task.job) || task.index >= records.until {
            records = tasks::records(app, task.job, task.index, PAGE_BYTES).await?;
            loaded_job = Some(task.job);
        }
        let is_current =
            |it: &ResultRecord| it.attempt == task.attempt && it.state == TaskState::Completed;
        let Some(record) = records.take(task.index).filter(is_current) else {
            continue;
        };
        bytes += record.result.as_deref().map_or(0, str::len) + record.stderr_tail.len();
        if bytes > RESULT_BYTES_MAX {
            break;
        }
        copied.push((saved, ResultRecord { index, ..record }));
    }
    Ok(copied)
}

/// Links nothing on a node that is not connected. After an error, the node may hold some links.
async fn link(
    app: &App,
    node: NodeId,
    job: JobId,
    tasks: Vec<(u32, TaskRef)>,
    has_outputs: bool,
) -> ApiResult<Vec<bool>> {
    let Some(node) = nodes::connected(app, node).await else {
        return Ok(Vec::new());
    };
    let mut linked = Vec::with_capacity(tasks.len());
    for batch in tasks.chunks(CALL_TASKS_MAX) {
        let call = rpc::LinkOutputs {
            job,
            tasks: batch.to_vec(),
            has_outputs,
        };
        linked.extend(nodes::call(&node, call).await?);
    }
    Ok(linked)
}
