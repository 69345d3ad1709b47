//! Tests the totals, limits and admission of model calls.

mod admission;
mod agents;
mod cold;
mod failover;
mod settings;
mod totals;

use prism_spec::{Attachments, ProcessSpec};
use prism_state::*;
use prism_state_kit::*;
use prism_types::model::*;
use prism_types::*;

const NODES: u32 = 3;
const DAY: u64 = Millis::DAY.0;

fn cluster() -> World {
    let mut w = World::new(0, 0);
    w.ok(ClusterCommand::UpgradeFormat);
    for n in 0..NODES {
        let mut node = registration(n, 8);
        node.offers.kinds.insert(ProcessSpec::KIND.to_owned());
        node.facts.data_format = 5;
        w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    }
    w
}

fn add_api(attached: &mut Attachments, budget: ModelBudget) {
    attached.model_budget = budget;
    attached.model_apis.push(ModelApi {
        provider: ModelProvider::OpenAi,
        url: Some("https://models.test/v1".to_owned()),
        keep_bodies: false,
    });
}

fn tokens(limit: u64) -> ModelBudget {
    ModelBudget {
        tokens: Some(limit),
        ..ModelBudget::default()
    }
}

fn allowance(holder: AllowanceHolder, models: ModelBudget) -> AllowanceCommand {
    let limits = AllowanceLimits {
        models,
        ..AllowanceLimits::default()
    };
    AllowanceCommand::Set(holder, Box::new(limits))
}

/// A node's side of one meter. Each token costs a billionth of a dollar.
struct Meter {
    node: NodeId,
    snapshot: MeterSnapshot,
}

impl Meter {
    fn new(number: u128, node: u32, owner: Id) -> Self {
        let snapshot = MeterSnapshot {
            meter: Id(number),
            owner,
            spent: ModelSpend::default(),
            last_call: 0,
            open: Vec::new(),
            is_final: false,
        };
        let node = node_id(node);
        Self { node, snapshot }
    }

    /// Opens a call that may use `tokens`.
    fn begin(&mut self, tokens: u64) -> u64 {
        self.snapshot.last_call += 1;
        let (number, cost) = (self.snapshot.last_call, Some(NanoUsd(tokens)));
        self.snapshot.open.push(OpenCall {
            number,
            reserved: Reservation { cost, tokens },
            is_admitted: false,
        });
        number
    }

    fn request(&self, number: u64) -> AdmissionRequest {
        AdmissionRequest {
            snapshot: self.snapshot.clone(),
            number,
            model: "m".to_owned(),
            is_meterable: true,
        }
    }

    fn mark_admitted(&mut self, number: u64) {
        for call in &mut self.snapshot.open {
            call.is_admitted |= call.number == number;
        }
    }

    fn close(&mut self, number: u64) {
        self.snapshot.open.retain(|it| it.number != number);
    }

    fn finish(&mut self, number: u64, tokens: u64) {
        self.close(number);
        self.snapshot.spent = self.snapshot.spent.plus(ModelSpend {
            calls: 1,
            input_tokens: tokens,
            cost: NanoUsd(tokens),
            ..ModelSpend::default()
        });
    }

    /// Makes a call without asking the leader.
    fn spend(&mut self, tokens: u64) {
        let number = self.begin(tokens);
        self.finish(number, tokens);
    }

    fn record(&self) -> ModelCommand {
        ModelCommand::Record(vec![MeterReport {
            node: self.node,
            meter: self.snapshot.meter,
            owner: self.snapshot.owner,
            spent: self.snapshot.spent,
            is_final: self.snapshot.is_final,
        }])
    }
}

/// A cluster with its leader's memory.
struct Leader {
    w: World,
    admission: CallAdmission,
}

impl Leader {
    /// Took over before there was any work.
    fn new() -> Self {
        let w = cluster();
        let admission = CallAdmission::new(&w.state, w.now);
        Self { w, admission }
    }

    /// With a job that has one task on each node, and the tasks' meters.
    fn with_job(budget: ModelBudget) -> (Self, JobId, [Meter; NODES as usize]) {
        let (mut leader, mut spec) = (Self::new(), array(NODES));
        add_api(&mut spec.attached.0, budget);
        let job = leader.w.submit(1, spec);
        let meters = [0, 1, 2].map(|n| {
            assert_eq!(leader.w.place(job, n, [n]), 1);
            Meter::new(n.into(), n, job.0)
        });
        (leader, job, meters)
    }

    fn fail_over(&mut self) {
        self.w.state = self.w.reloaded();
        self.w.state.set_time(self.w.now);
        self.admission = CallAdmission::new(&self.w.state, self.w.now);
    }

    fn hear(&mut self, node: NodeId, snapshot: &MeterSnapshot) -> Option<ModelTerms> {
        self.admission
            .hear(&self.w.state, node, snapshot, self.w.now)
    }

    fn read(&mut self, meter: &Meter) {
        let (all, now) = (std::slice::from_ref(&meter.snapshot), self.w.now);
        self.admission.hear_all(&self.w.state, meter.node, all, now);
    }

    fn commit(&mut self) {
        self.run(ModelCommand::Record(self.admission.uncommitted()));
    }

    fn run(&mut self, command: impl Into<Command>) {
        let command = command.into();
        let decided = decide(&self.w.state, &command, self.w.now).unwrap();
        self.w.ok(command);
        self.admission.observe(&self.w.state, &decided.changes);
    }

    fn answer(&mut self, node: NodeId, request: &AdmissionRequest) -> Admission {
        let (state, now) = (&self.w.state, self.w.now);
        let verdict = self.admission.admit(state, node, request, now);
        if let Some(agent) = verdict.pause {
            self.commit();
            self.w.ok(ModelCommand::PauseAgent(agent));
        }
        verdict.admission
    }

    fn ask(&mut self, meter: &mut Meter, number: u64) -> Admission {
        let admission = self.answer(meter.node, &meter.request(number));
        if admission == Admission::Granted {
            meter.mark_admitted(number);
        }
        admission
    }

    /// Asks for a new call that may use `tokens`.
    fn call(&mut self, meter: &mut Meter, tokens: u64) -> Admission {
        let number = meter.begin(tokens);
        self.ask(meter, number)
    }
}

#[track_caller]
fn waits(admission: Admission, cause: RefusalCause) -> String {
    match admission {
        Admission::Later(_, refusal) if refusal.cause == cause => refusal.message,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn refused(admission: Admission, cause: RefusalCause) -> String {
    match admission {
        Admission::Refused(refusal) if refusal.cause == cause => refusal.message,
        other => panic!("{other:?}"),
    }
}

/// Compacts after reading the nodes in `read`, of which each has meters of the given owners.
fn compact(w: &mut World, read: &[(u32, &[Id])]) {
    let read = read.iter();
    let read = read.map(|(node, owners)| (node_id(*node), owners.iter().copied().collect()));
    w.ok(ModelCommand::ReleaseOwners(read.collect()));
    w.ok(ModelCommand::Compact { max_rows: 100 });
}

fn total_tokens(w: &World) -> u64 {
    w.state.model_usage_rows().map(|(_, it)| it.tokens()).sum()
}
