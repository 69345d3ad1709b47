//! Creating, restarting, pausing and upgrading one agent.

use crate::world::*;

#[test]
fn the_same_request_attaches_and_another_conflicts() {
    let (mut w, a) = running();
    let mut new = new_agent("a");
    new.id = AgentId::default();
    assert_eq!(w.run(C::Create(new.clone())), CommandReply::Attached(a));
    new.request = Digest::of(b"other");
    assert_eq!(w.rejects(C::Create(new)).reason, Reason::Conflict);
}

#[test]
fn a_replaced_process_is_fenced() {
    let (mut w, a) = running();
    let late = w.program(a, begin("x", A::Local));
    w.end(a, RunEnd::Lost);
    assert_eq!(w.rejects(late.clone()).reason, Reason::Fenced);
    w.start(a);
    assert_eq!(w.rejects(late).reason, Reason::Fenced);
}

#[test]
fn starting_an_external_agent_fences_its_previous_program() {
    let mut w = World::default();
    let mut new = new_agent("e");
    new.external = true;
    let e = new.id;
    w.run(C::Create(new));
    assert_eq!(w.want(e), ProcessWant::None);
    w.call(e, P::Start { methods: None });
    w.act(e, "x", A::Local);
    let late = w.program(e, finish("x"));
    assert_eq!(
        w.call(e, P::Start { methods: None }),
        CommandReply::Started(2)
    );
    assert_eq!(w.rejects(late).reason, Reason::Fenced);
    assert_eq!(w.reason(e), AgentReason::UnknownOutcome);
}

#[test]
fn crashes_without_progress_back_off_and_park() {
    let (mut w, a) = running();
    w.local(a, "x");
    for delay in [0, 500, 1_000, 2_000, 4_000] {
        w.end(a, crash());
        assert_eq!(w.want(a), ProcessWant::Start(w.now.after(Millis(delay))));
        w.start(a);
        w.end(a, RunEnd::Lost);
        w.start(a);
        w.act(a, "x", A::Local);
    }
    w.end(a, crash());
    assert_eq!(w.reason(a), AgentReason::CrashLoop);
}

#[test]
fn a_resume_after_a_crash_loop_retries_a_handled_failure_only_on_request() {
    for (handled, resolution, attempt) in [
        (false, None, 2),
        (true, None, 1),
        (true, Some(Resolution::Retry), 2),
    ] {
        let (mut w, a) = running();
        w.act(a, "x", A::Local);
        w.call(
            a,
            finish_with("x", |f| (f.outcome, f.retry) = (failure(), false)),
        );
        w.advance(Millis(1));
        if handled {
            w.act(a, "next", receive(None));
        }
        for _ in 0..FAILED_STARTS_MAX {
            w.restart(a);
        }
        w.end(a, crash());
        assert_eq!(w.reason(a), AgentReason::CrashLoop);
        w.archive(a);
        w.run(resume(a, resolution));
        w.start(a);
        assert_eq!(w.act(a, "x", A::Local).attempt, attempt);
    }
}

#[test]
fn a_failed_agent_resumes_at_the_failed_step() {
    let (mut w, a) = running();
    let x = w.local(a, "x");
    w.act(a, "y", A::Local);
    w.call(
        a,
        finish_with("y", |f| (f.outcome, f.retry) = (failure(), false)),
    );
    w.call(a, fail());
    w.end(a, crash());
    assert_eq!(w.state(a), AgentState::Failed);
    w.archive(a);
    w.run(resume(a, None));
    w.start(a);
    assert_eq!(w.act(a, "x", A::Local), x);
    assert_eq!(w.act(a, "y", A::Local).state, StepState::Running);
}

#[test]
fn a_pause_upgrade_or_drain_holds_new_steps_and_lets_open_ones_finish() {
    let (w, a) = running();
    for command in [
        C::Pause(a),
        upgrade(a),
        C::ReplaceRun(a, w.agent(a).instance().unwrap()),
    ] {
        let (mut w, a) = running();
        w.act(a, "x", A::Local);
        w.run(command);
        assert_eq!(w.call(a, begin("y", A::Local)), CommandReply::Held);
        assert!(!w.must_stop(a));
        w.call(a, finish("x"));
        assert!(w.must_stop(a) && w.changes.contains(&AgentChange::Reconcile(a)));
        assert_eq!(w.refuses(a, complete()), Reason::Fenced);
    }
}

#[test]
fn the_grace_period_ends_and_ignores_a_clock_step() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.run(C::Pause(a));
    w.now = w.now.after(Millis::DAY);
    w.run(C::ClockStepped(Millis::DAY.0 as i64));
    w.advance(Millis(0));
    assert!(!w.must_stop(a));
    w.advance(GRACE);
    assert!(w.must_stop(a));
    assert_eq!(w.agent(a).usage.wall_time, GRACE);
}

#[test]
fn an_agent_keeps_its_program_until_it_is_upgraded() {
    let (mut w, a) = running();
    let child = w.child(a, "b");
    w.run(upgrade(a));
    assert_eq!(w.agent(a).program, Digest::of(b"v2"));
    assert_eq!(w.agent(child).program, Digest::of(b"v1"));
    assert_eq!(w.table.program_users(&Digest::of(b"v1")), 1);
}

#[test]
fn lost_data_parks_and_keeps_the_directory_version() {
    let (mut w, a) = running();
    let directory = Some(BlobRef::of(b"manifest"));
    w.call(a, P::Checkpoint(directory));
    w.run(C::Park(a, AgentReason::DataLost, "missing".into()));
    w.end(a, crash());
    assert_eq!(
        (w.want(a), w.reason(a), w.agent(a).directory),
        (ProcessWant::None, AgentReason::DataLost, directory)
    );
}
