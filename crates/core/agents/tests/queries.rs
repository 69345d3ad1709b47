//! Calls of read-only methods.

use crate::world::*;

const CALL: Id = Id(7);

/// A running agent whose method `add` is read-only.
fn declared() -> (World, AgentId) {
    let (mut w, a) = running();
    w.call(a, P::DeclareQueries(vec!["add".into()]));
    (w, a)
}

fn next_query(w: &World, a: AgentId) -> Option<Id> {
    w.table.next_query(w.agent(a))?.call
}

fn answer_query(call: Id) -> P {
    P::AnswerQuery(call, Ok(Payload::of("3")))
}

#[test]
fn no_receive_takes_a_query() {
    let (mut w, a) = declared();
    w.act(a, "before", receive(None));
    w.run(outside_call(a, CALL));
    w.act(a, "after", receive(None));
    w.act(a, "by-subject", receive(Some("add")));
    assert_eq!(w.agent(a).counts.open_steps, 3);
    assert_eq!(next_query(&w, a), Some(CALL));
}

#[test]
fn an_answer_leaves_no_step_and_is_soon_forgotten() {
    let (mut w, a) = declared();
    w.run(outside_call(a, CALL));
    w.call(a, answer_query(CALL));
    assert!(w.table.request(a, CALL).unwrap().outcome.is_some());
    assert_eq!(w.agent(a).counts, RecordCounts::default());
    w.advance(QUERY_RETENTION);
    assert!(w.table.request(a, CALL).is_none());
}

#[test]
fn a_query_wakes_the_agent_and_waits_for_its_replay() {
    let (mut w, a) = declared();
    w.act(a, "ask", approval());
    w.sleep_on(a, "ask");
    w.run(outside_call(a, CALL));
    assert_eq!(w.state(a), AgentState::Pending);
    w.start(a);
    assert_eq!(next_query(&w, a), None);
    w.call(a, P::Replay(ReplayUpdate::Stage(ReplayStage::Done)));
    assert_eq!(next_query(&w, a), Some(CALL));
    assert_eq!(w.call(a, suspend("ask")), CommandReply::Suspended(false));
    w.call(a, answer_query(CALL));
    w.sleep_on(a, "ask");
}

#[test]
fn a_run_that_skips_recorded_steps_gets_queries_once_it_is_idle() {
    let (mut w, a) = declared();
    w.local(a, "removed");
    w.restart(a);
    w.act(a, "ask", approval());
    w.run(outside_call(a, CALL));
    assert_eq!(next_query(&w, a), None);
    assert_eq!(w.call(a, suspend("ask")), CommandReply::Suspended(false));
    assert_eq!(next_query(&w, a), Some(CALL));
}

#[test]
fn calls_of_a_method_that_is_no_longer_read_only_go_to_receive() {
    let (mut w, a) = declared();
    w.act(a, "next", receive(None));
    w.run(outside_call(a, CALL));
    w.call(a, P::DeclareQueries(Vec::new()));
    let message = json(&w.act(a, "next", receive(None)));
    assert_eq!(message["call"], CALL.to_string());
}

#[test]
fn an_upgrade_takes_its_new_query_back_from_an_unread_receive() {
    // Without `may_set_aside`, the step has an older data format.
    for may_set_aside in [true, false] {
        let next = || {
            begin_with("next", receive(None), |begin| {
                begin.options.may_set_aside = may_set_aside;
            })
        };
        let (mut w, a) = running();
        w.step(a, next());
        w.sleep_on(a, "next");
        w.run(upgrade(a));
        w.run(outside_call(a, CALL));
        w.run(send("a", "1"));
        w.start(a);
        w.call(a, P::DeclareQueries(vec!["add".into()]));
        assert!(w.must_stop(a));
        w.restart(a);
        assert_eq!(json(&w.step(a, next()))["body"], 1);
        w.call(a, P::Replay(ReplayUpdate::Stage(ReplayStage::Done)));
        assert_eq!(next_query(&w, a), Some(CALL));
    }
}

#[test]
fn a_call_wakes_an_upgraded_agent_so_that_it_can_declare_the_method() {
    let (mut w, a) = running();
    w.act(a, "ask", approval());
    w.sleep_on(a, "ask");
    w.run(upgrade(a));
    w.run(send("a", "1"));
    assert_eq!(w.state(a), AgentState::Waiting);
    w.run(outside_call(a, CALL));
    assert_eq!(w.state(a), AgentState::Pending);
    w.start(a);
    w.call(a, P::DeclareQueries(vec!["add".into()]));
    w.call(a, P::Replay(ReplayUpdate::Stage(ReplayStage::Done)));
    assert_eq!(next_query(&w, a), Some(CALL));
}

#[test]
fn a_call_that_the_program_has_read_stays_in_its_journal() {
    let (mut w, a) = running();
    w.run(outside_call(a, CALL));
    let read = w.act(a, "next", receive(None));
    w.call(a, P::DeclareQueries(vec!["add".into()]));
    assert!(!w.must_stop(a));
    assert_eq!(w.act(a, "next", receive(None)), read);
    assert_eq!(next_query(&w, a), None);
}

#[test]
fn an_ordinary_call_cannot_be_answered_outside_the_journal() {
    let (mut w, a) = running();
    w.run(outside_call(a, CALL));
    w.call(a, answer_query(CALL));
    assert!(w.table.request(a, CALL).unwrap().outcome.is_none());
}

#[test]
fn a_query_closes_no_cycle() {
    let (mut w, a) = declared();
    let b = w.launch("b");
    w.act(b, "first", call("a"));
    assert_eq!(w.act(a, "x", call("b")).state, StepState::Waiting);
    let second = w.act(b, "second", call("a")).effect_key;
    w.call(a, answer_query(second));
    assert_eq!(json(&w.act(b, "second", call("a"))), 3);
}
