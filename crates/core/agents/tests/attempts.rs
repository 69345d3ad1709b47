//! Timeouts, backoffs and exhausted attempts.

use crate::world::*;

fn limited(action: A, on_crash: OnCrash, raise: bool) -> P {
    begin_with("x", action, |begin| {
        begin.on_crash = on_crash;
        begin.options.policy.timeout = Some(Millis(1_000));
        begin.options.policy.raise = raise;
    })
}

#[test]
fn a_backoff_grows_up_to_its_maximum() {
    let delays = [1, 2, 3, u32::MAX].map(|failures| Backoff::default().delay(failures).0);
    assert_eq!(delays, [500, 1_000, 2_000, 30_000]);
}

#[test]
fn an_agent_sleeps_through_a_long_backoff() {
    let (mut w, a) = running();
    let backoff = Backoff {
        initial: Millis::DAY,
        max: Millis::DAY,
        factor: 1_000,
    };
    w.call(
        a,
        begin_with("x", A::Local, |b| b.options.policy.backoff = backoff),
    );
    w.call(a, finish_with("x", |f| f.outcome = failure()));
    w.sleep_on(a, "x");
    w.advance(Millis(Millis::DAY.0 - 1));
    assert_eq!(w.state(a), AgentState::Waiting);
    w.advance(Millis(1));
    assert_eq!(w.state(a), AgentState::Pending);
}

#[test]
fn the_program_can_get_the_last_error() {
    let (mut w, a) = running();
    for state in [StepState::Retrying, StepState::Retrying, StepState::Failed] {
        w.call(a, limited(A::Local, OnCrash::Park, true));
        assert_eq!(
            w.step(a, finish_with("x", |f| f.outcome = failure())).state,
            state
        );
        w.advance(BACKOFF_MAX);
    }
    assert_eq!(w.state(a), AgentState::Running);
}

#[test]
fn a_timeout_repeats_only_steps_that_are_safe_to_repeat() {
    for (on_crash, raise, state) in [
        (OnCrash::Retry, false, StepState::Retrying),
        (OnCrash::Park, false, StepState::Unknown),
        (OnCrash::Park, true, StepState::Failed),
    ] {
        for enforced in [false, true] {
            let (mut w, a) = running();
            w.call(a, limited(A::Local, on_crash, raise));
            if enforced {
                w.call(a, P::TimeOut("x".into()));
                w.end(a, crash());
            } else {
                w.call(
                    a,
                    finish_with("x", |f| {
                        f.outcome = Err(StepError::new(Reason::Timeout, "slow"))
                    }),
                );
            }
            let step = w.table.step(a, "x").expect("a step");
            assert_eq!((step.state, code(step)), (state, Reason::Timeout));
        }
    }
}

#[test]
fn an_overdue_attempt_stays_open_until_its_process_has_stopped() {
    let (mut w, a) = running();
    w.call(a, limited(A::Local, OnCrash::Retry, false));
    w.act(a, "other", A::Local);
    w.call(a, P::TimeOut("x".into()));
    assert!(!w.must_stop(a));
    assert_eq!(
        w.refuses(a, begin_with("x", A::Local, |b| b.token = None)),
        Reason::StepInProgress
    );
    w.call(a, finish("other"));
    assert!(w.must_stop(a));
    assert_eq!(w.step(a, finish("x")).state, StepState::Completed);
}

#[test]
fn an_overdue_external_run_is_fenced() {
    let (mut w, mut new) = (World::default(), new_agent("e"));
    let e = new.id;
    new.external = true;
    w.run(C::Create(new));
    w.call(e, P::Start { methods: None });
    w.call(e, limited(A::Local, OnCrash::Retry, false));
    w.advance(GRACE);
    assert_eq!(w.refuses(e, begin("x", A::Local)), Reason::Fenced);
}

#[test]
fn a_timeout_fails_an_action() {
    for action in [
        A::Job(JobId(Id(7))),
        A::Join(name("b")),
        call("b"),
        receive(None),
    ] {
        let (mut w, a) = running();
        w.launch("b");
        w.call(a, limited(action, OnCrash::Park, false));
        w.advance(Millis(1_000));
        assert_eq!(code(&w.step(a, first_of(&["x"]))), Reason::Timeout);
    }
}

#[test]
fn an_attempt_can_ask_for_a_delay_beyond_the_longest_backoff() {
    let (mut w, a) = running();
    w.act(a, "model", A::Local);
    let refusal = |it: &mut FinishStep| (it.outcome, it.retry_after) = (failure(), Millis(90_000));
    w.call(a, finish_with("model", refusal));
    w.advance(Millis(1_000));
    assert_eq!(w.act(a, "model", A::Local).state, StepState::Retrying);
    w.advance(Millis(89_000));
    assert_eq!(w.act(a, "model", A::Local).state, StepState::Running);
}
