//! The number of cold keys that an operation reads does not depend on the number of agents.

use super::*;
use crate::twin::ColdTwin;

/// Both sizes exceed the two pages that a batch reads.
const SIZES: [u128; 2] = [1_500, 3_000];

fn fleet(count: u128) -> World {
    let mut w = deployed();
    let first = w.sleeper("first");
    w.archive(first);
    w.copy_sleeper(first, count);
    w
}

#[test]
fn commands_and_queries_read_the_same_at_two_sizes() {
    let reads = SIZES.map(|count| {
        let mut w = fleet(count);
        let before = w.twin.table.cold_keys().reads();
        w.message("7");
        w.message("new");
        w.run(C::Cancel(AgentId(Id(8))));
        w.run(deploy("v2"));
        w.run(C::Tick);
        let table = &w.twin.table;
        assert!(table.rollout_plan(w.chat()).now > 0);
        assert_eq!(table.agent_count() as u128, count + 1);
        assert_eq!(table.attention().count(), 1);
        let page = |state| {
            let all = table.candidates(None, ScanOrder::Descending, move |it| it.state == state);
            all.take(10).count()
        };
        assert_eq!(page(AgentState::Waiting), 10);
        assert_eq!(page(AgentState::Failed), 0);
        table.cold_keys().reads() - before
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn each_batch_of_a_rollout_cools_again_at_once() {
    let mut w = fleet(SIZES[0]);
    w.run(deploy("v2"));
    while w.chat().sweep.is_some() {
        w.run(C::Tick);
        assert_eq!(w.twin.table.resident().len(), 0);
    }
    let versions = w.twin.table.version_counts(w.chat().id);
    assert_eq!(Vec::from_iter(versions.into_keys()), [2]);
}

#[test]
fn a_batch_ends_early_if_its_agents_are_large() {
    let mut w = deployed();
    let ids = Vec::from_iter((0..80).map(|n| w.message(&n.to_string())));
    let body = format!("{:?}", "x".repeat(1_000));
    for id in ids {
        for _ in 0..40 {
            w.run(send(w.agent(id).name.as_str(), &body));
        }
        w.run(C::Pause(id));
    }
    w.run(deploy("v2"));
    let tick = decide(&w.twin.table, &C::Tick, w.now).unwrap();
    let agents = tick.changes.iter().filter_map(|it| it.key()?.agent());
    assert!((1..80).contains(&agents.count()));
}

const QUEUED: AgentId = AgentId(Id(1));

/// A copy of the twin in which a namespace has just reached its backlog, with [`QUEUED`] in it.
fn with_backlog(w: &World, namespace: &Name) -> ColdTwin {
    let (mut other, new) = (World::default(), new_agent("queued"));
    let id = new.id;
    other.run(C::Create(new));
    let copies = (1..=BACKLOG_MAX as u128).map(|n| {
        let mut agent = other.agent(id).clone();
        (agent.id, agent.name) = (AgentId(Id(n)), name(&format!("queued-{n}")));
        agent.namespace = namespace.clone();
        AgentChange::Put(Record::Agent(agent.into()))
    });
    let mut twin = w.twin.clone();
    twin.apply(&Vec::from_iter(copies));
    twin
}

#[test]
fn a_backlog_holds_a_broadcast_without_ticks() {
    let mut w = deployed();
    let schedule = schedules::daily(Some("*"));
    w.settle(deploy_with("v1", |new| new.schedule = Some(schedule)));
    w.sleeper("first");
    let mut twin = with_backlog(&w, &namespace());
    twin.run(&schedules::fire(0, true), w.now);
    assert_eq!(twin.run(&C::Tick, w.now), 0);
    assert_eq!(twin.table.next_timer(), None);
    twin.run(&C::Pause(QUEUED), w.now);
    assert_eq!(twin.table.next_timer(), Some(TimeMs(0)));
    assert_eq!(twin.run(&C::Tick, w.now), 1);
}

#[test]
fn a_backlog_holds_only_the_cold_timers_of_its_namespace() {
    let (mut w, sleeper) = running();
    let (subject, timeout) = (None, Some(GRACE));
    w.act(sleeper, "wait", A::Receive { subject, timeout });
    w.sleep_on(sleeper, "wait");
    let due = w.table.next_timer().unwrap();

    let mut twin = with_backlog(&w, &"other".parse().unwrap());
    assert_eq!(twin.table.next_timer(), Some(due));
    assert_eq!(twin.run(&C::Tick, due), 1);

    let mut twin = with_backlog(&w, &namespace());
    assert_eq!(twin.table.next_timer(), None);
    assert_eq!(twin.run(&C::Tick, due), 0);
    twin.run(&C::Pause(QUEUED), due);
    assert_eq!(twin.run(&C::Tick, due), 1);
}
