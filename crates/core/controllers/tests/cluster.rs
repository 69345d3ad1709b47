//! A state with a minimal leader, scheduler and workers. Parents are visited only through the
//! queue, so a missed change or timer fails a test.

use std::sync::Arc;

use prism_controllers::{ReconcileQueue, reconcile};
use prism_spec::{WorkloadSpec, parse_workload_file};
use prism_state::{Command, InstanceRecord, NodeFacts, Parent, Plan, Registration, State, decide};
use prism_types::*;

pub const WORKLOAD: WorkloadId = WorkloadId(Id(1 << 100));

pub fn node(number: u32) -> NodeId {
    NodeId(Id(u128::from(number) + 1))
}

/// A workload whose instances need one CPU each. The program `crash` never starts, and `hang`
/// never passes its health check.
pub fn spec(program: &str, replicas: u32) -> WorkloadSpec {
    let text = format!(
        "workload: web\nkind: process\ncommand: [x]\nenv: {{PROGRAM: {program}}}\nreplicas: {replicas}\nresources: {{cpu: 1}}\n"
    );
    parse_workload_file("web.yaml", text.as_bytes()).unwrap()
}

/// Like [`spec`], with a device.
pub fn exclusive(program: &str, replicas: u32) -> WorkloadSpec {
    let mut spec = spec(program, replicas);
    Arc::make_mut(&mut spec.instance)
        .attached
        .devices
        .push("kvm".parse().unwrap());
    spec
}

#[derive(Default)]
pub struct TestCluster {
    pub state: State,
    pub queue: ReconcileQueue,
    pub now: TimeMs,
    /// The fewest ready instances since [`TestCluster::running`] returned.
    pub min_ready: usize,
    /// The most unfinished instances so far.
    pub max_active: usize,
}

impl TestCluster {
    /// A cluster whose nodes have these numbers of CPUs. Earlier nodes are filled first.
    pub fn new(cpus: &[u32]) -> Self {
        let mut cluster = Self {
            now: TimeMs(1_000_000),
            ..Self::default()
        };
        cluster.run(Command::UpgradeFormat);
        for (number, cpus) in (0..).zip(cpus) {
            cluster.register(number, *cpus);
        }
        cluster
    }

    pub fn running(cpus: &[u32], spec: WorkloadSpec) -> Self {
        let mut cluster = Self::new(cpus);
        cluster.apply(spec);
        cluster.settle();
        cluster.min_ready = cluster.ready().count();
        cluster
    }

    pub fn register(&mut self, number: u32, cpus: u32) {
        self.run(Command::RegisterNode(Registration {
            id: node(number),
            name: format!("n{number}").parse().unwrap(),
            labels: Labels::new(),
            offers: NodeOffers {
                kinds: ["process".to_owned()].into(),
                devices: [("kvm".parse().unwrap(), 1)].into(),
                ..NodeOffers::default()
            },
            capacity: Resources {
                cpu: MilliCpu(cpus * 1000),
                memory: Bytes(1 << 40),
                disk: Bytes(1 << 40),
                ..Resources::default()
            },
            allow_plain: false,
            facts: NodeFacts {
                isolation: true,
                ..NodeFacts::default()
            },
        }));
    }

    pub fn run(&mut self, command: Command) {
        self.state.set_time(self.now);
        let changes = decide(&self.state, &command, self.now).unwrap().changes;
        self.state.apply(&changes);
        self.queue.observe(&self.state, &changes);
        self.min_ready = self.min_ready.min(self.ready().count());
        self.max_active = self.max_active.max(self.active().count());
    }

    pub fn apply(&mut self, spec: WorkloadSpec) {
        self.run(Command::ApplyWorkload {
            id: WORKLOAD,
            spec: Arc::new(spec),
        });
    }

    pub fn report(&mut self, id: InstanceId, phase: InstancePhase) {
        let record = self.state.instance(id).unwrap();
        let (node, mut status) = (
            record.node.unwrap(),
            InstanceStatus::new(record.generation, phase),
        );
        if record.spec.env["PROGRAM"] == "hang" {
            status.health = Health::Starting;
        }
        self.run(Command::InstanceReport { node, id, status });
    }

    /// Runs controllers until none is due.
    pub fn reconcile(&mut self) {
        for _ in 0..20 {
            let Some(parent) = self.queue.take_due(self.now, 1).pop() else {
                return;
            };
            let result = reconcile(&self.state, parent, self.now);
            for command in result.commands {
                self.run(command);
            }
            if let Some(time) = result.wake_at {
                self.queue.wake_at(parent, time);
            }
        }
        panic!("the controller spins");
    }

    /// Runs controllers, moves each instance to its next state, and lets 250 ms pass.
    pub fn step(&mut self) {
        self.run(Command::Tick);
        self.reconcile();
        let instances: Vec<InstanceRecord> = self.state.instances().cloned().collect();
        for instance in instances {
            let (id, now) = (instance.id, self.now);
            match instance.state {
                InstanceState::Pending => {
                    let nodes: Vec<NodeId> = self.state.nodes().map(|n| n.record().id).collect();
                    for node in nodes {
                        self.run(Command::Assign(Plan {
                            instances: vec![(id, node)],
                            ..Plan::default()
                        }));
                    }
                }
                InstanceState::Starting if instance.spec.env["PROGRAM"] == "crash" => {
                    let last = RunReport::not_started(now, "no such program");
                    self.report(
                        id,
                        InstancePhase::Backoff {
                            last,
                            retry_at: now,
                        },
                    );
                }
                InstanceState::Starting => self.report(id, InstancePhase::Running { since: now }),
                InstanceState::Stopping => self.report(id, InstancePhase::Gone),
                _ => {}
            }
        }
        self.now = self.now.after(Millis(250));
    }

    pub fn steps(&mut self, count: u32) {
        for _ in 0..count {
            self.step();
        }
    }

    pub fn settle(&mut self) {
        self.steps(120);
        self.state.check_invariants().unwrap();
    }

    pub fn active(&self) -> impl Iterator<Item = &InstanceRecord> {
        self.state
            .instances_of(WORKLOAD)
            .filter(|i| !i.state.is_final())
    }

    pub fn ready(&self) -> impl Iterator<Item = &InstanceRecord> {
        self.active().filter(|i| i.is_ready())
    }

    pub fn ready_ids(&self) -> Vec<InstanceId> {
        self.ready().map(|i| i.id).collect()
    }

    pub fn ready_on(&self, number: u32) -> usize {
        self.ready()
            .filter(|i| i.node == Some(node(number)))
            .count()
    }

    /// The slot and program of each ready instance, sorted.
    pub fn serving(&self) -> Vec<(u32, &str)> {
        let mut serving = Vec::new();
        for instance in self.ready() {
            if let Parent::Workload { slot, .. } = instance.parent {
                serving.push((slot, instance.spec.env["PROGRAM"].as_str()));
            }
        }
        serving.sort_unstable();
        serving
    }
}
