//! Counts the situations that workloads get into.

use prism_state::{
    Change, ClusterChange, ClusterCommand, Command, InstanceCommand, RolloutStep, State,
    WorkloadCommand,
};
use prism_types::{DriftKind, InstanceRole, NodeState, WorkloadReason};

use crate::sim::Sim;

/// Each must occur within [`WORKLOAD_COVERAGE_RUNS`] runs with instances.
pub const WORKLOAD_COVERAGE: &[&str] = &[
    "a rollout completed",
    "a per_node update completed",
    "an update with a writable volume completed",
    "a rollout failed on crashes",
    "a rollout failed on a health check",
    "a rollout failed on a pull",
    "a rollout failed on its hook",
    "a workload was rolled back",
    "a hook succeeded",
    "an image was prefetched",
    "a ready replica stopped after its replacement was ready",
    "a ready replica stopped at the limit of max_unavailable",
    "a program started on a writable volume",
    "a workload was scaled",
    "a workload was stopped",
    "a workload was started again",
    "a task was preempted",
    "drift: a run was missing",
    "drift: a run was orphaned",
    "drift: a run had the wrong revision",
    "drift: a run had the wrong state",
    "a leader took over during a rollout",
    "a node went offline during a rollout",
    "a disconnected instance was adopted",
    "a node was removed with a workload's data",
    "a drain finished",
    "a drain reached its deadline",
    "a sandbox was paused",
    "a sandbox was resumed",
    "a schedule started a job",
    "a schedule skipped an overlapping run",
    "a schedule missed a due time",
    "a replica left a draining node",
    "a drain stopped a replica with data",
    "a drain stopped a paused sandbox",
    "a paused sandbox was lost",
    "a sandbox restarted from a pause",
    "a sandbox paused on timeout",
    "a pause retention expired",
    "an extension lost to a longer lifetime",
    "an extension arrived during a pause",
    "a scheduled job waited for an earlier one",
    "a leader took over an overdue schedule",
];

/// The number of runs that is enough for [`WORKLOAD_COVERAGE`].
pub const WORKLOAD_COVERAGE_RUNS: u64 = 500;

/// Counts an accepted command. `state` does not include its `changes` yet.
pub(crate) fn count_decision(sim: &mut Sim, state: &State, command: &Command, changes: &[Change]) {
    if !sim.has_instances || changes.is_empty() {
        return;
    }
    let events = changes.iter().filter_map(of_event);
    for situation in events.chain(of_command(state, command)) {
        sim.sometimes(situation);
    }
    // Puts the workload's history into a replayed trace.
    for change in changes.iter().filter(|_| sim.verbose) {
        if let Change::Cluster(ClusterChange::Event(event)) = change {
            println!("{:15}{}: {}", "", event.kind, event.message);
        }
    }
}

fn of_event(change: &Change) -> Option<&'static str> {
    let Change::Cluster(ClusterChange::Event(event)) = change else {
        return None;
    };
    Some(match &*event.kind {
        "workload.rollout_completed" => "a rollout completed",
        "workload.rolled_back" => "a workload was rolled back",
        "workload.scaled" => "a workload was scaled",
        "workload.stopped" => "a workload was stopped",
        "workload.started" => "a workload was started again",
        "workload.deleted" => "a workload was removed",
        "node.drained" => "a drain finished",
        "node.drain_deadline" => "a drain reached its deadline",
        "sandbox.paused" => "a sandbox was paused",
        "sandbox.resumed" => "a sandbox was resumed",
        "schedule.run_started" => "a schedule started a job",
        "schedule.run_skipped" => "a schedule skipped an overlapping run",
        "schedule.run_missed" => "a schedule missed a due time",
        "task.preempted" => "a task was preempted",
        _ => return None,
    })
}

fn of_command(state: &State, command: &Command) -> Option<&'static str> {
    match command {
        Command::Cluster(ClusterCommand::TakeOver) => state
            .workloads()
            .any(|w| w.rollout.is_active() && !w.stopped)
            .then_some("a leader took over during a rollout"),
        Command::Cluster(ClusterCommand::SetNodeState {
            id,
            state: NodeState::Offline,
        }) => state
            .instances_on(state.node(*id)?)
            .filter_map(|i| state.workload_of(i))
            .any(|w| w.rollout.is_active())
            .then_some("a node went offline during a rollout"),
        Command::Cluster(ClusterCommand::RegisterNode(node)) => state
            .instances_on(state.node(node.id)?)
            .any(|i| i.disconnected && i.role == InstanceRole::Replica)
            .then_some("a disconnected instance was adopted"),
        Command::Cluster(ClusterCommand::RemoveNode { id }) => state
            .workloads_with_data_on(*id)
            .next()
            .and(Some("a node was removed with a workload's data")),
        Command::Instance(InstanceCommand::RecordDrift { report, .. }) => Some(match report.kind {
            DriftKind::Missing => "drift: a run was missing",
            DriftKind::Orphaned => "drift: a run was orphaned",
            DriftKind::WrongRevision => "drift: a run had the wrong revision",
            DriftKind::WrongState => "drift: a run had the wrong state",
        }),
        Command::Workload(WorkloadCommand::AdvanceRollout {
            workload,
            revision,
            step,
        }) => match step {
            RolloutStep::HookDone => Some("a hook succeeded"),
            RolloutStep::Fail(failure) => Some(of_failure(failure.reason)),
            RolloutStep::Complete if *revision > 1 => {
                match state.workload(*workload)?.policy.per_node {
                    true => Some("a per_node update completed"),
                    false => state
                        .workload_spec(*workload)?
                        .has_node_data()
                        .then_some("an update with a writable volume completed"),
                }
            }
            _ => None,
        },
        _ => None,
    }
}

fn of_failure(reason: WorkloadReason) -> &'static str {
    match reason {
        WorkloadReason::Exited => "a rollout failed on crashes",
        WorkloadReason::Unhealthy => "a rollout failed on a health check",
        WorkloadReason::ImagePullFailed => "a rollout failed on a pull",
        WorkloadReason::HookFailed => "a rollout failed on its hook",
        _ => "a rollout failed for another reason",
    }
}
