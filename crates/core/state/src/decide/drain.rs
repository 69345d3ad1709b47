//! Drains a node, like Nomad's `node drain`: unstarted tasks are requeued at once, and running work may continue until
//! the deadline. A task is rescheduled only after the node confirms that it stopped.

use prism_types::{Millis, NodeId, Reason, Rejection, TaskRef, TimeMs};

use super::draft::ChangeBuilder;
use super::instance;
use crate::{Action, Drain, DrainStage, Node, NodeRecord, Reply, Subject};

pub(super) fn begin(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    limit: Option<Millis>,
) -> Result<Reply, Rejection> {
    let node = d.known_node(id)?;
    let deadline = limit.map(|limit| d.now.after(limit));
    let before = node.record.drain;
    if before.is_some_and(|drain| drain.phase != DrainStage::Waiting) {
        // It is being emptied by force, or is empty: there is nothing to wait for.
        return Ok(Reply::Ok);
    }
    d.put_node(NodeRecord {
        cordoned: true,
        drain: Some(Drain {
            since: before.map_or(d.now, |drain| drain.since),
            deadline,
            phase: DrainStage::Waiting,
        }),
        ..(*node.record).clone()
    });
    if before.is_none() {
        for job in &node.jobs {
            let (node, job) = (id, *job);
            d.actions.push(Action::Recall { node, job });
        }
        let until = match limit {
            Some(limit) => format!("running work may continue for {limit}"),
            None => "running work may continue until it finishes".to_owned(),
        };
        let message = format!(
            "node {} is draining and accepts no new work; {until}",
            node.record.name
        );
        d.event("node.draining", Subject::Node(id), None, message);
    }
    Ok(Reply::Ok)
}

/// The next moment at which a draining node has to be looked at.
pub(crate) fn next<'a>(nodes: impl Iterator<Item = &'a Node>) -> Option<TimeMs> {
    nodes.filter_map(due).min()
}

fn due(node: &Node) -> Option<TimeMs> {
    let drain = node.record.drain.filter(|d| d.phase != DrainStage::Done)?;
    match drain.phase {
        _ if is_empty(node) => Some(TimeMs(0)),
        DrainStage::Waiting => drain.deadline,
        DrainStage::Stopping | DrainStage::Done => None,
    }
}

fn is_empty(node: &Node) -> bool {
    node.tasks == 0 && node.instances.is_empty()
}

/// Moves every draining node on whose time has come.
pub(super) fn tick(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    let draining = state.index.draining.iter();
    for node in draining.filter_map(|id| state.nodes.get(id)) {
        if due(node).is_none_or(|at| at > now) {
            continue;
        }
        if is_empty(node) {
            let message = format!("node {} is drained and can be removed", node.record.name);
            go_on(d, node, DrainStage::Done, "node.drained", message);
        } else {
            stop(d, node);
        }
    }
}

/// The deadline has passed: what still runs is stopped; the node says when.
fn stop(d: &mut ChangeBuilder<'_>, node: &Node) {
    let id = node.record.id;
    let mut tasks = Vec::new();
    for job in node.jobs.iter().filter_map(|id| d.state.jobs.get(id)) {
        for index in job.tasks_on(node.record.no) {
            let cell = job.cell(index);
            tasks.extend(cell.map(|cell| TaskRef {
                job: job.id(),
                index,
                attempt: cell.attempt,
            }));
        }
    }
    let message = format!(
        "node {} reached its drain deadline; {} tasks will be rescheduled and {} stopped",
        node.record.name,
        tasks.len(),
        d.state.describe_instances(node)
    );
    go_on(
        d,
        node,
        DrainStage::Stopping,
        "node.drain_deadline",
        message,
    );
    if !tasks.is_empty() {
        let (node, reason) = (id, Reason::Cancelled);
        d.actions.push(Action::StopTasks {
            node,
            tasks,
            reason,
        });
    }
    let why = format!("its node {} was drained", node.record.name);
    for id in &node.instances {
        let living = d.state.instances.get(id);
        if let Some(living) = living.filter(|s| s.state != prism_types::InstanceState::Stopping) {
            instance::stop(d, living, Some(Reason::Cancelled), &why);
        }
    }
}

fn go_on(d: &mut ChangeBuilder<'_>, node: &Node, phase: DrainStage, kind: &str, message: String) {
    let drain = node.record.drain.map(|drain| Drain { phase, ..drain });
    d.event(kind, Subject::Node(node.record.id), None, message);
    d.put_node(NodeRecord {
        drain,
        ..(*node.record).clone()
    });
}
