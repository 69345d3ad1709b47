//! Floods, oversized values and invalid names.

use crate::world::*;

fn huge() -> Payload {
    BlobRef {
        sha256: Digest::default(),
        size: PAYLOAD_MAX + 1,
    }
    .into()
}

#[test]
fn a_flood_fills_the_mailbox_and_loses_nothing() {
    let (mut w, a) = running();
    w.act(a, "subscribe", A::Subscribe("news".into()));
    for i in 0..MAILBOX_MAX {
        w.run(send("a", &i.to_string()));
    }
    let more = begin("more", A::Send(message("a", "0")));
    assert_eq!(w.refuses(a, more.clone()), Reason::MailboxFull);
    assert_eq!(w.rejects(publish()).reason, Reason::MailboxFull);
    assert_eq!(json(&w.act(a, "next", receive(None)))["body"], 0);
    assert_eq!(w.step(a, more).state, StepState::Completed);
}

#[test]
fn a_full_journal_replays_and_can_be_stashed() {
    let (mut w, a) = running();
    let get = || A::Get("key".into());
    for i in 0..STEPS_MAX {
        w.act(a, &i.to_string(), get());
    }
    assert_eq!(w.refuses(a, begin("x", get())), Reason::JournalFull);
    w.act(a, "0", get());
    w.call(a, stash("", 1));
    assert_eq!(w.local(a, "x").state, StepState::Completed);
}

#[test]
fn an_oversized_result_fails_without_a_retry() {
    let (mut w, a) = running();
    w.act(a, "x", A::Local);
    let step = w.step(a, finish_with("x", |f| f.outcome = Ok(huge())));
    assert_eq!(
        (step.state, code(&step)),
        (StepState::Failed, Reason::TooLarge)
    );
    assert_eq!(w.act(a, "x", A::Local), step);
}

#[test]
fn oversized_state_is_refused() {
    let (mut w, a) = running();
    let mut new = new_stash("", 1);
    new.state = huge();
    assert_eq!(w.refuses(a, P::Stash(new)), Reason::TooLarge);
}

#[test]
fn dependent_records_are_limited() {
    fn fill(limit: usize, call: fn(&str) -> P) {
        let (mut w, a) = running();
        for i in 0..limit {
            w.call(a, call(&i.to_string()));
        }
        assert_eq!(w.refuses(a, call("more")), Reason::LimitReached);
        assert_eq!(w.call(a, stash("", 1)), CommandReply::Stashed(1));
    }
    fill(CHILDREN_MAX as usize, |name| begin(name, spawn(name)));
    fill(OPEN_STEPS_MAX as usize, |name| begin(name, A::Local));
    fill(FIBERS_MAX as usize, |name| stash(name, 1));
    fill(SUBSCRIPTIONS_MAX, |name| {
        begin(name, A::Subscribe(name.into()))
    });
}

#[test]
fn trees_have_a_maximum_depth() {
    let (mut w, a) = running();
    let deepest = (1..DEPTH_MAX).fold(a, |parent, _| w.child(parent, "b"));
    assert_eq!(w.refuses(deepest, begin("x", spawn("b"))), Reason::Invalid);
}

#[test]
fn invalid_names_are_refused() {
    let (mut w, a) = running();
    for name in ["", "a\nb", &"€".repeat(100)] {
        assert_eq!(w.refuses(a, begin(name, A::Local)), Reason::Invalid);
    }
    for name in ["", "a/", "a/../b", "A"] {
        assert!(name.parse::<AgentName>().is_err());
    }
    assert_eq!(
        w.rejects(C::Create(new_agent("a/b"))).reason,
        Reason::Invalid
    );
}

#[test]
fn a_full_journal_has_a_warning_and_a_resume_makes_room_to_reach_a_stash() {
    let (mut w, a) = running();
    for number in 0..STEPS_MAX {
        assert_eq!(w.table.filling().count(), usize::from(number >= 8_000));
        w.act(a, &number.to_string(), A::SleepFor(Millis(0)));
    }
    assert_eq!(w.refuses(a, begin("last", A::Local)), Reason::JournalFull);
    w.call(a, fail());
    w.end(a, crash());
    w.run(resume(a, None));
    w.start(a);
    w.local(a, "last");
    w.call(a, stash("", 1));
    assert_eq!(
        (w.agent(a).capacity_warning(), w.agent(a).steps_max()),
        (None, STEPS_MAX)
    );
}
