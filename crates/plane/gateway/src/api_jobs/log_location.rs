//! Finds the node that holds an attempt's output.

use std::time::Duration;

use prism_protocol::{LogOf, Stream, rpc};
use prism_state::State;
use prism_types::{NodeId, NodeState, Reason, TaskRef, TaskState};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};

/// Who has output of an earlier attempt.
pub(crate) enum LogHolder {
    First,
    MaybeOffline,
    NoMember,
}

/// The nodes to ask for an earlier attempt, the one that has its output first.
/// Refuses for now while a node that may have it is expected back.
pub(crate) async fn earlier(
    app: &App,
    nodes: Vec<NodeId>,
    task: TaskRef,
) -> ApiResult<(Vec<NodeId>, LogHolder)> {
    let (nodes, silent) = with_output_first(app, nodes, task).await;
    let Some(mut silent) = silent else {
        return Ok((nodes, LogHolder::First));
    };
    // A borrowed node saves its logs on the servers, so nobody needs to wait for it.
    app.control
        .read(|s| silent.retain(|id| s.pool_of(*id).is_none()))
        .await;
    let expected = |s: &State| {
        let mut silent = silent.iter().filter_map(|id| Some(s.node(*id)?.record()));
        Some(
            silent
                .find(|node| node.state != NodeState::Offline)?
                .name
                .to_string(),
        )
    };
    match app.control.read(expected).await {
        Some(name) => Err(not_connected(task, "may be", &name)),
        None if silent.is_empty() => Ok((nodes, LogHolder::NoMember)),
        None => Ok((nodes, LogHolder::MaybeOffline)),
    }
}

/// Whether a node was removed since a job was made, as far as events are kept.
pub(crate) async fn was_node_removed(app: &App, task: TaskRef) -> ApiResult<bool> {
    // Numbers of nodes are not used again, which spares most clusters the search.
    let ever = app
        .control
        .read(|s| s.nodes().count() < s.meta().next_node as usize)
        .await;
    Ok(ever
        && crate::api_data::events::last_of_kind(app, "node.removed")
            .await?
            .is_some_and(|event| event.at.0 >= task.job.0.unix_ms()))
}

pub(crate) fn output_of(task: TaskRef) -> String {
    format!(
        "the output of attempt {} of task {}",
        task.attempt, task.index
    )
}

pub(crate) fn not_connected(task: TaskRef, is: &str, name: &str) -> ApiError {
    let why = format!(
        "{} {is} on node {name}, which is not connected; try again when it reconnects: prismctl node info {name}",
        output_of(task)
    );
    ApiError::new(Reason::Lost, why)
        .retryable()
        .detail("node", name)
}

/// Where an earlier attempt ran is not kept, and a node that never had it answers as for one that printed nothing.
/// If none has some, also answers those that could not be asked.
async fn with_output_first(
    app: &App,
    mut nodes: Vec<NodeId>,
    task: TaskRef,
) -> (Vec<NodeId>, Option<Vec<NodeId>>) {
    let mut silent = Vec::new();
    for at in 0..nodes.len() {
        let Some(node) = app.control.node(nodes[at]) else {
            silent.push(nodes[at]);
            continue;
        };
        for stream in [Stream::Stdout, Stream::Stderr] {
            match node
                .call(rpc::Output {
                    of: LogOf::Task(task),
                    stream,
                    offset: 0,
                    max: 1,
                    wait: None,
                })
                .await
            {
                Ok(chunk) if !chunk.data.is_empty() => {
                    nodes.swap(0, at);
                    return (nodes, None);
                }
                Err(why) if why.reason == Reason::Lost => silent.push(nodes[at]),
                _ => {}
            }
        }
    }
    (nodes, Some(silent))
}

/// The error in an attempt's standard error, if that is short and its node is quickly found.
pub(crate) async fn error_of(app: &App, task: TaskRef) -> Option<String> {
    const MOST: usize = 256 << 10;
    let read = async {
        let all = app
            .control
            .read(|s| s.nodes().map(|n| n.record().id).take(64).collect());
        let (nodes, _) = with_output_first(app, all.await, task).await;
        let node = app.control.node(*nodes.first()?)?;
        let read = node.call(rpc::Output {
            of: LogOf::Task(task),
            stream: Stream::Stderr,
            offset: 0,
            max: MOST,
            wait: None,
        });
        read.await
            .ok()
            .filter(|chunk| chunk.end && !chunk.data.is_empty())
    };
    let chunk = tokio::time::timeout(Duration::from_secs(1), read)
        .await
        .ok()??;
    let told =
        prism_diagnostics::error_summary::summarize_error(&String::from_utf8_lossy(&chunk.data));
    Some(told.chars().take(300).collect())
}

/// The node that has the output of a task's last attempt. For a borrowed node's finished attempt,
/// that is a server.
pub(crate) async fn ran(app: &App, task: TaskRef) -> Option<(NodeId, String)> {
    let ran = app.control.read(|s| {
        let at = s.task(task.job, task.index)?;
        let node = s
            .node(at.node.filter(|_| at.attempt == task.attempt)?)?
            .record();
        let is_active = matches!(at.state, TaskState::Assigned | TaskState::Running);
        Some((node.id, node.pool.is_some() && !is_active))
    });
    let id = match ran.await? {
        (id, false) => id,
        (_, true) => first_server(app, task).await?.0,
    };
    app.control
        .read(|s| Some((id, s.node(id)?.record().name.to_string())))
        .await
}

/// The node that has the output of a task's last attempt, also after its borrowed node was removed.
pub(crate) async fn holder(app: &App, task: TaskRef) -> Option<NodeId> {
    match ran(app, task).await {
        Some((id, _)) => Some(id),
        None => first_server(app, task)
            .await
            .filter(|(_, has_output)| *has_output)
            .map(|(id, _)| id),
    }
}

/// A connected server, preferring one that has the attempt's output, and whether it has.
async fn first_server(app: &App, task: TaskRef) -> Option<(NodeId, bool)> {
    let servers = app
        .control
        .data_nodes()
        .await
        .into_iter()
        .filter(|node| node.is_server);
    let (servers, silent) =
        with_output_first(app, servers.map(|node| node.id).collect(), task).await;
    Some((*servers.first()?, silent.is_none()))
}
