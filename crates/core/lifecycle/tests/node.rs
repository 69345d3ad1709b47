//! An executor for one instance. It checks the manager's guarantees on every effect.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_lifecycle::{
    Effect, Input, InstanceManager, InventoryEntry, NodeTime, ObservedRun, SavedInstance,
};
use prism_spec::{
    InstanceOrder, InstanceSpec, ReplicaIdentity, parse_sandbox_wire, parse_workload_file,
};
use prism_types::{
    BootMs, DesiredState, DriftKind, ExitStatus, GRACE, Id, InstanceId, InstanceStatus, PortCheck,
    RunReport, StopCause, TimeMs, named,
};

pub const ID: InstanceId = InstanceId(Id(1));

pub fn sandbox() -> Arc<InstanceSpec> {
    Arc::new(InstanceSpec::from(&parse_sandbox_wire(b"{}").unwrap()))
}

pub fn workload(extra: &str) -> Arc<InstanceSpec> {
    let text = format!("workload: web\ncommand: [serve]\n{extra}\n");
    parse_workload_file("web.yaml", text.as_bytes())
        .unwrap()
        .instance
}

pub struct TestNode {
    pub manager: InstanceManager,
    pub now: NodeTime,
    pub journal: Option<SavedInstance>,
    /// The run that the driver knows.
    pub run: Option<ObservedRun>,
    pub in_flight: Option<Effect>,
    pub scan: Option<u64>,
    pub port_check: Option<Box<PortCheck>>,
    pub probe: Option<u64>,
    pub reports: Vec<InstanceStatus>,
    pub effects: Vec<Effect>,
    pub replica: Option<ReplicaIdentity>,
    spec: Arc<InstanceSpec>,
}

impl TestNode {
    /// A node with an open session and no instance.
    pub fn new(spec: Arc<InstanceSpec>) -> Self {
        let mut node = Self {
            manager: InstanceManager::new(GRACE),
            now: NodeTime {
                boot: BootMs(0),
                wall: TimeMs(1_000_000),
            },
            journal: None,
            run: None,
            in_flight: None,
            scan: None,
            port_check: None,
            probe: None,
            reports: Vec::new(),
            effects: Vec::new(),
            replica: None,
            spec,
        };
        node.connect(&[]);
        node
    }

    /// A node whose instance has just started under generation 1.
    pub fn running(spec: Arc<InstanceSpec>) -> Self {
        let mut node = Self::new(spec);
        node.apply(1, DesiredState::Running);
        node
    }

    pub fn step(&mut self, input: Input) {
        let effects = self.manager.step(input, self.now);
        self.execute(effects);
    }

