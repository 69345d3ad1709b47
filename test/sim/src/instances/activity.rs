//! Generates requests for sandboxes and workloads, and faults of programs and drivers.

use std::sync::Arc;

use prism_driver_kit::DriverCall;
use prism_spec::{ImageRef, RestartMode, WorkloadSpec};
use prism_state::{ClusterCommand, Command, DataFormat, State, WorkloadChange, WorkloadCommand};
use prism_types::{InstanceId, Millis, WorkloadId};

use super::operator::repairs;
use super::specs::{WorkloadShape, container, random_replicas, random_spec};
use super::{Feature, sandboxes, schedules};
use crate::rng::{Rng, mix};
use crate::sim::{Addr, ClientRequest, Event, Msg, Sim};
use crate::worker::Worker;
use crate::world::World;

/// Few enough that each workload gets several revisions in a run.
const MAX_WORKLOADS: u64 = 2;

/// Above the request numbers of the job clients, which therefore ignore the responses.
const FIRST_REQUEST: u64 = 1 << 32;

impl World {
    /// Sends requests and may inject a fault. Once the cluster is healed, sends only repairs.
    pub(crate) fn on_instance_activity(&mut self) {
        let wait = self.sim.instance_rng.within(1, 2_500);
        self.sim.after(wait, Event::InstanceActivity);
        self.send_instance_requests();
        if !self.healed && self.sim.instance_rng.permille(600) {
            self.inject_instance_fault();
        }
    }

    /// Requests are not retried, because the invariants refer to the ones that were committed.
    fn send_instance_requests(&mut self) {
        let leaders = self
            .servers
            .iter()
            .filter_map(|s| Some((s, s.control.as_ref()?)));
        let Some((server, control)) = leaders.max_by_key(|(_, control)| control.fence.0) else {
            return;
        };
        let commands = match self.healed {
            true => repairs(&mut self.sim, &control.state, &self.workers),
            false => {
                let now = server.leader_time(&self.sim);
                let mut commands = random_commands(&mut self.sim, &control.state);
                commands.extend(sandboxes::race(
                    &mut self.sim,
                    &control.state,
                    &self.workers,
                    now,
                ));
                commands
            }
        };
        for command in commands {
            let request = Msg::Request {
                client: 0,
                op: (FIRST_REQUEST | self.sim.instance_rng.next_u64(), 1),
                request: ClientRequest::Instances(Box::new(command)),
                forwarded: false,
            };
            self.sim.send(Addr::Client(0), server.addr(), request);
        }
    }

    pub(crate) fn inject_instance_fault(&mut self) {
        use DriverCall::{Destroy, FetchImage, Inventory, Prepare, Release, Start, Stop};
        let sim = &mut self.sim;
        let mut running = Vec::new();
        for (index, worker) in self.workers.iter().enumerate() {
            running.extend(
                worker
                    .instances
                    .host
                    .running()
                    .into_iter()
                    .map(|id| (index, id)),
            );
        }
        let Some((index, id)) = sim.instance_rng.pick(&running) else {
            return;
        };
        if sim.instance_rng.permille(250) {
            return inject_drift(sim, &mut self.workers[index], id);
        }
        let fault = sim.instance_rng.below(6);
        let calls = [
            FetchImage, Prepare, Start, Stop, Release, Destroy, Inventory,
        ];
        let call = calls[sim.instance_rng.index(calls.len())];
        self.workers[index].change_host(sim, |host| match fault {
            0 => host.fail_next(call),
            1 | 2 => host.make_unhealthy(id),
            3 => host.exit(id, 0),
            _ => host.exit(id, 1),
        });
    }
}

