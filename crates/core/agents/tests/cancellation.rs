//! Steps and fibers that their program cancels.

use crate::world::*;

const JOB: JobId = JobId(Id(7));

fn tokens(tokens: u64) -> Usage {
    Usage {
        tokens,
        ..Usage::default()
    }
}

#[test]
fn a_cancellation_is_final_and_its_replay_changes_nothing() {
    for action in [
        A::Local,
        A::Command,
        A::SleepFor(GRACE),
        A::Job(JOB),
        A::Join(name("b")),
        receive(None),
        approval(),
        call("b"),
        watch(0),
        timer(),
    ] {
        let (mut w, a) = running();
        w.launch("b");
        w.act(a, "x", action.clone());
        w.call(a, cancel_step("x"));
        w.restart(a);
        for replayed in [begin("x", action), first_of(&["x"])] {
            assert!(w.step(a, replayed).is_withdrawn());
            assert_eq!(w.changes, []);
        }
        w.call(a, cancel_step("x"));
        assert_eq!(w.changes, []);
    }
}

#[test]
fn a_cancellation_can_overtake_its_step() {
    let (mut w, a) = running();
    w.call(a, cancel_step("x"));
    assert!(w.act(a, "x", A::Send(message("a", "1"))).is_withdrawn());
    assert_eq!(w.agent(a).counts.messages, 0);
}

#[test]
fn a_finished_step_keeps_its_result_and_the_waits_that_it_won() {
    let (mut w, a) = running();
    w.local(a, "x");
    let later = w.local(a, "y");
    w.call(a, cancel_step("x"));
    let step = w.step(a, first_of(&["x", "y"]));
    assert!(step.is_withdrawn() && step.sequence > later.sequence);
    assert_eq!(json(&step), "x");
}

#[test]
fn a_cancelled_receive_returns_its_message() {
    let (mut w, a) = running();
    w.run(send("a", "1"));
    w.run(send("a", "2"));
    w.act(a, "x", receive(None));
    w.call(a, cancel_step("x"));
    assert_eq!(json(&w.act(a, "y", receive(None)))["body"], 1);
}

#[test]
fn nested_approvals_and_calls_are_withdrawn() {
    let (mut w, a) = running();
    let b = w.launch("b");
    w.act(a, "x", A::Local);
    w.act(a, "x/ask", approval());
    w.act(a, "x/call", call("b"));
    w.call(a, cancel_step("x"));
    assert_eq!(w.table.approvals().count(), 0);
    assert_eq!(w.agent(b).counts.messages, 0);
}

#[test]
fn usage_and_files_commit_once_with_the_cancellation() {
    let (mut w, a) = running();
    let directory = Some(BlobRef::of(b"manifest"));
    w.act(a, "x", A::Local);
    for _ in 0..2 {
        w.call(
            a,
            cancel_with(|c| {
                (c.steps, c.usage, c.directory) = (vec!["x".into()], tokens(5), directory)
            }),
        );
    }
    assert_eq!(
        (w.agent(a).usage.tokens, w.agent(a).directory),
        (5, directory)
    );
}

#[test]
fn a_late_outcome_is_charged_once_and_sends_nothing() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.call(a, cancel_step("x"));
    for _ in 0..2 {
        let late = finish_with("x", |f| {
            (f.usage, f.send) = (tokens(5), vec![message("a", "1")])
        });
        assert!(w.step(a, late).is_withdrawn());
    }
    assert_eq!(
        (w.agent(a).usage.tokens, w.agent(a).counts.messages),
        (5, 0)
    );
}

#[test]
fn a_stopping_job_is_charged_after_a_stash_has_freed_its_name() {
    let (mut w, a) = running();
    w.act(a, "x", A::Job(JOB));
    w.call(a, cancel_step("x"));
    w.call(a, stash("", 1));
    assert_eq!(w.local(a, "x").state, StepState::Completed);
    w.run(C::JobFinished(JOB, tokens(5), failure()));
    assert_eq!(
        (w.agent(a).usage.tokens, w.agent(a).counts.open_steps),
        (5, 0)
    );
}

#[test]
fn a_cancelled_fiber_keeps_its_results_and_runs_only_cleanup() {
    let (mut w, a) = running();
    w.local(a, "f/done");
    w.act(a, "f/open", A::Local);
    w.call(a, cancel_fiber("f"));
    for (name, cancelled) in [
        ("f/done", false),
        ("f/open", true),
        ("f/g/new", true),
        ("f2/new", false),
    ] {
        assert_eq!(w.act(a, name, A::Local).is_withdrawn(), cancelled, "{name}");
    }
    let cleanup = begin_with("f/undo", A::Local, |b| b.cleanup = true);
    assert_eq!(w.step(a, cleanup).state, StepState::Running);
}

#[test]
fn only_an_enclosing_stash_frees_a_cancelled_fiber() {
    let (mut w, a) = running();
    w.call(a, cancel_fiber("f"));
    for (fiber, cancelled) in [("f", true), ("", false)] {
        w.call(a, stash(fiber, 1));
        assert_eq!(w.act(a, "f/x", A::Local).is_withdrawn(), cancelled);
    }
}

#[test]
fn a_parked_program_cancels_nothing() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.run(C::Park(a, AgentReason::DataLost, "missing".into()));
    assert_eq!(w.call(a, cancel_step("x")), CommandReply::Held);
}

#[test]
fn repeating_a_cancelled_effect_needs_a_decision() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.call(a, cancel_step("x"));
    w.call(
        a,
        P::Fail {
            message: "unhandled".into(),
            step: Some("x".into()),
        },
    );
    w.end(a, crash());
    assert_eq!(w.rejects(resume(a, None)).reason, Reason::Invalid);
    w.run(resume(a, Some(Resolution::Retry)));
    w.start(a);
    assert_eq!(w.act(a, "x", A::Local).attempt, 2);
}

#[test]
fn a_resume_keeps_a_failure_that_led_to_a_cancellation() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.call(
        a,
        finish_with("x", |f| (f.outcome, f.retry) = (failure(), false)),
    );
    w.call(a, cancel_step("y"));
    w.call(a, fail());
    w.end(a, crash());
    w.run(resume(a, None));
    w.start(a);
    assert_eq!(w.act(a, "x", A::Local).state, StepState::Failed);
}
