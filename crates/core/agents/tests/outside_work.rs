//! A cancellation lets the program stop its outside work, and reports the work that is left.

use crate::tasks::{cancel_task, send_task, working};
use crate::turns::done;
use crate::world::*;

const REPORT: &str = "may still run: order 42";

fn report(w: &mut World, a: AgentId, step: &str, change: OutsideWorkChange) {
    w.step(a, finish_with(step, |it| it.outside_work = vec![change]));
}

fn start_work(w: &mut World, a: AgentId, fiber: &str) {
    let step = format!("{fiber}/start");
    w.act(a, &step, A::Local);
    let change = OutsideWorkChange::Started {
        key: fiber.into(),
        description: "order 42".into(),
        note: "42".into(),
    };
    report(w, a, &step, change);
}

fn cleanup(name: &str) -> P {
    begin_with(name, A::Local, |it| it.cleanup = true)
}

fn stop_work(w: &mut World, a: AgentId, fiber: &str) {
    let step = format!("{fiber}/stop");
    w.step(a, cleanup(&step));
    report(w, a, &step, OutsideWorkChange::Ended(fiber.into()));
}

/// A world whose agent is in a turn that has started outside work.
fn ordering() -> (World, AgentId) {
    let (mut w, a) = working();
    start_work(&mut w, a, "calls/order");
    (w, a)
}

/// Starts the next run, and returns the error of the cancelled turn.
#[track_caller]
fn turn_error(w: &mut World, a: AgentId) -> String {
    if w.agent(a).run.is_some() {
        assert!(w.must_stop(a));
        w.end(a, RunEnd::Lost);
    }
    w.advance(GRACE);
    w.start(a);
    w.assert_task(a, 1, TaskStage::Cancelled);
    assert!(!w.agent(a).is_ending());
    let turn = w.table.turns(a).next().expect("a turn");
    let error = turn.outcome.as_ref().expect_err("a failure");
    error.message.to_string()
}

#[test]
fn a_waiting_process_sees_the_cancellation_and_stops_the_work() {
    let (mut w, a) = ordering();
    w.act(a, "calls/ask", approval());
    w.run(cancel_task(a, 1));
    assert!(!w.must_stop(a));
    assert_eq!(
        w.refuses(a, begin("calls/ask", approval())),
        Reason::Cancelled
    );
    stop_work(&mut w, a, "calls/order");
    assert_eq!(turn_error(&mut w, a), "the turn was cancelled");
}

#[test]
fn a_busy_process_is_killed_and_a_replay_stops_the_work() {
    let (mut w, a) = ordering();
    for index in 0..60 {
        w.local(a, &format!("calls/other-{index}"));
    }
    w.act(a, "calls/slow", A::Local);
    w.run(cancel_task(a, 1));
    assert!(w.must_stop(a));
    w.end(a, RunEnd::Lost);
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
    w.start(a);
    assert!(w.act(a, "calls/order/start", A::Local).has_outcome());
    assert_eq!(
        w.refuses(a, begin("calls/slow", A::Local)),
        Reason::Cancelled
    );
    stop_work(&mut w, a, "calls/order");
    assert_eq!(turn_error(&mut w, a), "the turn was cancelled");
}

#[test]
fn a_process_stays_for_a_call_that_waits_inside_a_step() {
    let (mut w, a) = working();
    w.act(a, "calls/tool", A::Local);
    start_work(&mut w, a, "calls/tool/order");
    w.act(a, "calls/tool/order/wait", A::Local);
    w.run(cancel_task(a, 1));
    assert!(!w.must_stop(a));
    stop_work(&mut w, a, "calls/tool/order");
    assert_eq!(turn_error(&mut w, a), "the turn was cancelled");
}

#[test]
fn a_cleanup_can_only_stop_the_work_of_its_turn() {
    let (mut w, a) = ordering();
    start_work(&mut w, a, "beside");
    w.act(a, "beside/ask", approval());
    w.run(cancel_task(a, 1));
    for call in [
        cleanup("beside/stop"),
        cleanup("calls/undo"),
        stash("calls", 1),
    ] {
        assert_eq!(w.refuses(a, call), Reason::Cancelled);
    }
    w.call(a, cancel_step("beside/ask"));
    assert_eq!(w.table.approvals().count(), 1);
}

#[test]
fn a_turn_reports_the_work_that_its_cleanup_has_left() {
    let endings: [fn(&mut World, AgentId); 4] = [
        |w, a| _ = w.propose(&w.program(a, complete())),
        |w, a| _ = w.propose(&w.program(a, fail())),
        |w, a| w.end(a, crash()),
        |w, _| w.advance(GRACE),
    ];
    for end in endings {
        let (mut w, a) = ordering();
        w.run(cancel_task(a, 1));
        end(&mut w, a);
        assert!(turn_error(&mut w, a).ends_with(REPORT));
    }
}

#[test]
fn a_paused_agent_cleans_up_after_its_resume() {
    let (mut w, a) = ordering();
    w.run(C::Pause(a));
    w.end(a, RunEnd::Lost);
    w.archive(a);
    w.run(cancel_task(a, 1));
    w.advance(Millis::DAY);
    w.run(resume(a, None));
    w.start(a);
    stop_work(&mut w, a, "calls/order");
    assert_eq!(turn_error(&mut w, a), "the turn was cancelled");
}

#[test]
fn the_work_of_an_earlier_turn_does_not_concern_a_cancelled_one() {
    let (mut w, a) = ordering();
    w.end_turn(a, done());
    w.run(send_task(2));
    w.begin_turn(a);
    w.run(cancel_task(a, 2));
    assert!(w.must_stop(a));
    w.end(a, RunEnd::Lost);
    w.assert_task(a, 2, TaskStage::Cancelled);
    assert_eq!(w.table.outside_work(a).count(), 1);
}

#[test]
fn finished_turns_keep_only_their_latest_work() {
    let (mut w, a) = ordering();
    w.end_turn(a, done());
    w.run(send_task(2));
    w.begin_turn(a);
    for index in 0..PAST_TURNS_WORK_KEPT {
        start_work(&mut w, a, &format!("calls/later-{index}"));
    }
    w.end_turn(a, done());
    let keys = Vec::from_iter(w.table.outside_work(a).map(|it| &*it.key));
    assert_eq!(keys.len(), PAST_TURNS_WORK_KEPT);
    assert!(!keys.contains(&"calls/order"));
}

#[test]
fn a_cancelled_agent_reports_only_the_work_that_is_left() {
    for stops in [false, true] {
        let (mut w, a) = ordering();
        w.run(C::Cancel(a));
        if stops {
            stop_work(&mut w, a, "calls/order");
        }
        w.advance(GRACE);
        let cause = w.agent(a).cause().expect("a cause");
        assert_eq!(w.state(a), AgentState::Cancelled);
        assert_eq!(cause.message.ends_with(REPORT), !stops);
    }
}

#[test]
fn removing_a_parked_agent_reports_its_work() {
    let (mut w, a) = ordering();
    w.act(a, "calls/pay", A::Local);
    w.run(C::Park(a, AgentReason::DataLost, "no copy".into()));
    w.run(C::Delete(a));
    assert!(
        w.agent(a)
            .cause()
            .expect("a cause")
            .message
            .ends_with(REPORT)
    );
    w.end(a, RunEnd::Lost);
    w.advance(Millis(1));
    assert_eq!(w.table.records().count(), 0);
}
