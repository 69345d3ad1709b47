//! Tests agents through the state machine and the controller together.

mod cold;
mod forks;
mod jobs;
mod records;
mod restore;
mod runs;
mod types;
mod usage;

use std::sync::Arc;

use prism_agents::{
    AgentCommand, AgentRecord, BeginStep, Caller, Digest, OnCrash, ProgramCall, StepAction,
};
use prism_state::{
    AgentStateCommand, Change, ClusterChange, ClusterCommand, Command, Expiry, InstanceRecord,
    Retention, State, decide,
};
use prism_types::*;

use crate::cluster::TestCluster;

const AGENT: AgentId = AgentId(Id(1));

fn spec(n: u128, fields: &str) -> prism_spec::AgentSpec {
    let text =
        format!("agent: a{n}\ncommand: [x]\nenv: {{PROGRAM: ok}}\nresources: {{cpu: 1}}\n{fields}");
    prism_spec::parse_agent_draft("a.yaml", text.as_bytes())
        .unwrap()
        .spec
}

fn create(n: u128, fields: &str) -> Command {
    let spec = spec(n, fields);
    let new = prism_state::new_agent(&spec, AgentId(Id(n)), spec.request_digest());
    Command::Agent(AgentStateCommand::Create(
        Box::new(new),
        Arc::new(spec.program),
    ))
}

fn step(action: StepAction) -> BeginStep {
    BeginStep {
        preview: None,
        name: "step".into(),
        input: Digest::default(),
        token: None,
        stash: None,
        replay: Default::default(),
        on_crash: OnCrash::Retry,
        max_attempts: 3,
        cleanup: false,
        writes: None,
        options: Default::default(),
        action,
    }
}

fn exit(code: i32, cause: StopCause) -> RunReport {
    RunReport {
        exit: ExitStatus::Code(code),
        cause,
        ..RunReport::not_started(TimeMs(0), "")
    }
}

impl TestCluster {
    /// Two nodes, with [`AGENT`] running on the first.
    fn with_agent(fields: &str) -> Self {
        let mut cluster = Self::new(&[4, 4]);
        cluster.run(create(1, fields));
        cluster.advance(2);
        cluster
    }

    /// Like `steps`, and checks the invariants and that a new leader would load the same agents.
    fn advance(&mut self, steps: u32) {
        self.steps(steps);
        self.state.check_invariants().unwrap();
        let loaded = State::load(self.state.entries()).unwrap();
        loaded.check_invariants().unwrap();
        assert_eq!(loaded.agents(), self.state.agents());
        assert!(loaded.start_queues().eq(self.state.start_queues()));
    }

    fn agent(&self) -> &AgentRecord {
        self.state.agents().agent(AGENT).unwrap()
    }

    fn process(&self) -> &InstanceRecord {
        self.state.agent_instance(self.agent()).unwrap()
    }

    fn caller(&self) -> Caller {
        Caller {
            agent: AGENT,
            fence: self.agent().fence,
            instance: None,
        }
    }

    fn call(&self, call: ProgramCall) -> Command {
        Command::Agent(AgentStateCommand::Table(AgentCommand::Program(
            self.caller(),
            call,
        )))
    }

    fn begin(&self, action: StepAction) -> Command {
        self.call(ProgramCall::Begin(Box::new(step(action))))
    }

    fn suspend(&mut self) {
        self.run(self.call(ProgramCall::Suspend {
            awaited: vec!["step".into()],
            directory: None,
        }));
        self.advance(2);
    }

    fn refusal(&self, command: &Command) -> Reason {
        decide(&self.state, command, self.now).unwrap_err().reason
    }

    /// Runs a command and returns the kinds of its events.
    fn events(&mut self, command: Command) -> Vec<String> {
        let changes = decide(&self.state, &command, self.now).unwrap().changes;
        self.run(command);
        let kinds = changes.iter().filter_map(|change| match change {
            Change::Cluster(ClusterChange::Event(event)) => Some(event.kind.to_string()),
            _ => None,
        });
        kinds.collect()
    }

    /// Lets time pass and applies a retention of one day.
    fn expire_after(&mut self, hours: u64) {
        self.run(Command::Cluster(ClusterCommand::SetDefaultRetention(
            Retention {
                age: Some(Millis::DAY),
                ..Retention::default()
            },
        )));
        self.now = self.now.after(Millis(hours * 3_600_000));
        self.run(Command::Cluster(ClusterCommand::Expire(Expiry {
            budget: Bytes(1 << 40),
            in_use: [].into(),
            by_age: true,
            cursor: Default::default(),
        })));
        self.advance(2);
    }
}
