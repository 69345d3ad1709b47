//! Waiting agents whose process is kept frozen.

use crate::world::*;

fn freeze(steps: &[&str]) -> P {
    P::Freeze {
        awaited: steps.iter().copied().map(Text::from).collect(),
        directory: None,
    }
}

fn frozen() -> (World, AgentId) {
    let (mut w, a) = running();
    w.act(a, "next", receive(None));
    assert_eq!(w.call(a, freeze(&["next"])), CommandReply::Suspended(true));
    (w, a)
}

#[test]
fn a_frozen_agent_waits_without_using_wall_time() {
    let (mut w, a) = frozen();
    w.advance(Millis::DAY);
    w.call(a, first_of(&["next"]));
    w.call(a, P::ReportCpu(Millis(5)));
    w.advance(Millis::DAY);
    assert_eq!(w.state(a), AgentState::Waiting);
    assert!(!w.must_stop(a));
    w.end(a, RunEnd::Lost);
    assert_eq!(w.agent(a).usage.wall_time, Millis(0));
}

#[test]
fn a_message_wakes_the_same_process() {
    let (mut w, a) = frozen();
    w.advance(Millis::DAY);
    w.run(send("a", "1"));
    assert_eq!(w.step(a, first_of(&["next"])).state, StepState::Completed);
    assert_eq!((w.state(a), w.agent(a).fence), (AgentState::Running, 1));
    w.advance(GRACE);
    w.end(a, RunEnd::Lost);
    assert_eq!(w.agent(a).usage.wall_time, GRACE);
}

#[test]
fn the_loss_of_a_frozen_process_is_no_crash() {
    let (mut w, a) = frozen();
    w.run(send("a", "1"));
    w.end(a, crash());
    assert_eq!(w.agent(a).cause(), None);
    assert_eq!(w.want(a), ProcessWant::Start(w.now));
}

#[test]
fn planned_stops_end_a_frozen_process_at_once() {
    let stops: [fn(&World, AgentId) -> C; 4] = [
        |_, a| C::Pause(a),
        |_, a| upgrade(a),
        |w, a| C::ReplaceRun(a, w.agent(a).instance().unwrap()),
        |w, a| w.program(a, suspend("next")),
    ];
    for stop in stops {
        let (mut w, a) = frozen();
        w.run(stop(&w, a));
        assert!(w.must_stop(a));
        w.end(a, RunEnd::Lost);
        assert_eq!(w.want(a), ProcessWant::None);
        w.verify();
    }
}

#[test]
fn a_frozen_process_runs_the_cleanup_of_a_cancel() {
    let (mut w, a) = frozen();
    w.run(C::Cancel(a));
    assert_eq!(w.refuses(a, first_of(&["next"])), Reason::Cancelled);
    assert!(!w.must_stop(a) && !w.agent(a).is_frozen());
}

#[test]
fn the_steps_of_an_earlier_freeze_do_not_wake_an_agent() {
    let (mut w, a) = frozen();
    w.call(a, P::Thaw);
    assert_eq!(w.state(a), AgentState::Running);
    w.act(a, "nap", A::SleepFor(GRACE));
    w.call(a, freeze(&["nap"]));
    w.run(send("a", "1"));
    assert_eq!(w.state(a), AgentState::Waiting);
    w.verify();
}
