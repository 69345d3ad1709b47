//! Drains a node, like Nomad's `node drain`: unstarted tasks are requeued at once, and running work may continue until
//! the deadline. A task is rescheduled only after the node confirms that it stopped. Replicas that cannot move
//! are stopped as soon as nothing else is left. Dependents stop first, even after the deadline.

use prism_types::{InstanceState, Millis, NodeId, Reason, Rejection, TaskRef, TimeMs};

use crate::decide::draft::ChangeBuilder;
use crate::instances::decide::instance;
use crate::{Action, Drain, DrainStage, InstanceRecord, Node, NodeRecord, Reply, State, Subject};

pub(crate) fn start(
    d: &mut ChangeBuilder<'_>,
    id: NodeId,
    limit: Option<Millis>,
) -> Result<Reply, Rejection> {
    let node = d.require_node(id)?;
    let deadline = limit.map(|limit| d.now.after(limit));
    let before = node.record.drain;
    if before.is_some_and(|drain| drain.phase != DrainStage::Waiting) {
        // The drain is past its deadline or done, so a new deadline has no effect.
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

/// The earliest time at which any of these draining nodes needs a tick.
pub(crate) fn next_due<'a>(state: &State, nodes: impl Iterator<Item = &'a Node>) -> Option<TimeMs> {
    nodes.filter_map(|node| due(state, node)).min()
}

fn due(state: &State, node: &Node) -> Option<TimeMs> {
    let drain = node.record.drain.filter(|d| d.phase != DrainStage::Done)?;
    match drain.phase {
        DrainStage::Waiting if state.is_moving_from(node.record.id) => drain.deadline,
        _ if node.is_idle() => Some(TimeMs(0)),
        DrainStage::Waiting if only_bound_replicas_run(state, node) => Some(TimeMs(0)),
        DrainStage::Waiting => drain.deadline,
        DrainStage::Stopping if next_to_stop(state, node).iter().any(|i| i.is_workload()) => {
            Some(TimeMs(0))
        }
        DrainStage::Stopping | DrainStage::Done => None,
    }
}

fn only_bound_replicas_run(state: &State, node: &Node) -> bool {
    node.tasks == 0
        && state
            .instances_on(node)
            .all(|i| state.is_bound_replica(i) && !state.is_migrating(i))
        && !next_to_stop(state, node).is_empty()
}

/// The instances that are not stopping yet and that no other instance on the node depends on.
fn next_to_stop<'a>(state: &'a State, node: &'a Node) -> Vec<&'a InstanceRecord> {
    let held = state.held_on_node(node, &|_| true);
    state
        .instances_on(node)
        .filter(|i| i.state != InstanceState::Stopping)
        .filter(|i| {
            state
                .workload_of(i)
                .is_none_or(|workload| !held.contains(&workload.qualified_name()))
        })
        .collect()
}

/// The drain of a node that registers. It is not done if the node brings instances back.
pub(crate) fn after_registration(node: &Node) -> Option<Drain> {
    let mut drain = node.record.drain?;
    if drain.phase == DrainStage::Done && !node.instances.is_empty() {
        drain.phase = DrainStage::Waiting;
    }
    Some(drain)
}

/// Advances every drain that is due.
pub(crate) fn tick(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    let draining = state.index.cluster.draining.iter();
    for node in draining.filter_map(|id| state.nodes.get(id)) {
        if due(state, node).is_none_or(|at| at > now) {
            continue;
        }
        if node.is_idle() {
            let name = &node.record.name;
            let message = match state.workloads_with_data_on(node.record.id).next() {
                Some(workload) => format!(
                    "node {name} is drained, but holds data of workload {}",
                    workload.name
                ),
                None if state.has_stopped_sandbox(node.record.id) => format!(
                    "node {name} is drained, but holds the files of stopped or paused sandboxes"
                ),
                None => format!("node {name} is drained and can be removed"),
            };
            enter_phase(d, node, DrainStage::Done, "node.drained", message);
        } else if node
            .record
            .drain
            .is_some_and(|drain| drain.phase == DrainStage::Stopping)
            || (only_bound_replicas_run(state, node) && !state.is_moving_from(node.record.id))
        {
            stop_instances(d, node);
        } else {
            stop_remaining(d, node);
        }
    }
}

/// Stops the remaining work once the deadline has passed. The node reports when it has stopped.
fn stop_remaining(d: &mut ChangeBuilder<'_>, node: &Node) {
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
    enter_phase(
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
    stop_instances(d, node);
}

fn stop_instances(d: &mut ChangeBuilder<'_>, node: &Node) {
    let why = format!("its node {} was drained", node.record.name);
    for record in next_to_stop(d.state, node) {
        instance::stop(d, record, Some(Reason::Cancelled), &why);
    }
}

fn enter_phase(
    d: &mut ChangeBuilder<'_>,
    node: &Node,
    phase: DrainStage,
    kind: &str,
    message: String,
) {
    let drain = node.record.drain.map(|drain| Drain { phase, ..drain });
    d.event(kind, Subject::Node(node.record.id), None, message);
    d.put_node(NodeRecord {
        drain,
        ..(*node.record).clone()
    });
}
