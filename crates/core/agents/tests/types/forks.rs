//! Forks of a type's agents.

use super::schedules::{daily, fire};
use super::*;

/// The running agent `chat/ada` after one turn.
fn with_original() -> (World, AgentId) {
    let mut w = deployed();
    let ada = w.wake("ada");
    w.take_turn(ada, "1");
    (w, ada)
}

#[test]
fn a_fork_belongs_to_the_type_and_follows_its_deploys() {
    let (mut w, ada) = with_original();
    let fork = w.fork(ada, 1, "chat/ada-2");
    w.settle(deploy("v2"));
    assert_eq!(w.version(fork), 2);
    assert_eq!(w.message("ada-2"), fork);
    assert_eq!(w.state(fork), AgentState::Pending);
}

#[test]
fn a_stored_fork_of_a_fork_knows_the_first_name_by_itself() {
    let (mut w, ada) = with_original();
    let bob = w.fork(ada, 1, "chat/bob");
    w.wake("bob");
    w.take_turn(bob, "2");
    let eve = w.fork(bob, 2, "chat/eve");
    for id in [ada, bob, eve] {
        let stored = prism_types::named::append(w.agent(id), Vec::new()).unwrap();
        let agent: AgentRecord = prism_types::named::decode(&stored).unwrap();
        assert_eq!(agent.first_name(), &name("chat/ada"));
    }
}

#[test]
fn a_fork_cannot_leave_the_type_or_bring_a_program() {
    let (mut w, ada) = with_original();
    let mut upgraded = w.new_fork(ada, 1, "chat/ada-2");
    upgraded.program = Some(PendingUpgrade {
        program: Digest::of(b"v2"),
        grace: GRACE,
        methods: None,
    });
    let [plain, foreign] = ["plain", "other/ada"].map(|text| w.new_fork(ada, 1, text));
    for new in [upgraded, plain, foreign] {
        assert_eq!(w.rejects(C::Fork(new)).reason, Reason::Invalid);
    }
}

#[test]
fn a_broadcast_reaches_only_the_forks_that_keep_their_triggers() {
    let (mut w, ada) = with_original();
    w.settle(deploy_with("v1", |it| it.schedule = Some(daily(Some("*")))));
    let quiet = w.fork(ada, 1, "chat/b");
    let mut new = w.new_fork(ada, 1, "chat/c");
    new.keeps_triggers = true;
    let triggered = w.create_fork(new);
    w.settle(fire(0, true));
    let counts = [quiet, triggered].map(|id| w.agent(id).counts.messages);
    assert_eq!(counts, [0, 1]);
}
