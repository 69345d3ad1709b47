//! Local steps: replay, retries and unknown outcomes.

use crate::world::*;

#[test]
fn a_restart_replays_steps_by_name_and_runs_new_ones() {
    let (mut w, a) = running();
    let (x, y) = (w.local(a, "x"), w.local(a, "y"));
    w.restart(a);
    assert_eq!(w.act(a, "y", A::Local), y);
    assert_eq!(w.act(a, "z", A::Local).state, StepState::Running);
    assert_eq!(w.act(a, "x", A::Local), x);
    assert!(w.changes.is_empty());
}

#[test]
fn a_step_writes_two_records_and_needs_no_controller() {
    let (mut w, a) = running();
    for call in [begin("x", A::Local), finish("x")] {
        w.call(a, call);
        assert!(matches!(
            w.changes[..],
            [AgentChange::Put(_), AgentChange::Put(_)]
        ));
    }
}

fn other_input() -> P {
    begin_with("x", A::Local, |b| b.input = Digest::of(b"other"))
}

#[test]
fn other_input_parks_and_a_retry_gets_a_new_effect_key() {
    let (mut w, a) = running();
    let first = w.local(a, "x");
    assert!(
        matches!(w.call(a, other_input()), CommandReply::Refused(e) if e.reason == Reason::InputChanged)
    );
    assert_eq!(w.agent(a).cause().unwrap().step.as_deref(), Some("x"));
    assert_eq!(w.table.step(a, "x").unwrap().result, first.result);
    assert_eq!(w.rejects(resume(a, None)).reason, Reason::Invalid);
    w.run(resume(a, Some(Resolution::Retry)));
    w.restart(a);
    assert_ne!(w.step(a, other_input()).effect_key, first.effect_key);
}

#[test]
fn an_upgrade_that_restores_the_input_keeps_the_result() {
    let (mut w, a) = running();
    let first = w.local(a, "x");
    w.call(a, other_input());
    w.run(upgrade(a));
    w.run(resume(a, None));
    w.restart(a);
    assert_eq!(w.act(a, "x", A::Local), first);
}

#[test]
fn attempts_back_off_count_across_restarts_and_park() {
    let (mut w, a) = running();
    for attempt in 1..=3 {
        assert_eq!(w.act(a, "x", A::Local).attempt, attempt);
        w.call(a, finish_with("x", |f| f.outcome = failure()));
        if attempt < 3 {
            w.restart(a);
            assert_eq!(w.act(a, "x", A::Local).state, StepState::Retrying);
            w.advance(BACKOFF_MAX);
        }
    }
    assert_eq!(w.reason(a), AgentReason::AttemptsExhausted);
    assert_eq!(w.refuses(a, complete()), Reason::Fenced);
    w.run(resume(a, None));
    w.restart(a);
    assert_eq!(w.local(a, "x").attempt, 4);
}

#[test]
fn a_crash_retries_with_the_same_effect_key_if_declared() {
    let (mut w, a) = running();
    let pay = begin_with("pay", A::Local, |b| b.on_crash = OnCrash::Retry);
    let first = w.step(a, pay.clone());
    w.restart(a);
    let second = w.step(a, pay);
    assert_eq!((second.attempt, second.effect_key), (2, first.effect_key));
    assert_eq!(
        w.refuses(a, finish_with("pay", |f| f.attempt = Some(1))),
        Reason::Conflict
    );
}

#[test]
fn a_crash_parks_by_default_until_an_operator_decides() {
    for (resolution, state) in [
        (Resolution::Retry, StepState::Running),
        (Resolution::Result(Payload::null()), StepState::Completed),
        (Resolution::Fail, StepState::Failed),
    ] {
        let (mut w, a) = running();
        let key = w.act(a, "pay", A::Local).effect_key;
        w.end(a, RunEnd::Lost);
        assert_eq!(w.reason(a), AgentReason::UnknownOutcome);
        assert_eq!(w.rejects(resume(a, None)).reason, Reason::Invalid);
        w.run(resume(a, Some(resolution)));
        w.start(a);
        let step = w.act(a, "pay", A::Local);
        assert_eq!((step.state, step.effect_key), (state, key));
    }
}

#[test]
fn each_unknown_step_needs_its_own_result() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    w.act(a, "y", A::Local);
    w.end(a, crash());
    let result = || Some(Resolution::Result(Payload::null()));
    assert_eq!(w.rejects(resume(a, result())).reason, Reason::Invalid);
    for (step, state) in [("x", AgentState::Parked), ("y", AgentState::Pending)] {
        w.run(C::Resume(
            a,
            Box::new(Resume {
                step: Some(step.into()),
                resolution: result(),
                ..Resume::default()
            }),
        ));
        assert_eq!(w.state(a), state);
    }
}

#[test]
fn a_slow_step_never_starts_twice() {
    let (mut w, a) = running();
    let first = w.act(a, "x", A::Local);
    w.advance(Millis::DAY);
    assert_eq!(w.act(a, "x", A::Local), first);
    assert_eq!(
        w.refuses(a, begin_with("x", A::Local, |b| b.token = None)),
        Reason::StepInProgress
    );
    assert_eq!(
        w.rejects(C::StartRun(a, InstanceId::default())).reason,
        Reason::WrongState
    );
}

#[test]
fn a_finish_commits_everything_once_or_nothing() {
    let (mut w, a) = running();
    let directory = Some(BlobRef::of(b"manifest"));
    let call = |version| {
        finish_with("x", |f| {
            f.set = vec![write(Some("1"), Some(version))];
            f.send = vec![message("a", "1")];
            f.usage.tokens = 7;
            f.directory = directory;
        })
    };
    w.act(a, "x", A::Local);
    assert_eq!(w.refuses(a, call(9)), Reason::Conflict);
    assert_eq!(w.step(a, call(0)), w.step(a, call(0)));
    let agent = w.agent(a);
    assert_eq!(
        (agent.directory, agent.usage.tokens, agent.counts.messages),
        (directory, 7, 1)
    );
    assert_eq!(w.table.key(&namespace(), "key").unwrap().version, 1);
}

#[test]
fn an_interrupted_command_follows_its_crash_policy_in_a_new_process() {
    for (policy, step, agent) in [
        (OnCrash::Park, StepState::Unknown, AgentState::Parked),
        (OnCrash::Retry, StepState::Retrying, AgentState::Pending),
    ] {
        let (mut w, a) = running();
        w.call(a, begin_with("x", A::Command, |b| b.on_crash = policy));
        w.call(a, P::Interrupt("x".into(), "killed".into()));
        assert_eq!(
            (w.table.step(a, "x").unwrap().state, w.state(a)),
            (step, agent)
        );
        assert!(w.must_stop(a));
    }
}
