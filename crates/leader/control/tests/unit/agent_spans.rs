//! Tests of the `agent_spans` module.

use prism_agents::{
    AgentCommand, AgentId, AgentTable, BeginStep, Caller, CommandReply, Digest, FinishStep,
    NewAgent, NewMessage, NewStash, OnCrash, Payload, ProgramCall, RunEnd, SpentTicket, StepAction,
    StepOptions, TicketCall, decide,
};
use prism_control::internals::AgentSpans;
use prism_telemetry::trace::TraceTable;
use prism_types::agent::root_span;
use prism_types::{Id, InstanceId, Millis, TimeMs};

const AGENT: AgentId = AgentId(Id(1));
const TOOL: &str = "calls/refund:0123456789ab/tool";

#[derive(Default)]
struct TracedAgent {
    table: AgentTable,
    spans: AgentSpans,
    fence: u64,
}

impl TracedAgent {
    fn started() -> Self {
        let mut agent = Self::default();
        agent.run(AgentCommand::Create(Box::new(NewAgent {
            id: AGENT,
            namespace: "default".parse().expect("a name"),
            name: "shop".parse().expect("a name"),
            request: Digest::default(),
            program: Digest::default(),
            external: false,
            grace: Millis(0),
            input: None,
            methods: None,
            budget: Default::default(),
        })));
        agent.restart();
        agent
    }

    fn run(&mut self, command: AgentCommand) -> CommandReply {
        let decision = decide(&self.table, &command, TimeMs(5)).expect("accepted");
        let (changes, traces) = (decision.changes.iter(), TraceTable::default());
        self.spans.note(&self.table, changes, &traces, TimeMs(5));
        for change in &decision.changes {
            self.table.apply(change);
        }
        decision.reply
    }

    fn restart(&mut self) {
        let instance = |fence: u64| InstanceId(Id(fence.into()));
        if self.fence > 0 {
            self.run(AgentCommand::EndRun(
                AGENT,
                instance(self.fence),
                RunEnd::Lost,
            ));
        }
        self.fence += 1;
        self.run(AgentCommand::StartRun(AGENT, instance(self.fence)));
    }

    fn call(&mut self, call: ProgramCall) {
        let (agent, fence, instance) = (AGENT, self.fence, None);
        let reply = self.run(AgentCommand::Program(
            Caller {
                agent,
                fence,
                instance,
            },
            call,
        ));
        assert_ne!(reply, CommandReply::Held);
    }

    fn begin(&mut self, name: &str, action: StepAction) {
        self.call(ProgramCall::Begin(Box::new(Self::request(name, action))));
    }

    fn request(name: &str, action: StepAction) -> BeginStep {
        let turn = matches!(action, StepAction::Receive { .. });
        BeginStep {
            name: name.into(),
            input: Digest::default(),
            preview: None,
            token: None,
            stash: None,
            replay: Default::default(),
            on_crash: OnCrash::Retry,
            max_attempts: 3,
            cleanup: false,
            writes: None,
            options: StepOptions {
                turn,
                ..StepOptions::default()
            },
            action,
        }
    }

    fn finish(&mut self, name: &str) {
        self.call(ProgramCall::Finish(Box::new(Self::outcome(name))));
    }

    fn outcome(name: &str) -> FinishStep {
        FinishStep {
            name: name.into(),
            attempt: None,
            effect_key: None,
            outcome: Ok(Payload::of("1")),
            retry: false,
            retry_after: Millis(0),
            usage: Default::default(),
            set: Vec::new(),
            send: Vec::new(),
            outside_work: Vec::new(),
            directory: None,
        }
    }

    fn send(&mut self) {
        let message = NewMessage {
            to: "shop".parse().expect("a name"),
            subject: None,
            body: Payload::of("1"),
        };
        self.run(AgentCommand::Send(
            "default".parse().expect("a name"),
            message,
        ));
    }