fn inject_drift(sim: &mut Sim, worker: &mut Worker, id: InstanceId) {
    let spec = worker.instances.host.running_spec(id);
    let replica = spec.filter(|spec| spec.restart.policy == RestartMode::Always);
    match (sim.instance_rng.below(4), replica) {
        (0, _) => worker.change_host(sim, |host| host.stop_externally(id)),
        (1, _) => worker.change_host(sim, |host| host.remove_silently(id)),
        (2, Some(spec)) => {
            worker.change_host(sim, |host| host.start_silently(id, spec, Some(u64::MAX)))
        }
        _ => {
            let orphan = InstanceId::new(2, u128::from(sim.instance_rng.next_u64()));
            let spec = Arc::new(container(ImageRef::Host, None));
            worker.instances.stops.orphans.insert(orphan);
            worker.change_host(sim, |host| host.start_silently(orphan, spec, None));
        }
    }
}

fn random_commands(sim: &mut Sim, state: &State) -> Vec<Command> {
    let mut commands = Vec::new();
    if sim.instance_rng.permille(550) {
        commands.push(sandboxes::command(sim, state));
    }
    if Feature::Drains.is_on(sim) {
        commands.extend(drain_command(state, &mut sim.instance_rng));
    }
    if Feature::Schedules.is_on(sim) {
        commands.extend(schedules::command(
            state,
            &mut sim.instance_rng,
            sim.setup.fault_phase_ms,
        ));
    }
    let rng = &mut sim.instance_rng;
    if state.data_format() == DataFormat::Legacy && rng.permille(300) {
        commands.push(Command::Cluster(ClusterCommand::UpgradeFormat));
    } else {
        // The length of the fault phase is fixed for a run, and so are the shapes.
        let choice = mix(sim.setup.fault_phase_ms + rng.below(MAX_WORKLOADS)) as usize;
        let shape = WorkloadShape::ALL[choice % WorkloadShape::ALL.len()];
        commands.extend(workload_command(state, shape, rng));
    }
    commands
}

/// Drains a node that has instances, or uncordons one whether or not its drain has finished.
fn drain_command(state: &State, rng: &mut Rng) -> Option<Command> {
    let node = rng.pick(&Vec::from_iter(state.nodes()))?;
    let id = node.record().id;
    if node.record().cordoned {
        return rng
            .permille(400)
            .then_some(Command::Cluster(ClusterCommand::Cordon { id, on: false }));
    }
    let limit = rng.permille(800).then(|| Millis(rng.below(4_000)));
    let has_instances = state.instances_on(node).next().is_some();
    (has_instances && rng.permille(200))
        .then_some(Command::Cluster(ClusterCommand::Drain { id, limit }))
}

fn workload_command(state: &State, shape: WorkloadShape, rng: &mut Rng) -> Option<Command> {
    let Some(workload) = state.workloads().find(|w| w.name == shape.name()) else {
        return Some(apply(random_spec(shape, rng), rng));
    };
    let id = workload.id;
    let change = match rng.below(14) {
        _ if workload.stopped && rng.permille(600) => WorkloadChange::Start,
        // Most rollouts get the time to finish.
        _ if workload.rollout.is_active() && rng.permille(750) => return None,
        0 => {
            return Some(Command::Workload(WorkloadCommand::Delete {
                id,
                volumes: false,
            }));
        }
        1 => WorkloadChange::Stop,
        2 => WorkloadChange::Restart {
            secret_versions: Default::default(),
        },
        3 => WorkloadChange::Rollback { to: None },
        4 | 5 if !workload.policy.per_node => WorkloadChange::Scale(random_replicas(rng)),
        _ => return Some(apply(random_spec(shape, rng), rng)),
    };
    Some(Command::Workload(WorkloadCommand::Change {
        id,
        expected: None,
        change,
    }))
}

pub(super) fn apply(spec: WorkloadSpec, rng: &mut Rng) -> Command {
    Command::Workload(WorkloadCommand::Apply {
        id: WorkloadId::new(1, u128::from(rng.next_u64())),
        spec: Arc::new(spec),
        expected: None,
        stopped: None,
    })
}