    pub fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match &effect {
                Effect::Save(record) => self.journal = Some(record.clone()),
                Effect::Forget(_) => self.journal = None,
                Effect::Report { status, .. } => self.reports.push(status.clone()),
                Effect::ScanPorts { token, .. } => self.scan = Some(*token),
                Effect::Probe { token, .. } => self.probe = Some(*token),
                Effect::Start(_) | Effect::Destroy(_) => {
                    assert_eq!(self.run, None, "the last run was not released");
                    self.begin(&effect);
                }
                Effect::Stop { .. } | Effect::SetPaused(..) | Effect::Release(_) => {
                    self.begin(&effect)
                }
                Effect::CancelStart(_)
                | Effect::MarkUnknown(_)
                | Effect::RemoveOrphan(_)
                | Effect::Drift(_) => {}
            }
            self.effects.push(effect);
        }
        assert_eq!(self.journal.as_ref(), self.manager.record(ID));
        assert!(self.manager.next_wake().is_none_or(|at| at > self.now.boot));
    }

    fn begin(&mut self, operation: &Effect) {
        assert_eq!(self.journal.as_ref(), self.manager.record(ID), "not saved");
        assert_eq!(self.in_flight.replace(operation.clone()), None);
    }

    pub fn connect(&mut self, wanted: &[InstanceId]) {
        self.step(Input::SessionOpened);
        self.step(Input::Wanted(BTreeSet::from_iter(wanted.iter().copied())));
    }

    pub fn order(&mut self, generation: u64, desired: DesiredState) {
        let spec = (desired == DesiredState::Running).then(|| Arc::clone(&self.spec));
        self.step(Input::Order(InstanceOrder {
            id: ID,
            generation,
            desired,
            replica: self.replica,
            spec,
            pause: false,
            ports: self.port_check.clone(),
        }));
    }

    /// Sends an order a millisecond later, and lets all operations succeed.
    pub fn apply(&mut self, generation: u64, desired: DesiredState) {
        self.wait(1);
        self.order(generation, desired);
        self.settle();
    }

    pub fn observe(&mut self, run: ObservedRun) {
        self.step(Input::Observed { id: ID, run });
    }

    pub fn start_run(&mut self) {
        let run = ObservedRun::Running {
            since: self.now.wall,
        };
        self.run = Some(run.clone());
        self.observe(run);
    }

    /// Finishes the run, if there is one, and returns the event without delivering it.
    pub fn exit_silently(&mut self, code: i32) -> Option<ObservedRun> {
        let Some(ObservedRun::Running { since }) = self.run else {
            return None;
        };
        self.run = Some(ObservedRun::Exited(RunReport {
            exit: ExitStatus::Code(code),
            cause: StopCause::None,
            wall: self.now.wall.since(since),
            ..RunReport::not_started(since, "")
        }));
        self.run.clone()
    }

    pub fn exit(&mut self, code: i32) {
        if let Some(event) = self.exit_silently(code) {
            self.observe(event);
        }
    }

    pub fn complete(&mut self, result: Result<(), String>) {
        self.in_flight.take().unwrap();
        self.step(Input::Completed { id: ID, result });
    }

    pub fn fail(&mut self) {
        self.complete(Err("broken".to_owned()));
    }

    /// Carries out the operation in flight, without completing it.
    pub fn perform(&mut self) {
        match self.in_flight {
            Some(Effect::Start(_)) if self.run.is_none() => self.start_run(),
            Some(Effect::Stop { .. }) => self.exit(0),
            Some(Effect::Release(_)) => {
                assert!(!self.is_running(), "released a running instance");
                self.run = None;
            }
            _ => {}
        }
    }

    pub fn succeed(&mut self) {
        self.perform();
        self.complete(Ok(()));
    }

    pub fn settle(&mut self) {
        while self.in_flight.is_some() {
            self.succeed();
        }
    }

    pub fn answer_probe(&mut self, passes: bool) {
        if let Some(token) = self.probe.take() {
            let result = if passes {
                Ok(())
            } else {
                Err("refused".to_owned())
            };
            self.step(Input::Probed {
                id: ID,
                token,
                result,
            });
        }
    }

    pub fn wait(&mut self, millis: u64) {
        self.now.boot.0 += millis;
        self.now.wall.0 += millis;
        self.step(Input::Tick);
    }

    /// Waits for the next timer and returns the delay.
    pub fn wake(&mut self) -> u64 {
        let delay = self.manager.next_wake().unwrap().0 - self.now.boot.0;
        self.wait(delay);
        delay
    }

    pub fn restart_daemon(&mut self) {
        let bytes = named::append(&self.journal, Vec::new()).unwrap();
        let records: Option<SavedInstance> = named::decode(&bytes).unwrap();
        let observed = self.run.iter().map(|run| (ID, run.clone())).collect();
        let (manager, effects) = InstanceManager::recover(GRACE, records, observed, self.now);
        self.manager = manager;
        self.in_flight = None;
        self.probe = None;
        self.execute(effects);
    }

    pub fn kinds(&self) -> Vec<String> {
        vec![self.spec.kind.name().to_owned()]
    }

    pub fn restart_without_driver(&mut self) {
        let (manager, effects) = InstanceManager::recover_except(
            &self.kinds(),
            GRACE,
            self.journal.clone(),
            [].into(),
            self.now,
        );
        self.manager = manager;
        self.execute(effects);
    }

    pub fn recover_driver(&mut self) {
        let runs = self.run.iter().map(|run| (ID, run.clone())).collect();
        self.step(Input::DriverRecovered {
            kinds: self.kinds(),
            runs,
        });
    }

    pub fn inventory(&mut self, run: Option<ObservedRun>, generation: Option<u64>) {
        let runs = run.map(|run| (ID, InventoryEntry { run, generation }));
        self.step(Input::Inventory {
            kinds: self.kinds(),
            runs: runs.into_iter().collect(),
        });
    }

    pub fn drift(&self) -> Vec<DriftKind> {
        self.effects
            .iter()
            .filter_map(|effect| match effect {
                Effect::Drift(report) => Some(report.kind),
                _ => None,
            })
            .collect()
    }

    pub fn reboot(&mut self) {
        self.run = None;
        self.now.boot = BootMs(0);
        self.now.wall.0 += 1;
        self.restart_daemon();
    }

    pub fn is_running(&self) -> bool {
        matches!(self.run, Some(ObservedRun::Running { .. }))
    }

    pub fn status(&self) -> InstanceStatus {
        self.manager.record(ID).unwrap().status().unwrap()
    }

    /// The generation of the last report, if that report is final.
    pub fn final_generation(&self) -> Option<u64> {
        let status = self.reports.last()?;
        status.phase.is_final().then_some(status.generation)
    }
}
