//! Agent types with programs, quotas, schedules and backups.

use prism_agents::{AgentTypeCommand, NewFork, NewMessage, NewStash, Payload, Text};
use prism_state::{AccessCommand, AgentNeed, Quota};

use super::*;

fn table(command: AgentCommand) -> Command {
    Command::Agent(AgentStateCommand::Table(command))
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn deploy(fields: &str) -> Command {
    let spec = spec(1, fields);
    let new = prism_state::new_version(&spec, name("chat"), AgentId(Id(1 << 64)));
    Command::Agent(AgentStateCommand::Deploy(
        Box::new(new),
        Arc::new(spec.program),
    ))
}

fn send(key: &str) -> Command {
    let message = NewMessage {
        to: format!("chat/{key}").parse().unwrap(),
        subject: None,
        body: Payload::null(),
    };
    table(AgentCommand::Send(name("default"), message))
}

fn quota(namespace: &str, agents: Option<u32>) -> Command {
    Command::Access(AccessCommand::PutNamespace {
        name: name(namespace),
        quota: Quota {
            agents,
            ..Quota::default()
        },
        new: None,
        require_microvm: None,
    })
}

fn deployed(fields: &str) -> TestCluster {
    let mut c = TestCluster::new(&[4]);
    c.run(deploy(fields));
    c.advance(1);
    c
}

fn first(c: &TestCluster) -> &AgentRecord {
    c.state.agents().agents().next().unwrap()
}

#[test]
fn a_type_keeps_its_program_through_a_restore_and_until_it_is_removed() {
    let mut c = records::restored(&deployed(""));
    assert_eq!(c.state.agent_specs().count(), 1);
    let remove = AgentTypeCommand::Remove(name("default"), name("chat"), false);
    assert_eq!(
        c.events(table(AgentCommand::Type(remove))),
        ["agent.type_removed"]
    );
    assert_eq!(c.state.agent_specs().count(), 0);
}

#[test]
fn a_program_learns_its_key_and_older_workers_can_read_its_name() {
    let mut c = deployed("");
    c.run(send("Al@example.com"));
    c.advance(2);
    let spec = &c.state.agent_instance(first(&c)).unwrap().spec;
    assert_eq!(spec.env["PRISM_AGENT_KEY"], "Al@example.com");
    assert_eq!(spec.agent_name(), Some("chat/Al@example.com"));
    let mut segments = spec.agent.as_ref().unwrap().name.as_str().split('/');
    assert!(segments.all(|segment| segment.parse::<Name>().is_ok()));
}

fn with_key<'a>(c: &'a TestCluster, key: &str) -> &'a AgentRecord {
    let full = format!("chat/{key}").parse().unwrap();
    c.state.agents().named(&name("default"), &full).unwrap()
}

fn program_call(c: &mut TestCluster, key: &str, call: ProgramCall) {
    let agent = with_key(c, key);
    let caller = Caller {
        agent: agent.id,
        fence: agent.fence,
        instance: None,
    };
    c.run(table(AgentCommand::Program(caller, call)));
}

fn begin_turn(c: &mut TestCluster, key: &str) {
    c.run(send(key));
    c.advance(2);
    let mut receive = step(StepAction::Receive {
        subject: None,
        timeout: None,
    });
    receive.options.turn = true;
    program_call(c, key, ProgramCall::Begin(Box::new(receive)));
}

/// `chat/ada`, its fork `chat/ada-2`, and that one's fork `chat/eve`, which is in a turn.
fn with_forks() -> TestCluster {
    let mut c = deployed("");
    begin_turn(&mut c, "ada");
    for (number, original, fork) in [(1, "ada", "ada-2"), (2, "ada-2", "eve")] {
        let stash = NewStash {
            fiber: "".into(),
            number,
            state: Payload::null(),
            changes: Vec::new(),
            request: 0,
            keep: Vec::new(),
            changed_state: false,
            turn: Some(Ok(Payload::null())),
            directory: None,
        };
        program_call(&mut c, original, ProgramCall::Stash(Box::new(stash)));
        let original = with_key(&c, original).id;
        let point = c.state.agents().recent_fork_points(original).next();
        let new = NewFork {
            id: AgentId::new(c.now.0 + 1, number.into()),
            name: format!("chat/{fork}").parse().unwrap(),
            request: Digest::default(),
            original,
            point: point.unwrap().clone(),
            program: None,
            messages: Vec::new(),
            keeps_triggers: false,
        };
        c.run(Command::Agent(AgentStateCommand::Fork(Box::new(new), None)));
        begin_turn(&mut c, fork);
    }
    c
}

#[test]
fn forks_and_their_sub_agents_have_the_first_key_and_their_own_names() {
    let mut c = with_forks();
    let mut spawn = step(StepAction::Spawn(Box::new(prism_agents::NewChild {
        name: name("helper"),
        entry: Default::default(),
        input: None,
        budget: Default::default(),
        methods: None,
    })));
    spawn.name = "spawn".into();
    program_call(&mut c, "eve", ProgramCall::Begin(Box::new(spawn)));
    c.advance(2);
    let spec = |key| &c.state.agent_instance(with_key(&c, key)).unwrap().spec;
    for key in ["ada", "ada-2", "eve", "eve/helper"] {
        assert_eq!(spec(key).env["PRISM_AGENT_KEY"], "ada");
        assert_eq!(spec(key).env["PRISM_AGENT"], format!("chat/{key}"));
    }
    assert_eq!(spec("eve").env["PRISM_AGENT_ORIGINAL"], "chat/ada");
}

