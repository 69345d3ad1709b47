//! Which agents cool, and damaged cold keys. The twin in every other test covers their behaviour.

use prism_cold::ColdWrites;

use crate::turns::done;
use crate::twin::ColdTwin;
use crate::world::*;

fn asleep_on(action: A) -> (World, AgentId) {
    let (mut w, a) = running();
    w.act(a, "wait", action);
    w.sleep_on(a, "wait");
    (w, a)
}

fn is_cold(w: &World, id: AgentId) -> bool {
    w.twin.table.cold_agent(id).is_some()
}

fn timed_receive() -> A {
    A::Receive {
        subject: None,
        timeout: Some(GRACE),
    }
}

/// A copy of the twin that has lost an agent's record, but not its index keys.
fn without_record(w: &World, id: AgentId) -> AgentTable {
    let mut table = AgentTable::load(w.twin.table.records());
    let lost = format!("{COLD_RECORD_PREFIX}{id}");
    for (key, value) in w.twin.table.cold_keys().recent() {
        table
            .cold_keys_mut()
            .write(key, value.filter(|_| key != lost));
    }
    table
}

#[test]
fn an_agent_that_waits_for_a_message_a_time_or_a_key_cools() {
    for action in [receive(None), timed_receive(), watch(0)] {
        let (w, a) = asleep_on(action);
        assert!(is_cold(&w, a));
        assert_eq!(w.twin.table.namespace_bytes(&namespace()), 0);
    }
}

#[test]
fn an_agent_that_waits_for_an_approval_stays() {
    let (w, a) = asleep_on(approval());
    assert!(!is_cold(&w, a));
}

#[test]
fn paused_and_finished_agents_cool_once_their_process_has_ended() {
    for call in [None, Some(complete()), Some(fail())] {
        let (mut w, a) = running();
        w.run(call.map_or(C::Pause(a), |call| w.program(a, call)));
        assert!(!is_cold(&w, a));
        w.end(a, crash());
        assert!(is_cold(&w, a));
    }
}

#[test]
fn a_timer_a_topic_and_a_key_each_wake_a_cold_agent() {
    let set_key = C::SetKey(namespace(), write(Some("1"), None));
    for (setup, wait, event) in [
        (timer(), receive(None), C::Tick),
        (A::Subscribe("news".into()), receive(None), publish()),
        (A::Get("key".into()), watch(0), set_key),
    ] {
        let (mut w, a) = running();
        w.act(a, "setup", setup);
        w.act(a, "wait", wait);
        w.sleep_on(a, "wait");
        assert!(is_cold(&w, a));
        w.now = w.now.after(GRACE);
        w.run(event);
        assert_eq!((w.state(a), is_cold(&w, a)), (AgentState::Pending, false));
    }
}

#[test]
fn a_large_journal_is_archived_before_its_agent_cools() {
    let (mut w, a) = running();
    w.local(a, "first");
    assert!(w.table.cools_whole(a));
    for n in 0..COLD_AGENT_BYTES_MAX / 512 {
        w.local(a, &n.to_string());
    }
    w.act(a, "wait", receive(None));
    w.sleep_on(a, "wait");
    assert!(!is_cold(&w, a) && !w.table.cools_whole(a));
    w.archive(a);
    assert!(is_cold(&w, a));
}

#[test]
fn a_turn_that_cooled_with_its_agent_expires() {
    let (mut w, a) = running();
    w.run(send("a", "1"));
    w.begin_turn(a);
    w.end_turn(a, done());
    let next = w.begin_turn(a);
    w.sleep_on(a, &next);
    assert!(is_cold(&w, a) && w.twin.table.turns(a).count() == 1);
    w.advance(TURN_RETENTION);
    assert!(is_cold(&w, a) && w.twin.table.turns(a).count() == 0);
}

#[test]
fn a_lost_record_fails_the_commands_that_find_it_through_an_index() {
    let (mut w, a) = running();
    w.act(a, "subscribe", A::Subscribe("news".into()));
    w.act(a, "wait", timed_receive());
    w.sleep_on(a, "wait");
    for command in [C::Tick, publish(), send("a", "1")] {
        let table = without_record(&w, a);
        let refusal = decide(&table, &command, w.now.after(GRACE)).expect_err("a fault");
        assert_eq!(refusal.reason, Reason::Internal);
        assert!(table.cold_keys().fault().is_some());
    }
}

#[test]
fn the_check_finds_each_missing_index_key_and_total() {
    let (w, a) = asleep_on(timed_receive());
    let mut writes = ColdWrites::default();
    writes.add(w.twin.table.cold_agent(a).expect("cold").entry());
    for (key, _) in writes.finish(|_| 0) {
        let mut table = w.twin.table.clone();
        table.cold_keys_mut().write(&key, None);
        assert!(table.check_cold().is_err(), "{key}");
    }
}

/// A copy of the twin with copies of a sleeper, each nearly as large as a cold agent can be.
fn with_large_copies(
    w: &World,
    of: AgentId,
    count: u128,
    edit: impl Fn(u128, &mut AgentRecord, &mut StepRecord),
) -> ColdTwin {
    let preview = Text::from("x".repeat(60 << 10));
    let first = w.table.step(of, "wait").expect("a step");
    let copies = (1..=count).flat_map(|n| {
        let (mut agent, mut step) = (w.agent(of).clone(), StepRecord::clone(first));
        (agent.id, agent.name) = (AgentId(Id(n)), name(&format!("copy-{n}")));
        (step.agent, step.preview) = (agent.id, Some(preview.clone()));
        edit(n, &mut agent, &mut step);
        [Record::Agent(agent.into()), Record::Step(step.into())]
    });
    let changes = Vec::from_iter(copies.map(AgentChange::Put));
    let mut twin = w.twin.clone();
    twin.apply(&changes);
    twin
}

#[test]
fn a_finish_that_would_warm_too_many_watchers_is_rejected() {
    let (mut w, watcher) = asleep_on(watch(0));
    let writer = w.launch("writer");
    w.step(writer, begin("write", A::Local));
    let keys = ["even", "odd"].map(Text::from);
    let twin = with_large_copies(&w, watcher, 1_700, |n, _, step| {
        let (namespace, key) = (namespace(), keys[n as usize % 2].clone());
        step.wait = Some(
            StepWait::Key {
                namespace,
                key,
                after_version: 0,
            }
            .into(),
        );
    });
    let set = keys.map(|key| KeyWrite {
        key,
        ..write(Some("1"), None)
    });
    let command = w.program(writer, finish_with("write", |it| it.set = set.into()));
    let refusal = decide(&twin.table, &command, w.now).expect_err("too large");
    assert_eq!(refusal.reason, Reason::LimitReached);
}

#[test]
fn a_cascade_warms_its_children_in_batches() {
    let (w, parent) = asleep_on(receive(None));
    let mut twin = with_large_copies(&w, parent, 200, |_, agent, _| agent.parent = Some(parent));
    for command in [C::Pause(parent), C::Tick, C::Tick, C::Tick, C::Tick] {
        assert!(twin.run(&command, w.now) < 80);
    }
    assert!(twin.table.children(parent).all(|it| it.parent_paused));
    assert_eq!(twin.table.next_timer(), None);
}
