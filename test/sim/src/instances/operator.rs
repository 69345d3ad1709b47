//! After the faults end, resolves the situations that Prism leaves to a person by design. It never
//! touches a rollout that should finish by itself, so a stuck controller still fails the run.

use prism_state::{
    ClusterCommand, Command, DrainStage, Node, ScheduleChange, ScheduleCommand, State,
    WorkloadChange, WorkloadCommand, WorkloadRecord,
};
use prism_types::{InstanceRole, MilliCpu, NodeState, RolloutPhase, WorkloadReason};

use super::activity::apply;
use super::specs::{TestImage, WorkloadShape, workload_spec};
use crate::sim::Sim;
use crate::worker::Worker;

/// Milliseconds after healing at which a workload must release its CPU to unfinished jobs.
const YIELD_AFTER: u64 = 60_000;

pub(super) fn repairs(sim: &mut Sim, state: &State, workers: &[Worker]) -> Vec<Command> {
    let mut commands = Vec::new();
    for node in state.nodes().map(Node::record) {
        if node.state == NodeState::Offline && workers.iter().all(|w| w.node != node.id) {
            sim.truth.runs.remember_node(node.no, node.id);
            commands.push(Command::Cluster(ClusterCommand::RemoveNode { id: node.id }));
        }
    }
    for node in state.nodes().map(Node::record).filter(|node| node.cordoned) {
        // A drain with a deadline must finish by itself.
        let is_due = node
            .drain
            .is_some_and(|drain| drain.deadline.is_some() && drain.phase != DrainStage::Done);
        if !is_due {
            commands.push(Command::Cluster(ClusterCommand::Cordon {
                id: node.id,
                on: false,
            }));
        }
    }
    for schedule in state.schedules().filter(|schedule| !schedule.paused) {
        commands.push(Command::Schedule(ScheduleCommand::Change {
            id: schedule.id,
            change: ScheduleChange::Pause,
        }));
    }
    let jobs_starve = sim.now > sim.setup.fault_phase_ms + YIELD_AFTER
        && state.jobs().any(|job| !job.record().state.is_final());
    for shape in WorkloadShape::ALL {
        let Some(workload) = state
            .workloads()
            .find(|w| w.name == shape.name() && !w.deleting && !w.stopped)
        else {
            continue;
        };
        if let Some(lost) = state.lost_data_of_workload(workload) {
            commands.push(Command::Volume(prism_state::VolumeCommand::Abandon(vec![
                lost,
            ])));
        }
        let scale = |count| {
            Command::Workload(WorkloadCommand::Change {
                id: workload.id,
                expected: None,
                change: WorkloadChange::Scale(count),
            })
        };
        let reserves_cpu = shape == WorkloadShape::Preempting && workload.replicas > 0;
        if needs_new_revision(state, workload) {
            let spec = workload_spec(shape, TestImage::Good, sim.now);
            commands.push(apply(spec, &mut sim.instance_rng));
        } else if reserves_cpu && jobs_starve {
            commands.push(scale(0));
        } else if reserves_cpu && forbids_any_update(workload, workers) {
            commands.push(scale(2));
        }
    }
    commands
}

/// Whether the replicas fill the cluster although none may stop before its replacement is ready.
fn forbids_any_update(workload: &WorkloadRecord, workers: &[Worker]) -> bool {
    workload.replicas > 2
        && workload.policy.update.max_unavailable == Some(0)
        && matches!(workers, [only] if only.capacity.cpu == MilliCpu(1_000))
}

fn needs_new_revision(state: &State, workload: &WorkloadRecord) -> bool {
    let rollout = &workload.rollout;
    let is_broken = state
        .workload_spec(workload.id)
        .is_some_and(|spec| TestImage::of(spec) != TestImage::Good);
    match rollout.phase {
        RolloutPhase::Fetching | RolloutPhase::Hook | RolloutPhase::Rolling => false,
        // A broken revision completes if it has no replicas, or if it crashes late.
        RolloutPhase::Complete | RolloutPhase::RollingBack | RolloutPhase::RolledBack => is_broken,
        RolloutPhase::Failed => {
            let resumes = rollout.failure.as_ref().is_some_and(|failure| {
                matches!(
                    failure.reason,
                    WorkloadReason::NoCapacity | WorkloadReason::WaitingForNode
                )
            });
            let keeps_old_replicas = state
                .instances_of(workload.id)
                .filter(|i| i.role == InstanceRole::Replica && !i.is_deleted())
                .filter_map(|i| i.parent.replica())
                .any(|replica| replica.revision != workload.revision);
            is_broken || !rollout.hook_done || (keeps_old_replicas && !resumes)
        }
    }
}
