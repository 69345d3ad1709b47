//! Test fixture with a state, an in-memory store and shorthand for commands.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod instances;

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_spec::{
    Backoff, Dimension, Direction, EarlyStop, Halving, ImageRef, IsolationSpec, JobSpec, Objective,
    Runner, SandboxSpec, Search, SweepWork, Work,
};
use prism_state::*;
use prism_types::*;

pub use instances::*;

/// A state with its store.
#[derive(Debug, Default)]
pub struct World {
    /// The state, with every accepted command applied.
    pub state: State,
    /// The keys and values that a leader would have stored.
    pub store: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The time of the next command.
    pub now: TimeMs,
    /// The actions of the last accepted command.
    pub actions: Vec<Action>,
}

impl World {
    /// Creates `nodes` nodes, each with `cpus` cores and 1 GiB of memory per core.
    pub fn new(nodes: u32, cpus: u32) -> Self {
        let mut world = Self {
            now: TimeMs(1_000_000),
            ..Self::default()
        };
        for n in 0..nodes {
            world.ok(ClusterCommand::RegisterNode(Box::new(registration(
                n, cpus,
            ))));
        }
        world
    }

    /// Proposes a command without a caller.
    pub fn run(&mut self, command: Command) -> Result<Reply, Rejection> {
        self.propose(&command.into())
    }

