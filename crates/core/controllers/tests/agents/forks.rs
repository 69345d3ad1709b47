//! Forks in the cluster state: their programs, processes, quotas and restores.

use prism_agents::{
    ArchivedPoints, BlobRef, FileReport, NewFork, NewMessage, NewStash, Payload, TurnArchive,
};
use prism_state::{AccessCommand, Quota};

use super::records::{restored, team};
use super::*;

const FORK: AgentId = AgentId(Id(2));
const FILES: u64 = 1 << 30;

fn table(command: AgentCommand) -> Command {
    Command::Agent(AgentStateCommand::Table(command))
}

/// [`AGENT`] in the namespace `team`, after one turn that saved [`FILES`] bytes.
fn after_turn() -> TestCluster {
    let mut c = TestCluster::new(&[4]);
    c.run(team(false));
    c.run(create(1, "namespace: team"));
    c.advance(2);
    begin_turn(&mut c);
    end_turn(&mut c, 1);
    c
}

fn begin_turn(c: &mut TestCluster) {
    c.run(send("a1"));
    let mut receive = step(StepAction::Receive {
        subject: None,
        timeout: None,
    });
    receive.options.turn = true;
    c.run(c.call(ProgramCall::Begin(Box::new(receive))));
}

fn end_turn(c: &mut TestCluster, number: u64) {
    c.run(c.call(ProgramCall::Files(FileReport::Size {
        bytes: FILES,
        exceeds_quota: false,
    })));
    c.run(c.call(ProgramCall::Stash(Box::new(NewStash {
        fiber: "".into(),
        number,
        state: Payload::null(),
        changes: Vec::new(),
        request: 0,
        keep: Vec::new(),
        changed_state: false,
        turn: Some(Ok(Payload::null())),
        directory: Some(BlobRef::of(b"files")),
    }))));
}

fn send(to: &str) -> Command {
    let message = NewMessage {
        to: to.parse().unwrap(),
        subject: None,
        body: Payload::null(),
    };
    table(AgentCommand::Send("team".parse().unwrap(), message))
}

fn fork(c: &TestCluster) -> Command {
    let point = c.state.agents().recent_fork_points(AGENT).next().unwrap();
    let new = NewFork {
        id: FORK,
        name: "fork".parse().unwrap(),
        request: Digest::default(),
        original: AGENT,
        point: point.clone(),
        program: None,
        messages: Vec::new(),
        keeps_triggers: false,
    };
    Command::Agent(AgentStateCommand::Fork(Box::new(new), None))
}

/// Sets a disk quota that leaves this many bytes free.
fn leave_free(c: &mut TestCluster, bytes: u64) {
    limit(c, bytes, None);
}

fn limit(c: &mut TestCluster, free_bytes: u64, agents: Option<u32>) {
    let name: Name = "team".parse().unwrap();
    let used = c.state.usage(&name).resources.disk.0;
    c.run(Command::Access(AccessCommand::PutNamespace {
        name,
        quota: Quota {
            disk: Some(Bytes(used + free_bytes)),
            agents,
            ..Quota::default()
        },
        new: None,
        require_microvm: None,
    }));
}

fn archive(c: &TestCluster, bytes: u64) -> Command {
    let blob = BlobRef::of(b"archive");
    table(AgentCommand::ArchiveTurns(Arc::new(TurnArchive {
        agent: AGENT,
        first: 1,
        last: 1,
        last_message: 1,
        last_sequence: 3,
        since: c.now,
        until: c.now,
        tasks: Box::default(),
        points: Some(ArchivedPoints {
            first: 1,
            bytes,
            blob,
        }),
        blob,
    })))
}

#[test]
fn a_fork_runs_the_program_of_its_turn_with_the_hash_seed_of_its_original() {
    let mut c = after_turn();
    let new = spec(1, "namespace: team\nargs: [new]");
    let upgrade = Box::new(prism_state::agent_upgrade(&new, new.request_digest()));
    let upgrade = AgentStateCommand::Upgrade(AGENT, upgrade, Arc::new(new.program));
    c.run(Command::Agent(upgrade));
    c.advance(3);
    assert_eq!(c.events(fork(&c)), ["agent.created"]);
    c.run(send("fork"));
    c.advance(3);
    let agent = c.state.agents().agent(FORK).unwrap();
    let spec = &c.state.agent_instance(agent).unwrap().spec;
    assert_eq!(spec.main_command(), ["x"]);
    let seed = prism_spec::AgentIdentity::hash_seed(AGENT);
    assert_eq!(spec.env["PRISM_HASH_SEED"], seed.to_string());
    assert!(!spec.env.contains_key("PYTHONHASHSEED"));
}

#[test]
fn a_fork_needs_quota_for_its_whole_directory() {
    let mut c = after_turn();
    leave_free(&mut c, FILES - 1);
    assert_eq!(c.refusal(&fork(&c)), Reason::LimitReached);
    leave_free(&mut c, FILES);
    c.run(fork(&c));
    c.advance(1);
}

#[test]
fn the_forks_of_an_earlier_turn_leave_their_quota_to_those_that_replace_them() {
    let fork_self = |c: &TestCluster, name: &str| {
        let mut step = step(StepAction::Fork {
            name: name.parse().unwrap(),
            budget: Default::default(),
        });
        step.name = name.into();
        c.call(ProgramCall::Begin(Box::new(step)))
    };
    for (free_bytes, agents) in [(FILES, None), (10 * FILES, Some(2))] {
        let mut c = after_turn();
        limit(&mut c, free_bytes, agents);
        for turn in 2..=3 {
            begin_turn(&mut c);
            c.run(fork_self(&c, "x"));
            assert_eq!(c.refusal(&fork_self(&c, "y")), Reason::LimitReached);
            end_turn(&mut c, turn);
        }
        c.advance(1);
        let forks = c.state.agents().children(AGENT);
        assert_eq!(
            Vec::from_iter(forks.map(|it| it.name.as_str())),
            ["a1/t3-x"]
        );
    }
}

#[test]
fn points_fit_into_the_free_quota_and_do_not_count_as_usage() {
    let mut c = after_turn();
    leave_free(&mut c, 100);
    let used = |c: &TestCluster| c.state.usage(&c.agent().namespace).resources.disk;
    let before = used(&c);
    assert_eq!(c.refusal(&archive(&c, 101)), Reason::Conflict);
    c.run(archive(&c, 100));
    assert_eq!(used(&c), before);
    assert_eq!(c.state.fork_point_room(c.agent()), 100);
}

#[test]
fn a_restore_keeps_points_and_leaves_a_new_fork_asleep() {
    let mut c = after_turn();
    c.run(fork(&c));
    let c = restored(&c);
    let table = c.state.agents();
    assert_eq!(table.oldest_fork_point(AGENT), Some(1));
    assert!(table.agent(FORK).unwrap().is_dormant());
}
