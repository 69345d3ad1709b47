//! Agents from a backup.

use crate::world::*;

fn restore(w: &mut World, id: AgentId) {
    w.end(id, RunEnd::Lost);
    w.run(C::MarkRestored(id));
}

fn restored() -> (World, AgentId) {
    let (mut w, a) = running();
    restore(&mut w, a);
    w.start(a);
    (w, a)
}

#[track_caller]
fn parks_at(w: &mut World, id: AgentId, step: &str, action: A) {
    assert_eq!(w.call(id, begin(step, action)), CommandReply::Held);
    assert_eq!(
        (w.state(id), w.reason(id)),
        (AgentState::Parked, AgentReason::Restored)
    );
}

#[test]
fn a_new_step_needs_an_explicit_decision() {
    for action in [A::Local, A::Job(JobId(Id(1)))] {
        let (mut w, a) = restored();
        parks_at(&mut w, a, "pay", action);
        assert_eq!(w.rejects(resume(a, None)).reason, Reason::Invalid);
    }
}

#[test]
fn a_decision_covers_one_step() {
    for (decision, state) in [
        (Resolution::Retry, StepState::Running),
        (Resolution::Result(Payload::of("1")), StepState::Completed),
    ] {
        let (mut w, a) = restored();
        parks_at(&mut w, a, "pay", A::Local);
        w.run(resume(a, Some(decision)));
        w.restart(a);
        assert_eq!(w.act(a, "pay", A::Local).state, state);
        parks_at(&mut w, a, "mail", A::Local);
    }
}

#[test]
fn a_release_covers_all_steps() {
    let (mut w, a) = restored();
    parks_at(&mut w, a, "pay", A::Local);
    w.run(C::ReleaseRestored(a));
    w.restart(a);
    w.local(a, "pay");
    w.local(a, "mail");
}

#[test]
fn a_release_retries_only_the_interrupted_steps_that_allow_it() {
    for (on_crash, state) in [
        (OnCrash::Retry, AgentState::Pending),
        (OnCrash::Park, AgentState::Parked),
    ] {
        let (mut w, a) = running();
        w.call(
            a,
            begin_with("pay", A::Local, |step| step.on_crash = on_crash),
        );
        restore(&mut w, a);
        assert_eq!(w.state(a), AgentState::Parked);
        w.run(C::ReleaseRestored(a));
        assert_eq!(w.state(a), state);
    }
}

#[test]
fn resuming_a_paused_agent_does_not_release_it() {
    let (mut w, a) = running();
    w.run(C::Pause(a));
    restore(&mut w, a);
    w.run(resume(a, None));
    w.start(a);
    parks_at(&mut w, a, "pay", A::Local);
}

#[test]
fn a_release_keeps_a_pause() {
    let (mut w, a) = restored();
    w.run(C::Pause(a));
    w.run(C::ReleaseRestored(a));
    assert_eq!(w.state(a), AgentState::Paused);
}

#[test]
fn a_new_sub_agent_needs_decisions_too() {
    let (mut w, a) = restored();
    let b = w.child(a, "b");
    parks_at(&mut w, b, "pay", A::Local);
}

#[test]
fn an_external_agents_open_step_needs_a_decision() {
    let (mut w, mut new) = (World::default(), new_agent("a"));
    let a = new.id;
    new.external = true;
    w.run(C::Create(new));
    w.call(a, P::Start { methods: None });
    w.call(
        a,
        begin_with("pay", A::Local, |step| step.on_crash = OnCrash::Retry),
    );
    w.run(C::MarkRestored(a));
    w.call(a, P::Start { methods: None });
    parks_at(&mut w, a, "pay", A::Local);
}

#[test]
fn cleanup_is_not_repeated() {
    let (mut w, a) = restored();
    w.run(C::Cancel(a));
    w.call(
        a,
        begin_with("refund", A::Local, |step| step.cleanup = true),
    );
    assert_eq!(
        (w.state(a), w.reason(a)),
        (AgentState::Cancelled, AgentReason::Restored)
    );
}

#[test]
fn parallel_steps_are_decided_one_by_one() {
    let (mut w, a) = running();
    for name in ["mail", "pay"] {
        w.call(
            a,
            begin_with(name, A::Local, |step| step.on_crash = OnCrash::Retry),
        );
    }
    restore(&mut w, a);
    for state in [AgentState::Parked, AgentState::Pending] {
        w.run(resume(a, Some(Resolution::Retry)));
        assert_eq!(w.state(a), state);
    }
}
