//! A cancelled fork cleans up after its own turns, and leaves the rest to its original.

use super::*;

fn clean_up(w: &mut World, id: AgentId, step: &str) -> CommandReply {
    w.call(id, begin_with(step, A::Local, |it| it.cleanup = true))
}

/// The original, and a fork in a turn.
fn with_busy_fork() -> (World, AgentId, AgentId) {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 1, "b");
    w.wake_fork(b);
    (w, a, b)
}

#[test]
fn a_fork_that_waits_for_a_turn_is_cancelled_at_once() {
    let (mut w, _, b) = with_busy_fork();
    w.save_turn(b, "8");
    w.begin_turn(b);
    w.run(C::Cancel(b));
    assert_eq!(w.state(b), AgentState::Cancelled);
}

#[test]
fn the_cleanup_of_a_fork_ends_where_it_leaves_the_turn() {
    let (mut w, _, b) = with_busy_fork();
    w.run(C::Cancel(b));
    assert_ne!(clean_up(&mut w, b, "calls/refund"), CommandReply::Held);
    w.call(b, finish_with("calls/refund", |_| {}));
    assert_eq!(clean_up(&mut w, b, "tear-down"), CommandReply::Held);
    assert_eq!(w.state(b), AgentState::Cancelled);
}

#[test]
fn work_that_an_earlier_turn_of_the_fork_left_open_gets_its_cleanup() {
    let (mut w, _, b) = with_busy_fork();
    w.act(b, "calls/hold", A::SleepFor(GRACE));
    w.save_turn(b, "8");
    w.begin_turn(b);
    w.run(C::Cancel(b));
    assert_ne!(clean_up(&mut w, b, "calls/release"), CommandReply::Held);
}

#[test]
fn the_oldest_member_of_a_family_runs_the_shared_cleanup() {
    let (mut w, a, b) = with_busy_fork();
    w.remove(a);
    w.run(C::Cancel(b));
    assert_ne!(clean_up(&mut w, b, "tear-down"), CommandReply::Held);
}
