//! Messages, calls, topics and shared keys.

use crate::world::*;

#[test]
fn early_messages_are_kept_in_order_without_duplicates() {
    let (mut w, a) = running();
    let b = w.launch("b");
    for body in ["1", "1", "2"] {
        w.act(b, body, A::Send(message("a", body)));
    }
    for body in [1, 2] {
        let got = json(&w.act(a, &body.to_string(), receive(None)));
        assert!(got["body"] == body && got["from"] == "b" && got["id"].is_string());
    }
    assert_eq!(w.agent(a).counts.messages, 0);
}

#[test]
fn a_publication_goes_to_the_earliest_matching_receiver() {
    let (mut w, a) = running();
    w.launch("b");
    w.act(a, "subscribe", A::Subscribe("news".into()));
    for (step, subject) in [("z", Some("other")), ("y", Some("news")), ("x", None)] {
        w.act(a, step, receive(subject));
    }
    assert_eq!(w.run(publish()), CommandReply::Published(1));
    assert!(w.table.open_steps(a).map(|step| &*step.name).eq(["x", "z"]));
}

#[test]
fn a_replay_repeats_the_error_for_a_missing_recipient() {
    let (mut w, a) = running();
    w.act(a, "x", call("b"));
    w.launch("b");
    assert_eq!(code(&w.act(a, "x", call("b"))), Reason::NotFound);
}

#[test]
fn only_the_callee_can_reply() {
    let (mut w, a) = running();
    let b = w.launch("b");
    let id = w.act(a, "x", call("b")).effect_key;
    assert_eq!(
        json(&w.act(b, "next", receive(Some("add"))))["call"],
        id.to_string()
    );
    assert_eq!(json(&w.act(a, "reply", reply(id)))["delivered"], false);
    w.act(b, "reply", reply(id));
    assert_eq!(json(&w.act(a, "x", call("b"))), 3);
}

#[test]
fn the_call_that_closes_a_cycle_fails_and_names_it() {
    let (mut w, a) = running();
    let (b, c) = (w.launch("b"), w.launch("c"));
    w.act(a, "x", call("b"));
    w.act(b, "x", call("c"));
    let error = w.act(c, "x", call("a")).error.clone().unwrap();
    assert!(error.message.contains("c -> a -> b -> c"), "{error:?}");
    assert_eq!(code(&w.act(a, "y", call("a"))), Reason::CircularCall);
    assert_eq!(
        code(&w.act(a, "z", A::Join(name("a")))),
        Reason::CircularCall
    );
    assert_eq!(w.agent(a).counts.messages, 0);
}

#[test]
fn calls_fail_at_their_deadline_or_when_the_callee_finishes() {
    for reason in [Reason::Timeout, Reason::WrongState] {
        let (mut w, a) = running();
        let b = w.launch("b");
        w.act(a, "x", call("b"));
        w.run(outside_call(b, Id(1)));
        match reason {
            Reason::Timeout => w.advance(GRACE),
            _ => _ = w.call(b, complete()),
        }
        assert_eq!(code(&w.act(a, "x", call("b"))), reason);
        let outside = w.table.request(b, Id(1)).unwrap().outcome.clone();
        assert_eq!(outside.unwrap().unwrap_err().code, reason);
        assert_eq!(w.agent(b).counts.messages, 0);
    }
}

#[test]
fn key_versions_never_repeat() {
    let (mut w, a) = running();
    w.act(a, "create", A::Set(write(Some("1"), Some(0))));
    w.act(a, "delete", A::Set(write(None, Some(1))));
    w.act(a, "again", A::Set(write(Some("5"), Some(0))));
    let stale = w.act(a, "stale", A::Set(write(Some("6"), Some(1))));
    assert_eq!(
        json(&stale).to_string(),
        r#"{"ok":false,"version":2,"value":5}"#
    );
}

#[test]
fn a_watch_sees_writes_and_deletions() {
    let (mut w, a) = running();
    for (step, after, value, version) in [("x", 0, Some("5"), 1), ("y", 1, None, 0)] {
        assert_eq!(w.act(a, step, watch(after)).state, StepState::Waiting);
        w.run(C::SetKey(namespace(), write(value, None)));
        assert_eq!(json(&w.act(a, step, watch(after)))["version"], version);
    }
}

#[test]
fn a_call_to_a_joining_parent_fails_once_neither_can_wake() {
    for awaited in [vec!["join"], vec!["join", "sleep"]] {
        let (mut w, a) = running();
        let b = w.child(a, "b");
        w.act(a, "join", A::Join(name("a/b")));
        w.act(a, "sleep", A::SleepFor(GRACE));
        w.act(b, "x", call("a"));
        w.sleep_on(b, "x");
        let deadlocked = awaited.len() == 1;
        w.call(
            a,
            P::Suspend {
                awaited: awaited.into_iter().map(Text::from).collect(),
                directory: None,
            },
        );
        assert_eq!(w.state(b) == AgentState::Pending, deadlocked);
        let error = w.table.step(b, "x").unwrap().error.clone();
        assert_eq!(
            error.is_some_and(|error| error.message.contains("a -> a/b -> a")),
            deadlocked
        );
    }
}

#[test]
fn a_call_that_was_checked_against_other_methods_must_be_resent() {
    let (mut w, a) = running();
    let b = w.launch("b");
    w.call(
        b,
        P::Start {
            methods: Some(Payload::of("{}")),
        },
    );
    for command in [w.program(a, begin("x", call("b"))), outside_call(b, Id(1))] {
        assert!(w.rejects(command).retryable);
    }
}