    /// Decides a proposal, and applies and stores its changes.
    pub fn propose(&mut self, proposal: &Proposal) -> Result<Reply, Rejection> {
        let decided = propose(&self.state, proposal, self.now)?;
        self.state.set_time(self.now);
        self.state.apply(&decided.changes);
        for (key, value) in encode_batch(&decided.changes, self.state.data_format()) {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
        self.actions = decided.actions;
        Ok(decided.reply)
    }

    /// Runs a command that must be accepted.
    #[track_caller]
    pub fn ok(&mut self, command: impl Into<Command>) -> Reply {
        match self.run(command.into()) {
            Ok(reply) => reply,
            Err(why) => panic!("{why}"),
        }
    }

    /// Runs a command that must be rejected.
    #[track_caller]
    pub fn err(&mut self, command: impl Into<Command>) -> Rejection {
        self.run(command.into()).unwrap_err()
    }

    /// Sets the state of a node.
    #[track_caller]
    pub fn set_node_state(&mut self, node: u32, state: NodeState) -> Reply {
        let id = node_id(node);
        self.ok(ClusterCommand::SetNodeState { id, state })
    }

    /// Cordons or uncordons a node.
    #[track_caller]
    pub fn cordon(&mut self, node: u32, on: bool) -> Reply {
        let id = node_id(node);
        self.ok(ClusterCommand::Cordon { id, on })
    }

    /// Drains a node without a time limit.
    #[track_caller]
    pub fn drain_node(&mut self, node: u32) -> Reply {
        let id = node_id(node);
        self.ok(ClusterCommand::Drain { id, limit: None })
    }

    /// Submits job `n`.
    pub fn submit(&mut self, n: u64, spec: JobSpec) -> JobId {
        self.ok(submission(n, spec));
        job_id(n)
    }

    /// Assigns tasks to a node, requesting one slot per task. Returns how many were accepted.
    pub fn place(&mut self, job: JobId, node: u32, tasks: impl IntoIterator<Item = u32>) -> u32 {
        let tasks: Vec<u32> = tasks.into_iter().collect();
        let placement = Placement {
            job,
            node: node_id(node),
            slots: u32::try_from(tasks.len()).unwrap(),
            tasks,
        };
        let reply = self.ok(JobCommand::Assign(Plan {
            placements: vec![placement],
            instances: Vec::new(),
            ..Plan::default()
        }));
        match reply {
            Reply::Assigned { accepted, .. } => accepted,
            other => panic!("{other:?}"),
        }
    }

    /// Identifies a task's current attempt.
    pub fn task_ref(&self, job: JobId, index: u32) -> TaskRef {
        TaskRef {
            job,
            index,
            attempt: self.task(job, index).attempt,
        }
    }

    /// A task that must exist.
    pub fn task(&self, job: JobId, index: u32) -> TaskView {
        self.state.task(job, index).unwrap()
    }

    /// Reports the task's current attempt as started on `node`.
    pub fn start(&mut self, job: JobId, node: u32, index: u32) -> Reply {
        let task = self.task_ref(job, index);
        self.ok(JobCommand::Started {
            node: node_id(node),
            tasks: vec![(task, self.now)],
        })
    }

    /// Reports the task's current attempt as finished on `node`.
    pub fn finish(&mut self, job: JobId, node: u32, index: u32, report: RunReport) -> Reply {
        let task = self.task_ref(job, index);
        self.ok(JobCommand::Finished {
            node: node_id(node),
            results: vec![result(task, report, None)],
        })
    }

    /// Reports a success with a JSON result.
    pub fn finish_with(&mut self, job: JobId, node: u32, index: u32, json: &str) -> Reply {
        let task = self.task_ref(job, index);
        self.ok(JobCommand::Finished {
            node: node_id(node),
            results: vec![result(task, success(), Some(json))],
        })
    }

    /// A job that must exist.
    pub fn job(&self, job: JobId) -> &Job {
        self.state.job(job).unwrap()
    }

    /// The state of a job that must exist.
    pub fn job_state(&self, job: JobId) -> JobState {
        self.job(job).record().state
    }

    /// Advances the clock and runs a tick.
    pub fn advance(&mut self, ms: u64) {
        self.now = TimeMs(self.now.0 + ms);
        self.ok(ClusterCommand::Tick);
    }

    /// Every stored result of a job.
    pub fn results(&self, job: JobId) -> Vec<ResultRecord> {
        let prefix = job_results_prefix(job).into_bytes();
        self.store
            .range(prefix.clone()..)
            .take_while(|(k, _)| k.starts_with(&prefix))
            .flat_map(|(k, v)| decode_results(k, v).unwrap())
            .collect()
    }

    /// Rebuilds the state from the store, reading only the keys that a new leader can read.
    pub fn reloaded(&self) -> State {
        let read = |key: &[u8]| {
            let mut all = State::LOAD_PREFIXES.iter().chain([&COLD_PREFIX]);
            all.any(|prefix| key.starts_with(prefix.as_bytes()))
        };
        let mut state = State::load(self.store.iter().filter(|(key, _)| read(key))).unwrap();
        for prefix in State::ACCOUNT_PREFIXES
            .iter()
            .map(|prefix| prefix.as_bytes())
        {
            let stored = self.store.iter().filter(|(key, _)| key.starts_with(prefix));
            stored.for_each(|(key, value)| state.account(key, value));
        }
        state
    }

    /// Moves every finished job and idle agent out of memory. Needs data format 5.
    #[track_caller]
    pub fn cool_all(&mut self) {
        let (policy, actions) = (CoolingPolicy::IMMEDIATE, std::mem::take(&mut self.actions));
        self.ok(ColdCommand::Cool(policy));
        while self.state.next_cooling(policy).is_some() {
            self.ok(ColdCommand::Cool(policy));
        }
        self.actions = actions;
    }

    /// Runs one retention pass with unlimited memory.
    pub fn expire(&mut self) {
        self.ok(ClusterCommand::Expire(expiry()));
    }

    /// Verifies the audit chain of the stored events.
    pub fn audit_check(&self) -> ChainCheck {
        let stored = |key: &str| self.store.get(key.as_bytes());
        let meta = decode_meta(b"", stored(meta_key()).unwrap()).unwrap();
        let history = stored(history_key()).map(|value| decode_history(b"", value).unwrap());
        let mut check = AuditCheck::new(meta, &history.unwrap_or_default());
        let prefix = events_prefix().as_bytes();
        for (key, value) in self.store.iter().filter(|(key, _)| key.starts_with(prefix)) {
            check.check_event(key, value).unwrap();
        }
        check.finish()
    }

    /// Checks the invariants, and that the state survives a reload.
    #[track_caller]
    pub fn check(&self) {
        let checked = (self.state.check_invariants())
            .and_then(|()| Ok(self.state.check_cold_jobs()?))
            .and_then(|()| Ok(self.state.check_cold_agents()?));
        if let Err(why) = checked {
            panic!("{why}");
        }
        let reloaded = self.reloaded();
        assert_eq!(reloaded.encode(), self.state.encode());
        assert!(reloaded == self.state, "the indexes differ after a reload");
        if reloaded.data_format() == DataFormat::Legacy {
            let mut upgraded = reloaded;
            upgraded.apply(&[Change::Cluster(ClusterChange::FormatUpgraded)]);
            let named = State::load(upgraded.entries()).unwrap();
            assert!(named == upgraded, "the named encoding loses data");
        }
    }

    /// Every stored event.
    pub fn events(&self) -> Vec<EventRecord> {
        let prefix = events_prefix().as_bytes();
        self.store
            .iter()
            .filter(|(k, _)| k.starts_with(prefix))
            .map(|(k, v)| decode_event(k, v).unwrap())
            .collect()
    }
}

/// A retention pass by age, with unlimited memory.
pub fn expiry() -> Expiry {
    Expiry {
        budget: Bytes(u64::MAX),
        in_use: Default::default(),
        by_age: true,
        cursor: Default::default(),
    }
}

/// The ID of node `n`.
pub fn node_id(n: u32) -> NodeId {
    NodeId::new(1, u128::from(n) + 1)
}

/// The ID of job `n`.
pub fn job_id(n: u64) -> JobId {
    JobId::new(n, 7)
}

/// The ID of sandbox `n`.
pub fn sandbox_id(n: u64) -> InstanceId {
    InstanceId::new(n, 9)
}

/// Parses a valid name.
pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Resources in thousandths of a CPU and MiB of memory.
pub fn cores(millis: u32, mib: u64) -> Resources {
    Resources {
        cpu: MilliCpu(millis),
        memory: Bytes::mib(mib),
        disk: Bytes(0),
        gpu: Default::default(),
    }
}

/// Node `n`, with 1 GiB of memory per CPU.
pub fn registration(n: u32, cpus: u32) -> Registration {
    Registration {
        id: node_id(n),
        name: name(&format!("n{n}")),
        labels: Labels::new(),
        offers: Default::default(),
        capacity: cores(cpus * 1000, u64::from(cpus) * 1024),
        allow_unsandboxed: false,
        facts: NodeFacts {
            isolation: true,
            ..NodeFacts::default()
        },
    }
}

/// A job whose tasks request half a CPU and 256 MiB, and have two retries.
pub fn spec(work: Work) -> JobSpec {
    JobSpec {
        name: name("job"),
        namespace: name("default"),
        group: None,
        task: String::new(),
        work,
        env: BTreeMap::new(),
        files: Vec::new(),
        image: ImageRef::Host,
        isolation: IsolationSpec::Sandbox,
        resources: cores(500, 256),
        pids: 64,
        retries: 2,
        backoff: Backoff::default(),
        timeout: None,
        concurrency: None,
        priority: 0,
        max_failures: None,
        after: Vec::new(),
        labels: Labels::new(),
        single_instance: false,
        grace: None,
        file_times: Vec::new(),
        volumes: Vec::new(),
        time_counts: false,
        aggregate_resources: None,
        budget: None,
        checkpoints: None,
        attached: Default::default(),
        project: Default::default(),
    }
}

/// An array job of `count` tasks.
pub fn array(count: u32) -> JobSpec {
    spec(Work::Array {
        command: vec!["true".into()],
        count,
    })
}

/// A sweep of `beams` beams that maximizes `acc`, with halving by 2 over 2 rungs at lines 1 and 2 if asked for.
pub fn sweep(beams: i64, halving: bool, aggregate: bool) -> JobSpec {
    let rule = EarlyStop::Halving(Halving {
        metric: "acc".into(),
        direction: Direction::Maximize,
        rounds: 2,
        factor: 2,
        first: 1,
    });
    spec(Work::Sweep(SweepWork {
        runners: vec![Runner {
            name: "main".into(),
            command: vec!["train".into()],
            files: Vec::new(),
        }],
        space: vec![(
            "x".into(),
            Dimension::Range {
                from: 1,
                to: beams,
                step: 1,
            },
        )],
        search: Search::Grid,
        objective: Some(Objective {
            direction: Direction::Maximize,
            metric: "acc".into(),
        }),
        early_stop: halving.then_some(rule),
        aggregate: aggregate.then(|| prism_spec::Aggregate {
            command: vec!["sum".into()],
            files: Vec::new(),
        }),
        repeat: Default::default(),
    }))
}

/// The command that submits job `n`.
pub fn submission(n: u64, spec: JobSpec) -> Command {
    Command::Job(JobCommand::Submit(Submission {
        id: job_id(n),
        spec: Arc::new(spec),
        blobs: Vec::new(),
        seed: n * 31,
    }))
}

/// A sandbox with one CPU, 512 MiB and a timeout of a minute.
pub fn sandbox_spec(label: Option<&str>) -> SandboxSpec {
    SandboxSpec {
        isolation: IsolationSpec::Sandbox,
        cold_boot: false,
        monitor: None,
        pause: prism_spec::PausePolicy::default(),
        annotations: prism_types::Labels::new(),
        name: label.map(name),
        namespace: name("default"),
        image: ImageRef::Host,
        snapshot: None,
        resources: cores(1000, 512),
        pids: 64,
        env: BTreeMap::new(),
        timeout: Some(Millis(60_000)),
        labels: Labels::new(),
        attached: Default::default(),
    }
}

/// The report of a run that exited with status 0.
pub fn success() -> RunReport {
    RunReport {
        exit: ExitStatus::Code(0),
        cause: StopCause::None,
        started: TimeMs(1),
        wall: Millis(5),
        cpu_us: 900,
        memory_peak: 1 << 20,
        stdout_bytes: 3,
        stderr_bytes: 0,
        detail: String::new(),
        notes: prism_types::RunNotes::NONE,
    }
}

/// The report of a run that exited with `code`.
pub fn exit(code: i32) -> RunReport {
    RunReport {
        exit: ExitStatus::Code(code),
        ..success()
    }
}

/// The report of a run that was killed.
pub fn killed_by(cause: StopCause) -> RunReport {
    RunReport {
        exit: ExitStatus::Signal(9),
        cause,
        ..success()
    }
}

/// A task's result without output.
pub fn result(task: TaskRef, report: RunReport, json: Option<&str>) -> TaskResult {
    TaskResult {
        task,
        report,
        result: json.map(Arc::from),
        stderr_tail: "".into(),
        error_summary: String::new(),
        output: None,
        digests: None,
    }
}

/// One value of the metric `acc`.
pub fn metric(task: TaskRef, step: u32, value: f64) -> Metric {
    Metric {
        task,
        step,
        value,
        line: format!("{{\"acc\":{value}}}").into(),
    }
}

/// Moves `spec` into `namespace`.
pub fn in_namespace(namespace: &str, spec: JobSpec) -> JobSpec {
    JobSpec {
        namespace: name(namespace),
        ..spec
    }
}

/// The command that creates a namespace or updates its quota.
pub fn namespace(text: &str, quota: Quota) -> Command {
    Command::Access(AccessCommand::PutNamespace {
        require_microvm: None,
        name: name(text),
        quota,
        new: None,
    })
}