    fn receive(&mut self) {
        let (subject, timeout) = (None, None);
        self.begin("calls/next", StepAction::Receive { subject, timeout });
    }

    fn end_turn(&mut self) {
        self.call(ProgramCall::Stash(Box::new(NewStash {
            fiber: "calls".into(),
            number: 1,
            state: Payload::of("{}"),
            changes: Default::default(),
            request: 0,
            keep: Vec::new(),
            changed_state: false,
            turn: Some(Ok(Payload::of("1"))),
            directory: None,
        })));
    }

    /// Each span as `NAME [ERROR] < PARENT`.
    fn outline(&self) -> Vec<String> {
        let spans = || self.spans.spans.iter().map(|it| it.as_otlp());
        let lines = spans().map(|span| {
            let parent = spans().find(|it| it.span_id == span.parent_span_id);
            let error = span.status.as_ref().map_or("", |it| it.message.as_str());
            let parent = parent.map_or("", |it| it.name.as_str());
            format!("{} [{error}] < {parent}", span.name)
        });
        lines.collect()
    }
}

#[test]
fn a_turn_is_one_trace_in_which_replays_and_resends_add_nothing() {
    let mut agent = TracedAgent::started();
    agent.send();
    agent.receive();
    agent.begin("calls/model", StepAction::Local);
    agent.finish("calls/model");
    agent.finish("calls/model");
    agent.begin(TOOL, StepAction::Local);
    agent.restart();
    agent.receive();
    agent.begin("calls/model", StepAction::Local);
    agent.begin(TOOL, StepAction::Local);
    agent.begin(&format!("{TOOL}/pay"), StepAction::Local);
    agent.finish(&format!("{TOOL}/pay"));
    agent.finish(TOOL);
    agent.end_turn();
    agent.end_turn();
    let expected = [
        "step model [] < invoke_agent shop",
        "execute_tool refund [lost] < invoke_agent shop",
        "step pay [] < execute_tool refund",
        "execute_tool refund [] < invoke_agent shop",
        "invoke_agent shop [] < ",
    ];
    assert_eq!(agent.outline(), expected);
    let trace = root_span(AGENT, Some(1)).trace_id;
    assert!(
        agent
            .spans
            .spans
            .iter()
            .all(|it| it.as_otlp().trace_id == trace)
    );
}

#[test]
fn steps_outside_turns_share_the_trace_of_their_agent() {
    let mut agent = TracedAgent::started();
    for name in ["plan", "prism.order", "write"] {
        agent.begin(name, StepAction::Local);
        agent.finish(name);
        agent.restart();
    }
    let (result, directory) = (None, None);
    agent.call(ProgramCall::Complete { result, directory });
    let expected = [
        "step plan [] < invoke_agent shop",
        "step write [] < invoke_agent shop",
        "invoke_agent shop [] < ",
    ];
    assert_eq!(agent.outline(), expected);
}

#[test]
fn a_step_whose_begin_comes_with_its_outcome_has_one_span() {
    let mut agent = TracedAgent::started();
    agent.begin("first", StepAction::Local);
    let spend = |number, name| SpentTicket {
        number,
        step: Some((TracedAgent::request(name, StepAction::Local), Millis(3))),
    };
    let mut failure = TracedAgent::outcome("third");
    let error = prism_agents::StepError::new(prism_types::Reason::StepFailed, "refused");
    (failure.outcome, failure.retry) = (Err(error), true);
    for (spent, finish) in [
        (None, TracedAgent::outcome("first")),
        (Some(spend(1, "second")), TracedAgent::outcome("second")),
        (Some(spend(2, "third")), failure),
    ] {
        let call = ProgramCall::Ticket(Box::new(TicketCall {
            spent,
            finish: Some(finish),
            renews: true,
        }));
        agent.call(call.clone());
        agent.call(call);
    }
    let expected = [
        "step first [] < ",
        "step second [] < ",
        "step third [step_failed] < ",
    ];
    assert_eq!(agent.outline(), expected);
}
