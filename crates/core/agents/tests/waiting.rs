//! Suspension, timers and approvals.

use crate::world::*;

#[test]
fn only_an_awaited_step_wakes_an_agent() {
    let (mut w, a) = running();
    w.act(a, "sleep", A::SleepFor(GRACE));
    w.act(a, "next", receive(None));
    w.sleep_on(a, "next");
    w.advance(Millis::DAY);
    assert_eq!(w.state(a), AgentState::Waiting);
    w.run(send("a", "1"));
    assert_eq!(w.want(a), ProcessWant::Start(w.now));
    assert_eq!(w.agent(a).usage.wall_time, Millis(0));
}

#[test]
fn a_step_that_just_finished_prevents_suspension() {
    let (mut w, a) = running();
    w.act(a, "next", receive(None));
    w.run(send("a", "1"));
    assert_eq!(w.call(a, suspend("next")), CommandReply::Suspended(false));
}

#[test]
fn the_end_of_a_backoff_wakes_an_agent() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.call(a, finish_with("x", |f| f.outcome = failure()));
    w.sleep_on(a, "x");
    w.advance(BACKOFF_MAX);
    assert_eq!(w.state(a), AgentState::Pending);
}

#[test]
fn a_wait_returns_the_step_that_finished_first() {
    let (mut w, a) = running();
    w.act(a, "next", receive(None));
    w.act(a, "sleep", A::SleepFor(GRACE));
    let wait = P::Wait(vec!["next".into(), "sleep".into()]);
    assert_eq!(w.call(a, wait.clone()), CommandReply::Held);
    w.advance(GRACE);
    w.run(send("a", "1"));
    assert_eq!(&*w.step(a, wait).name, "sleep");
}

#[test]
fn a_named_timer_exists_once_and_missed_repeats_fire_once() {
    let (mut w, a) = running();
    w.act(a, "first", timer());
    w.act(a, "second", timer());
    w.advance(Millis::DAY);
    w.advance(GRACE);
    assert_eq!(json(&w.act(a, "tick", receive(None)))["subject"], "poll");
    assert_eq!(w.agent(a).counts.messages, 0);
    w.advance(GRACE);
    assert_eq!(w.agent(a).counts.messages, 1);
}

#[test]
fn the_first_answer_wins_even_after_a_stash() {
    let (mut w, a) = running();
    let id = w.act(a, "ask", approval()).effect_key;
    let first = w.run(answer(a, id, ApprovalOutcome::Approved));
    assert_eq!(json(&w.act(a, "ask", approval()))["outcome"], "approved");
    w.call(a, stash("", 1));
    w.act(a, "ask", approval());
    assert_eq!(w.run(answer(a, id, ApprovalOutcome::Approved)), first);
    let late = w.rejects(answer(a, id, ApprovalOutcome::Denied));
    assert!(late.reason == Reason::Conflict && late.message.contains("approved"));
    assert_eq!(w.table.approvals().count(), 1);
}

#[test]
fn an_unanswered_approval_expires() {
    let (mut w, a) = running();
    let id = w.act(a, "ask", approval()).effect_key;
    w.advance(GRACE);
    assert_eq!(json(&w.act(a, "ask", approval()))["outcome"], "expired");
    assert!(
        w.rejects(answer(a, id, ApprovalOutcome::Approved))
            .message
            .contains("expired")
    );
}