#[test]
fn a_fork_cannot_reach_the_agent_whose_key_it_has() {
    let c = with_forks();
    let may_reach = |from, to| {
        let (agent, need) = (with_key(&c, from), AgentNeed::Agent(to));
        c.state.check_agent_right(agent, need).is_ok()
    };
    for to in ["chat/ada", "chat/ada/helper"] {
        let senders = ["ada", "ada-2", "eve"];
        assert_eq!(senders.map(|it| may_reach(it, to)), [true, false, false]);
    }
    for to in ["chat/eve", "chat/adam", "memory/ada"] {
        assert!(may_reach("eve", to), "{to}");
    }
}

#[test]
fn a_flood_of_keys_meets_the_quota() {
    let mut c = deployed("");
    c.run(quota("default", Some(2)));
    for key in ["a", "b", "a"] {
        c.run(send(key));
    }
    assert_eq!(c.refusal(&send("c")), Reason::LimitReached);
    assert_eq!(c.refusal(&create(2, "")), Reason::LimitReached);
}

#[test]
fn rights_separate_the_agents_of_a_type_and_outlive_a_deploy_without_them() {
    let mut c = deployed("rights: {}");
    c.run(deploy("args: [new]"));
    c.run(send("al"));
    let may_reach = |to| {
        c.state
            .check_agent_right(first(&c), AgentNeed::Agent(to))
            .is_ok()
    };
    assert_eq!(
        ["chat/al/child", "chat/bob", "chat/alice"].map(may_reach),
        [true, false, false]
    );
}

#[test]
fn a_halt_is_announced_once() {
    let mut c = deployed("");
    c.run(deploy("args: [bad]"));
    c.run(send("a"));
    c.run(send("b"));
    c.advance(2);
    let mut events = Vec::new();
    for agent in Vec::from_iter(c.state.agents().agents().cloned()) {
        let caller = Caller {
            agent: agent.id,
            fence: agent.fence,
            instance: None,
        };
        let fail = ProgramCall::Fail {
            message: Text::from("bug"),
            step: None,
        };
        events.extend(c.events(table(AgentCommand::Program(caller, fail))));
    }
    assert_eq!(
        events,
        ["agent.rollout_halted", "agent.failed", "agent.failed"]
    );
}

#[test]
fn missed_times_fire_once() {
    let mut c = deployed("type: {schedule: {cron: '@hourly'}}");
    c.now = c.now.after(Millis::DAY);
    c.advance(3);
    assert_eq!(c.state.agents().agent_count(), 1);
}

#[test]
fn a_restore_repeats_no_due_time() {
    let c = records::restored(&deployed("type: {schedule: {cron: '@hourly'}}"));
    assert_eq!(c.state.agents().agent_count(), 0);
}

#[test]
fn a_type_keeps_its_namespace() {
    let mut c = TestCluster::new(&[4]);
    c.run(quota("team", None));
    c.run(deploy("namespace: team"));
    let remove = Command::Access(AccessCommand::RemoveNamespace { name: name("team") });
    assert_eq!(c.refusal(&remove), Reason::WrongState);
}

#[test]
fn audit_events_name_the_type_or_the_agent_that_a_message_creates() {
    let mut c = deployed("");
    let audit = |c: &TestCluster, command: Command| {
        let origin = prism_state::Origin {
            actor: prism_state::Actor::Certificate("ci".into()),
            op: "test".into(),
            from: "127.0.0.1:1".into(),
            request_id: "r".into(),
        };
        let proposal = prism_state::Proposal {
            command,
            key: None,
            origin: Some(origin),
        };
        let decided = prism_state::propose(&c.state, &proposal, c.now).unwrap();
        let event = decided.changes.into_iter().find_map(|change| match change {
            Change::Cluster(ClusterChange::Event(it)) if it.audit.is_some() => Some(it),
            _ => None,
        });
        event.unwrap()
    };
    let remove = AgentTypeCommand::Remove(name("default"), name("chat"), false);
    for command in [deploy("args: [new]"), table(AgentCommand::Type(remove))] {
        assert_eq!(audit(&c, command).resource.unwrap(), "agent-type/chat");
    }
    let sent = audit(&c, send("al"));
    c.run(send("al"));
    assert_eq!(sent.subject, prism_state::Subject::Agent(first(&c).id));
    assert_eq!(sent.resource.unwrap(), "agent/chat/al");
}

fn roll_back(c: &mut TestCluster) {
    let rollback = AgentTypeCommand::Rollback(name("default"), name("chat"), 1);
    c.run(table(AgentCommand::Type(rollback)));
}

fn next_due(c: &TestCluster) -> Option<TimeMs> {
    c.state.agents().types().next().unwrap().next_due()
}

#[test]
fn a_rollback_stops_the_schedule_that_the_later_version_added() {
    let mut c = deployed("");
    c.run(deploy("args: [new]\ntype: {schedule: {cron: '@hourly'}}"));
    assert!(next_due(&c).is_some());
    roll_back(&mut c);
    assert_eq!(next_due(&c), None);
}

#[test]
fn a_rollback_brings_back_a_schedule_without_its_missed_times() {
    let mut c = deployed("type: {schedule: {cron: '@hourly'}}");
    let due = next_due(&c).unwrap();
    c.run(deploy("args: [new]"));
    c.now = c.now.after(Millis::DAY);
    roll_back(&mut c);
    c.advance(1);
    assert_eq!(next_due(&c), Some(due.after(Millis::DAY)));
    assert_eq!(c.state.agents().agent_count(), 0);
}
