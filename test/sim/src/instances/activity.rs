//! Generates requests for sandboxes and workloads, and faults of programs and drivers.

use std::sync::Arc;

use prism_driver_kit::{DriverCall, TestProgram, test_spec};
use prism_spec::{
    ContainerSpec, HealthCheck, HealthProbe, ImageRef, KindSpec, RestartMode, RestartPolicy,
    WorkloadSpec,
};
use prism_state::{Command, DataFormat, State};
use prism_types::{Bytes, InstanceId, Millis, Name, WorkloadId};

use super::WORKLOAD_KIND;
use crate::rng::Rng;
use crate::sim::{Addr, Ask, Event, Msg};
use crate::world::World;

/// All instances together fit beside the largest task on the smallest node.
const MEMORY: Bytes = Bytes(8 << 20);
const MAX_SANDBOXES: usize = 3;
const WORKLOAD_NAMES: [&str; 2] = ["web", "queue"];

/// Above the request numbers of the job clients, which therefore ignore the responses.
const FIRST_REQUEST: u64 = 1 << 32;

impl World {
    /// Sends a request and may inject a fault. Repeats until the cluster is healed.
    pub(crate) fn on_instance_activity(&mut self) {
        if self.healed {
            return;
        }
        let wait = self.sim.instance_rng.within(1, 2_500);
        self.sim.after(wait, Event::InstanceActivity);
        self.send_instance_request();
        if self.sim.instance_rng.permille(600) {
            self.inject_instance_fault();
        }
    }

    /// Requests are not retried, because the invariants refer to the ones that were committed.
    fn send_instance_request(&mut self) {
        let leaders = self
            .servers
            .iter()
            .filter_map(|s| Some((s.addr(), s.control.as_ref()?)));
        let Some((server, control)) = leaders.max_by_key(|(_, control)| control.fence.0) else {
            return;
        };
        let (state, rng) = (&control.state, &mut self.sim.instance_rng);
        let command = if rng.permille(550) {
            sandbox_command(state, rng)
        } else if state.data_format() == DataFormat::Legacy && rng.permille(400) {
            Command::UpgradeFormat
        } else {
            workload_command(state, rng)
        };
        let request = Msg::Ask {
            client: 0,
            op: (FIRST_REQUEST + self.sim.now, 1),
            ask: Ask::Instances(Box::new(command)),
            passed: false,
        };
        self.sim.send(Addr::Client(0), server, request);
    }

    fn inject_instance_fault(&mut self) {
        use DriverCall::{Destroy, Prepare, Release, Start, Stop};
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
        let fault = sim.instance_rng.below(6);
        let call = [Prepare, Start, Stop, Release, Destroy][sim.instance_rng.index(5)];
        self.workers[index].change_host(sim, |host| match fault {
            0 => host.fail_next(call),
            1 | 2 => host.make_unhealthy(id),
            3 => host.exit(id, 0),
            _ => host.exit(id, 1),
        });
    }
}

fn sandbox_command(state: &State, rng: &mut Rng) -> Command {
    let mut existing = state.sandboxes().filter(|sandbox| !sandbox.is_deleted());
    let Some(sandbox) = existing.nth(rng.index(MAX_SANDBOXES)) else {
        let container = ContainerSpec {
            image: ImageRef::Host,
            snapshot: None,
            pids: 8,
        };
        let spec = test_spec(KindSpec::Container(container), MEMORY).to_sandbox();
        return Command::CreateSandbox {
            id: InstanceId::new(1, u128::from(rng.draw())),
            spec: Arc::new(spec.expect("a container is a sandbox")),
        };
    };
    let id = sandbox.id;
    if rng.permille(200) {
        Command::DeleteSandbox { id }
    } else if sandbox.state.is_final() {
        Command::StartSandbox { id }
    } else {
        Command::StopSandbox { id }
    }
}

fn workload_command(state: &State, rng: &mut Rng) -> Command {
    let name: Name = WORKLOAD_NAMES[rng.index(WORKLOAD_NAMES.len())]
        .parse()
        .expect("the name is valid");
    let mut instance = test_spec(TestProgram::Idle.fake_kind(WORKLOAD_KIND), MEMORY);
    if let Some(workload) = state.workload_named(&instance.namespace, &name)
        && rng.permille(200)
    {
        return Command::DeleteWorkload { id: workload.id };
    }
    // With few versions, some updates change only the number of replicas.
    let version = rng.below(3);
    instance.name = Some(name.clone());
    instance
        .env
        .insert("VERSION".to_owned(), version.to_string());
    instance.restart = RestartPolicy::new(RestartMode::Always);
    instance.health = (version > 0).then(|| HealthCheck {
        interval: Millis(1_000),
        retries: 2,
        ..HealthCheck::new(HealthProbe::Tcp {
            port: TestProgram::PORT,
        })
    });
    Command::ApplyWorkload {
        id: WorkloadId::new(1, u128::from(rng.draw())),
        spec: Arc::new(WorkloadSpec {
            name,
            replicas: [0, 1, 1, 2, 2, 3][rng.index(6)],
            instance: Arc::new(instance),
        }),
    }
}
