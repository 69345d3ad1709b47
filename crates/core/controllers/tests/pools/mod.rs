//! Pools: a test cluster, and a provider that each test plays by hand.

mod calls;
mod deferrals;
mod demand;
mod failures;
mod removal;
mod replicas;

use prism_controllers::{PoolExplanation, explain_pool};
use prism_spec::{parse_file, parse_pool_file};
use prism_state::*;
use prism_types::*;

use crate::cluster::{TestCluster, node};

pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// A pool of machines with two CPUs. `fields` are further lines of YAML, and must include `max`.
pub fn apply(pool: &str, fields: &str) -> Command {
    let text = format!("pool: {pool}\nprovider: slurm\nmachine: {{cpu: 2, memory: 4Gi}}\n{fields}");
    let spec = parse_pool_file("pool.yaml", text.as_bytes()).unwrap();
    Command::Pool(PoolCommand::Apply(spec.into()))
}

/// A cluster without nodes that has the pool `p`.
pub fn with_pool(fields: &str) -> TestCluster {
    let mut cluster = TestCluster::new(&[]);
    cluster.run(apply("p", fields));
    cluster
}

/// Pool `p` with one ready machine, on node 9, that runs the only task of the returned job.
pub fn with_busy_machine(fields: &str) -> (TestCluster, JobId, Name) {
    let mut cluster = with_pool(fields);
    let job = cluster.submit("pools: p");
    let machine = cluster.start_machine();
    cluster.join(&machine, 9, |_| {});
    cluster.place(job, 9);
    (cluster, job, machine)
}

impl TestCluster {
    /// Lets time pass, and runs the controller whenever its queue says so.
    pub fn pass(&mut self, milliseconds: u64) {
        let end = self.now.after(Millis(milliseconds));
        while let Some(time) = self.queue.next_wake().filter(|time| *time <= end) {
            self.now = self.now.max(time);
            self.reconcile();
        }
        self.now = end;
    }

    pub fn pool_command(&mut self, command: PoolCommand) {
        self.run(Command::Pool(command));
        self.pass(500);
    }

    /// Submits a job whose tasks need one CPU by default.
    pub fn submit(&mut self, fields: &str) -> JobId {
        let text = format!("job: j\ncommand: [x]\n{fields}");
        let document = parse_file("job.yaml", text.as_bytes()).unwrap();
        let spec = document.resolve(Default::default()).unwrap().spec.into();
        let id = JobId::new(self.now.0, 1);
        self.run(Command::Job(JobCommand::Submit(Submission {
            id,
            spec,
            blobs: Vec::new(),
            seed: 0,
        })));
        self.pass(500);
        id
    }

    pub fn pool(&self) -> &PoolRecord {
        self.state.pool(&name("p")).unwrap()
    }

    pub fn phases(&self) -> Vec<MachinePhase> {
        self.state.machines(&name("p")).map(|m| m.phase).collect()
    }

    pub fn explanation(&self) -> PoolExplanation {
        explain_pool(&self.state, self.pool(), self.now)
    }

    /// Commits the request for a planned machine.
    pub fn launch(&mut self) -> Name {
        let mut machines = self.state.machines(&name("p"));
        let machine = machines
            .find(|m| m.phase == MachinePhase::Planned)
            .unwrap()
            .name
            .clone();
        drop(machines);
        let (pool, token) = (name("p"), TokenId::new(self.now.0, 1));
        self.pool_command(PoolCommand::Launch {
            pool,
            machine: machine.clone(),
            token,
            hash: [1; 32],
        });
        machine
    }

    pub fn answer(&mut self, machine: &Name, outcome: CreateOutcome) {
        self.pool_command(PoolCommand::Created {
            pool: name("p"),
            machine: machine.clone(),
            outcome,
        });
    }

    pub fn start_machine(&mut self) -> Name {
        let machine = self.launch();
        self.answer(&machine, CreateOutcome::Accepted("1".into()));
        machine
    }

    pub fn join_command(&self, machine: &Name, number: u32) -> Command {
        Command::Cluster(ClusterCommand::Join(Join {
            token: self
                .state
                .machine(&name("p"), machine)
                .unwrap()
                .token
                .unwrap(),
            hash: [1; 32],
            node: node(number),
            role: MemberRole::Worker,
            name: machine.clone(),
            key: [2; 32],
            address: [127, 0, 0, 1].into(),
            server: None,
            data_format: DataFormat::CURRENT,
        }))
    }

    pub fn join(&mut self, machine: &Name, number: u32, edit: impl FnOnce(&mut Registration)) {
        self.run(self.join_command(machine, number));
        self.register_with(number, 2, edit);
        self.pass(500);
    }

    /// Places task 0.
    pub fn place(&mut self, job: JobId, number: u32) {
        let placements = vec![Placement {
            job,
            node: node(number),
            slots: 1,
            tasks: vec![0],
        }];
        self.run(Command::Job(JobCommand::Assign(Plan {
            placements,
            ..Plan::default()
        })));
        self.pass(500);
    }

    /// Cancels a job whose task 0 is on node 9, which confirms it.
    pub fn stop_job(&mut self, job: JobId) {
        let attempt = self.state.job(job).unwrap().cell(0).unwrap().attempt;
        self.run(Command::Job(JobCommand::Cancel { id: job }));
        self.run(Command::Job(JobCommand::Returned {
            node: node(9),
            tasks: vec![TaskRef {
                job,
                index: 0,
                attempt,
            }],
        }));
        self.pass(500);
    }

    pub fn list(&mut self, machines: &[&Name]) {
        let listed = |name: &&Name| ListedMachine {
            name: (*name).clone(),
            provider_id: "1".into(),
            status: String::new(),
        };
        let result = Ok(machines.iter().map(listed).collect());
        self.pool_command(PoolCommand::Listed {
            pool: name("p"),
            started: self.now,
            result,
        });
    }

    pub fn answer_removal(&mut self, machine: &Name, result: Result<(), String>) {
        self.pool_command(PoolCommand::Removed {
            pool: name("p"),
            machine: machine.clone(),
            result,
        });
    }

    pub fn rejection(&self, command: &Command) -> Reason {
        decide(&self.state, command, self.now).unwrap_err().reason
    }
}
