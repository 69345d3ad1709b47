//! Collects the records of model calls from the nodes, and merges them in time order.

use std::cmp::Reverse;
use std::time::Duration;

use futures::StreamExt;
use prism_logs::call_node;
use prism_protocol::{NodeError, rpc};
use prism_state::{DataFormat, State};
use prism_types::model::{CallId, CallList, CallQuery, ModelCall};
use prism_types::{Name, NodeId, NodeState, Reason, Rejection, TimeMs};

use super::work::MeteredWork;
use crate::app::App;

const CONCURRENT_NODES: usize = 256;
const NAMED_NODES_MAX: usize = 5;
/// How long one node can delay the response.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// The sort key of a call.
pub(super) type CallPosition = (TimeMs, CallId);

pub(super) fn position(call: &ModelCall) -> CallPosition {
    (call.started, call.id)
}

#[derive(Clone, Debug)]
struct CallSource {
    id: NodeId,
    name: Name,
    is_offline: bool,
    /// Whether the result counts as incomplete without this node.
    is_required: bool,
}

/// The merged answers of the nodes.
#[derive(Debug, Default)]
pub(super) struct NodeCalls {
    /// Each call with its node, newest first. None is older than `horizon`.
    pub calls: Vec<(Name, ModelCall)>,
    /// Some node may have more calls before this position.
    pub horizon: Option<CallPosition>,
    /// The latest time up to which a node has deleted records of the work.
    pub deleted_until: Option<TimeMs>,
    failures: Vec<(CallSource, NodeError)>,
}

/// Former hosts are not recorded, so any node that was up since the work's creation may be one.
/// Work with a model API never runs on a pool's node.
fn sources(state: &State, works: &[MeteredWork], query: &CallQuery) -> Vec<CallSource> {
    let current = Vec::from_iter(works.iter().flat_map(|it| it.current_nodes(state)));
    let created = works.iter().map(|it| TimeMs(it.id.unix_ms())).min();
    let earliest = created.max(query.since).unwrap_or(TimeMs(0));
    let records = state.nodes().map(|node| node.record());
    records
        .filter(|it| it.pool.is_none() && state.node_supports(it.id, DataFormat::Turns))
        .filter(|it| {
            it.state != NodeState::Offline || it.since >= earliest || current.contains(&it.id)
        })
        .map(|it| CallSource {
            id: it.id,
            name: it.name.clone(),
            is_offline: it.state == NodeState::Offline,
            is_required: works.is_empty() || current.contains(&it.id),
        })
        .collect()
}

async fn ask(app: &App, source: &CallSource, query: &CallQuery) -> Result<CallList, NodeError> {
    if !source.is_offline {
        app.await_node(source.id).await;
    }
    let node = app.control.node(source.id);
    let node = node.ok_or_else(|| Rejection::new(Reason::Lost, "it is not connected"))?;
    let query = Box::new(query.clone());
    let answer = call_node(&node, rpc::ListModelCalls { query });
    let answer = tokio::time::timeout(NODE_TIMEOUT, answer).await;
    answer.unwrap_or_else(|_| Err(Rejection::new(Reason::Timeout, "it does not respond")))
}

impl NodeCalls {
    /// Asks every node that can have calls of `works`, or of any work if that is empty.
    pub(super) async fn fetch(app: &App, works: &[MeteredWork], query: &CallQuery) -> Self {
        let sources = app.control.read(|s| sources(s, works, query)).await;
        let requests = Vec::from_iter(sources.into_iter().map(|source| async move {
            let answer = ask(app, &source, query).await;
            (source, answer)
        }));
        let mut answers = futures::stream::iter(requests)
            .buffer_unordered(CONCURRENT_NODES)
            .boxed();
        let mut merged = Self::default();
        while let Some((source, answer)) = answers.next().await {
            match answer {
                Ok(list) => {
                    merged.deleted_until = merged.deleted_until.max(list.deleted_until);
                    merged.add(&source.name, list.calls, query.limit as usize);
                }
                Err(error) => merged.failures.push((source, error)),
            }
        }
        merged.failures.sort_by(|a, b| a.0.name.cmp(&b.0.name));
        merged
    }

    /// Keeps only the newest `limit` calls. A node's older calls are unknown only beyond those.
    fn add(&mut self, node: &Name, calls: Vec<ModelCall>, limit: usize) {
        let calls = calls.into_iter().map(|call| (node.clone(), call));
        self.calls.extend(calls);
        self.calls.sort_by_key(|(_, call)| Reverse(position(call)));
        self.calls.dedup_by_key(|(_, call)| position(call));
        if self.calls.len() >= limit {
            self.calls.truncate(limit);
            self.horizon = self.calls.last().map(|(_, call)| position(call));
        }
    }

    /// Names the nodes that run the work and did not answer.
    pub(super) fn unavailable(&self) -> Option<String> {
        let nodes = self.failed_nodes(true)?;
        Some(format!("calls may be missing; cannot read them on {nodes}"))
    }

    /// Names the other nodes that did not answer.
    pub(super) fn notice(&self) -> Option<String> {
        let nodes = self.failed_nodes(false)?;
        Some(format!(
            "earlier calls may be missing; cannot read them on {nodes}"
        ))
    }

    fn failed_nodes(&self, is_required: bool) -> Option<String> {
        let failures = self.failures.iter();
        let mut nodes: Vec<String> = failures
            .filter(|(source, _)| source.is_required == is_required)
            .map(|(source, error)| format!("node {} ({})", source.name, error.message))
            .collect();
        if nodes.len() > NAMED_NODES_MAX {
            let rest = nodes.split_off(NAMED_NODES_MAX);
            nodes.push(format!("and {} more", rest.len()));
        }
        (!nodes.is_empty()).then(|| nodes.join(", "))
    }
}
