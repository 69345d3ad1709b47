//! Agent types: creation by key, and removal.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod forks;
mod methods;
mod rollouts;
mod scale;
mod schedules;

use prism_types::agent::UpgradePolicy;

use crate::world::*;

fn chat() -> Name {
    "chat".parse().unwrap()
}

fn deploy_with(program: &str, edit: impl FnOnce(&mut NewVersion)) -> C {
    let mut new = NewVersion {
        listing: Default::default(),
        id: AgentId(Id(1 << 64)),
        namespace: namespace(),
        name: chat(),
        template: TypeTemplate {
            program: Digest::of(program.as_bytes()),
            grace: GRACE,
            input: None,
            methods: None,
            budget: Budget::default(),
        },
        changes_owner: false,
        upgrade: UpgradePolicy::Waiting,
        max_failure_percent: 10,
        schedule: None,
    };
    edit(&mut new);
    C::Type(AgentTypeCommand::Deploy(Box::new(new)))
}

fn deploy(program: &str) -> C {
    deploy_with(program, |_| {})
}

fn remove(with_agents: bool) -> C {
    C::Type(AgentTypeCommand::Remove(namespace(), chat(), with_agents))
}

/// A world with version 1 of the type `chat`.
fn deployed() -> World {
    let mut w = World::default();
    w.now = TimeMs(1_800_000_000_000);
    w.settle(deploy("v1"));
    w
}

impl World {
    /// Runs a command and the ticks that it causes.
    fn settle(&mut self, command: C) {
        self.run(command);
        self.advance(Millis(0));
    }

    fn chat(&self) -> &AgentType {
        self.table.type_named(&namespace(), &chat()).unwrap()
    }

    /// Sends a message to a key, and returns its agent.
    fn message(&mut self, key: &str) -> AgentId {
        let full = format!("chat/{key}");
        self.run(send(&full, "1"));
        self.table.named(&namespace(), &name(&full)).unwrap().id
    }

    fn version(&self, id: AgentId) -> u32 {
        self.agent(id).membership.as_ref().unwrap().version
    }

    /// Lets a running agent read its mailbox and go to sleep.
    fn finish_turn(&mut self, id: AgentId) {
        for _ in 0..10 {
            let step = format!("receive-{}", self.agent(id).counts.steps);
            if self.act(id, &step, receive(None)).is_open() {
                return self.sleep_on(id, &step);
            }
        }
        panic!("the mailbox does not empty");
    }

    /// Sends a message and starts the agent.
    fn wake(&mut self, key: &str) -> AgentId {
        let id = self.message(key);
        self.start(id);
        id
    }

    fn sleeper(&mut self, key: &str) -> AgentId {
        let id = self.wake(key);
        self.finish_turn(id);
        id
    }

    /// Copies a sleeper whose journal is archived, until there are `count`. Keys and IDs count from 1.
    fn copy_sleeper(&mut self, first: AgentId, count: u128) {
        let (agent, step) = (self.agent(first), self.table.steps(first).next().unwrap());
        let copies = (1..count).flat_map(|n| {
            let (mut agent, mut step) = (agent.clone(), StepRecord::clone(step));
            (agent.id, agent.name) = (AgentId(Id(n)), name(&format!("chat/{n}")));
            step.agent = agent.id;
            [Record::Agent(agent.into()), Record::Step(step.into())]
        });
        let changes = Vec::from_iter(copies.map(AgentChange::Put));
        self.apply(&changes);
    }
}

#[test]
fn an_identical_deploy_changes_nothing() {
    let mut w = deployed();
    assert_eq!(w.run(deploy("v1")), CommandReply::Deployed(1, false));
    assert_eq!(w.changes, []);
}

#[test]
fn the_first_message_creates_the_agent_in_its_own_commit() {
    let mut w = deployed();
    let id = w.message("alice");
    assert_eq!((w.agent(id).parent, w.agent(id).counts.messages), (None, 1));
    assert_eq!(w.message("alice"), id);
    assert_eq!(w.table.agent_count(), 1);
}

#[test]
fn a_refused_message_creates_nothing() {
    let mut w = deployed();
    let mut bad = message("chat/alice", "1");
    bad.subject = Some("".into());
    assert_eq!(w.rejects(C::Send(namespace(), bad)).reason, Reason::Invalid);
    for to in ["chat/alice/child", "other/alice", "chat"] {
        assert_eq!(w.rejects(send(to, "1")).reason, Reason::NotFound);
    }
    assert_eq!(w.table.agent_count(), 0);
}

#[test]
fn steps_create_each_key_once() {
    let mut w = deployed();
    let a = w.launch("a");
    assert!(w.act(a, "ask", call("chat/alice")).is_open());
    w.act(a, "both", A::Local);
    w.step(
        a,
        finish_with("both", |it| it.send = vec![message("chat/bob", "1"); 2]),
    );
    let mailboxes = w
        .table
        .agents_in(&namespace(), None)
        .map(|it| it.counts.messages);
    assert_eq!(Vec::from_iter(mailboxes), [0, 1, 2]);
}

#[test]
fn distinct_keys_have_distinct_agents() {
    let mut w = deployed();
    let keys = [
        "alice",
        "Alice",
        "a.b+c@example.com",
        "auth0|5f7c",
        "urn:user:1",
        "dXNlcg==",
    ];
    for key in keys {
        w.message(key);
    }
    assert_eq!(w.table.agent_count(), keys.len());
    for key in ["", "..", "a b", "a%2Fb", "a*", "ä", &"k".repeat(257)] {
        assert!(format!("chat/{key}").parse::<AgentName>().is_err(), "{key}");
    }
}

#[test]
fn a_type_and_an_agent_cannot_share_a_name() {
    let mut w = deployed();
    assert_eq!(
        w.rejects(C::Create(new_agent("chat"))).reason,
        Reason::Conflict
    );
    w.launch("a");
    let clash = deploy_with("v1", |new| new.name = "a".parse().unwrap());
    assert_eq!(w.rejects(clash).reason, Reason::Conflict);
}

#[test]
fn only_its_type_upgrades_an_agent() {
    let mut w = deployed();
    let id = w.message("alice");
    assert_eq!(w.rejects(upgrade(id)).reason, Reason::WrongState);
}

#[test]
fn a_type_with_agents_is_removed_only_with_them() {
    let mut w = deployed();
    for key in 0..BATCH_CHANGES + 10 {
        w.message(&key.to_string());
    }
    assert_eq!(w.rejects(remove(false)).reason, Reason::Conflict);
    w.run(remove(true));
    assert_eq!(w.rejects(send("chat/new", "1")).reason, Reason::WrongState);
    w.advance(Millis(0));
    assert!(w.table.is_empty());
}

#[test]
fn a_removed_type_stays_until_its_last_agent_has_stopped() {
    let mut w = deployed();
    let id = w.wake("alice");
    w.settle(remove(true));
    assert!(w.chat().deleting);
    w.end(id, crash());
    w.advance(Millis(0));
    assert!(w.table.is_empty());
}

#[test]
fn old_versions_release_their_programs() {
    let mut w = deployed();
    for number in 2..=VERSIONS_KEPT + 1 {
        w.settle(deploy(&format!("v{number}")));
    }
    let users = |program: &[u8]| w.table.program_users(&Digest::of(program));
    assert_eq!((users(b"v1"), users(b"v2")), (0, 1));
}
