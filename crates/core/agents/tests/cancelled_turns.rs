//! Cancelling one turn stops its work, and leaves the agent usable.

use crate::tasks::{cancel_task, send_task, working};
use crate::turns::done;
use crate::world::*;

/// Checks that task 1 has a cancelled turn after the next start, and that the agent serves task 2.
#[track_caller]
fn assert_continues(w: &mut World, a: AgentId) {
    w.assert_task(a, 1, TaskStage::Cancelled);
    w.run(send_task(2));
    w.start(a);
    let first = w.table.turns(a).next().expect("a turn").outcome.clone();
    assert_eq!(first.map_err(|it| it.code), Err(Reason::Cancelled));
    w.begin_turn(a);
    w.end_turn(a, done());
    w.assert_task(a, 1, TaskStage::Cancelled);
    w.assert_task(a, 2, TaskStage::Completed);
}

#[test]
fn a_running_step_stops_at_once_and_parks_nothing() {
    let (mut w, a) = working();
    w.act(a, "calls/slow", A::Local);
    w.run(cancel_task(a, 1));
    assert!(w.must_stop(a));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
    w.end(a, RunEnd::Lost);
    assert_continues(&mut w, a);
}

#[test]
fn a_queued_task_never_reaches_the_program() {
    let (mut w, a) = working();
    w.run(send_task(2));
    w.run(cancel_task(a, 2));
    w.run(cancel_task(a, 2));
    w.assert_task(a, 2, TaskStage::Cancelled);
    assert_eq!((w.agent(a).counts.messages, w.must_stop(a)), (0, false));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
}

#[test]
fn a_message_that_the_receive_holds_unread_is_not_served() {
    let (mut w, a) = running();
    let receive = w.begin_turn(a);
    w.sleep_on(a, &receive);
    w.run(C::Pause(a));
    w.run(send_task(1));
    w.archive(a);
    w.run(cancel_task(a, 1));
    assert_eq!(w.state(a), AgentState::Paused);
    w.run(resume(a, None));
    assert_continues(&mut w, a);
}

#[test]
fn a_sleeping_turn_loses_its_approval() {
    let (mut w, a) = working();
    w.act(a, "calls/ask", approval());
    w.sleep_on(a, "calls/ask");
    w.archive(a);
    w.run(cancel_task(a, 1));
    assert_eq!(w.table.approvals().count(), 0);
    assert_continues(&mut w, a);
}

#[test]
fn a_turn_that_has_parked_its_agent_releases_it() {
    let (mut w, a) = working();
    w.act(a, "calls/pay", A::Local);
    w.end(a, crash());
    assert_eq!(w.state(a), AgentState::Parked);
    w.run(cancel_task(a, 1));
    assert_continues(&mut w, a);
}

#[test]
fn a_parking_that_needs_an_operator_stays() {
    let (mut w, a) = working();
    w.run(C::Park(a, AgentReason::DataLost, "no copy".into()));
    w.end(a, RunEnd::Lost);
    w.run(cancel_task(a, 1));
    assert_eq!(w.reason(a), AgentReason::DataLost);
    w.assert_task(a, 1, TaskStage::Cancelled);
}

#[test]
fn another_fiber_finishes_its_step_while_the_turn_cannot_end() {
    let (mut w, a) = working();
    w.act(a, "beside/upload", A::Local);
    w.run(cancel_task(a, 1));
    assert!(!w.must_stop(a));
    w.end_turn(a, done());
    assert_eq!(w.table.turns(a).count(), 0);
    w.step(a, finish("beside/upload"));
    assert!(w.must_stop(a));
    w.end(a, RunEnd::Lost);
    assert_continues(&mut w, a);
}

#[test]
fn a_finished_task_cannot_be_cancelled() {
    let (mut w, a) = working();
    w.end_turn(a, done());
    assert_eq!(w.rejects(cancel_task(a, 1)).reason, Reason::WrongState);
    assert_eq!(w.rejects(C::CancelTurn(a, None)).reason, Reason::WrongState);
}

#[test]
fn a_calling_agent_is_not_told_that_it_was_cancelled_itself() {
    let (mut w, a) = running();
    let b = w.launch("b");
    w.act(b, "ask", call("a"));
    w.begin_turn(a);
    w.run(C::CancelTurn(a, None));
    w.end(a, RunEnd::Lost);
    w.start(a);
    assert_eq!(code(w.table.step(b, "ask").unwrap()), Reason::StepFailed);
}

#[test]
fn the_work_of_sub_agents_stops_and_an_actor_stays() {
    let (mut w, a) = working();
    let [function, actor] = ["function", "actor"].map(|name| w.child(a, name));
    w.act(function, "work", A::Local);
    w.act(a, "calls/ask", call("a/actor"));
    w.begin_turn(actor);
    w.run(cancel_task(a, 1));
    assert_eq!(w.state(function), AgentState::Cancelling);
    assert!(w.agent(actor).has_cancelled_turn() && w.agent(actor).can_continue());
}
