//! Receives that lose a wait.

use proptest::prelude::*;

use crate::world::*;

/// The receive `stop` is open, and the step `work` has finished.
fn racing() -> (World, AgentId) {
    let (mut w, a) = running();
    w.call(a, detached("stop", receive(None)));
    w.local(a, "work");
    (w, a)
}

fn winner(w: &mut World, a: AgentId, other: &str) -> String {
    w.step(a, first_of(&["stop", other])).name.to_string()
}

#[test]
fn a_loser_takes_no_later_message() {
    let (mut w, a) = racing();
    assert_eq!(winner(&mut w, a, "work"), "work");
    w.act(a, "next", receive(None));
    w.run(send("a", "1"));
    assert_eq!(json(&w.act(a, "next", receive(None)))["body"], 1);
}

#[test]
fn a_loser_returns_its_message_to_its_place() {
    let (mut w, a) = racing();
    w.run(send("a", "1"));
    w.run(send("a", "2"));
    w.call(a, detached("stop", receive(None)));
    assert_eq!(winner(&mut w, a, "work"), "work");
    assert_eq!(json(&w.act(a, "next", receive(None)))["body"], 1);
}

#[test]
fn a_returned_message_goes_to_a_waiting_receive() {
    let (mut w, a) = racing();
    w.act(a, "next", receive(None));
    w.run(send("a", "1"));
    winner(&mut w, a, "work");
    assert_eq!(json(&w.act(a, "next", receive(None)))["body"], 1);
}

#[test]
fn a_call_that_has_ended_is_not_returned() {
    for (delay, left) in [(Millis(0), 1), (GRACE, 0)] {
        let (mut w, a) = racing();
        w.run(outside_call(a, Id(1)));
        w.advance(delay);
        winner(&mut w, a, "work");
        assert_eq!(w.agent(a).counts.messages, left);
    }
}

#[test]
fn a_loser_can_be_awaited_again_after_a_stash() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.call(a, stash("", 1));
    w.sleep_on(a, "stop");
    w.run(send("a", "1"));
    w.start(a);
    assert_eq!(json(&w.step(a, first_of(&["stop"])))["body"], 1);
}

#[test]
fn a_loser_can_be_polled() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.run(send("a", "1"));
    assert_eq!(json(&w.step(a, detached("stop", receive(None))))["body"], 1);
}

#[test]
fn a_loser_can_be_polled_only_after_its_wait_was_replayed() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.restart(a);
    w.run(send("a", "1"));
    let mut tracker = ReplayTracker::new(&w.table, w.agent(a), true);
    let poll = || detached("stop", receive(None));
    for (mut call, left) in [
        (poll(), 1),
        (poll(), 1),
        (first_of(&["stop", "work"]), 1),
        (poll(), 0),
    ] {
        assert!(tracker.admit(&mut call));
        w.call(a, call);
        assert_eq!(w.agent(a).counts.messages, left);
    }
}

#[test]
fn a_new_leader_tells_a_poll_from_a_resent_start() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.restart(a);
    w.call(a, P::Replay(ReplayUpdate::Stage(ReplayStage::Done)));
    w.run(send("a", "1"));
    let mut tracker = ReplayTracker::new(&w.table, w.agent(a), true);
    for (token, left) in [("start", 1), ("start", 1), ("poll", 0)] {
        let mut call = begin_with("stop", receive(None), |begin| {
            begin.options.detached = true;
            begin.token = Some(token.into());
        });
        assert!(tracker.admit(&mut call));
        w.call(a, call);
        assert_eq!(w.agent(a).counts.messages, left);
    }
}

#[test]
fn a_loser_can_be_polled_after_a_stash_and_a_restart() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.call(a, stash("", 1));
    w.restart(a);
    w.run(send("a", "1"));
    assert_eq!(json(&w.step(a, detached("stop", receive(None))))["body"], 1);
}

#[test]
fn losers_do_not_count_against_the_limit_of_open_steps() {
    let (mut w, a) = racing();
    for turn in 0..=OPEN_STEPS_MAX {
        let name = turn.to_string();
        w.call(a, detached(&name, receive(None)));
        w.call(a, first_of(&[name.as_str(), "work"]));
    }
}

#[test]
fn a_message_between_two_waits_wins_the_second() {
    let (mut w, a) = racing();
    winner(&mut w, a, "work");
    w.run(send("a", "1"));
    w.local(a, "more");
    for _ in 0..2 {
        assert_eq!(winner(&mut w, a, "work"), "work");
        assert_eq!(winner(&mut w, a, "more"), "stop");
    }
}

#[test]
fn a_loser_does_not_time_out_if_its_message_came_in_time() {
    let (mut w, a) = running();
    w.call(
        a,
        detached(
            "stop",
            A::Receive {
                subject: None,
                timeout: Some(GRACE),
            },
        ),
    );
    w.local(a, "work");
    winner(&mut w, a, "work");
    w.run(send("a", "1"));
    w.advance(Millis::DAY);
    assert_eq!(json(&w.step(a, first_of(&["stop"])))["body"], 1);
}

#[test]
fn a_peek_changes_nothing() {
    let (mut w, a) = racing();
    w.run(send("a", "1"));
    let peek = P::Peek(vec!["stop".into(), "work".into(), "unknown".into()]);
    assert_eq!(&*w.step(a, peek).name, "work");
    assert_eq!(w.changes, []);
}

#[test]
fn a_stash_keeps_a_message_that_was_only_peeked_at() {
    let (mut w, a) = running();
    w.run(send("a", "1"));
    w.call(
        a,
        begin_with("next", receive(None), |b| b.options.peek = true),
    );
    w.call(a, stash("", 1));
    assert_eq!(json(&w.step(a, first_of(&["next"])))["body"], 1);
}

/// Races random sets of unread steps, replays the races, and counts the messages.
fn play(moves: &[(u8, u64)]) {
    let (mut w, a) = running();
    let (mut unread, mut decided, mut owed) = (Vec::<Text>::new(), Vec::new(), 0);
    for (number, &(choice, mask)) in moves.iter().enumerate() {
        let name = number.to_string();
        let chosen = unread
            .iter()
            .enumerate()
            .filter(|(at, _)| (mask >> at) & 1 == 1);
        let chosen = Vec::from_iter(chosen.map(|(_, name)| name.clone()));
        match choice {
            0 => unread.push(w.local(a, &name).name.clone()),
            1 => unread.push(w.step(a, detached(&name, receive(None))).name.clone()),
            2 => {
                w.run(send("a", "1"));
                owed += 1;
            }
            _ if chosen.is_empty() => {}
            _ => {
                if let CommandReply::Step(step) = w.call(a, P::Wait(chosen.clone())) {
                    owed -= u32::from(step.kind == StepKind::Receive);
                    unread.retain(|name| *name != step.name);
                    decided.push((chosen, step));
                }
            }
        }
        w.verify();
    }
    for (names, step) in decided {
        assert_eq!(w.step(a, P::Wait(names)), step);
        assert_eq!(w.changes, []);
    }
    w.call(a, cancel_with(|cancel| cancel.steps = unread));
    assert_eq!(w.agent(a).counts.messages, owed);
}

proptest! {
    #[test]
    fn replayed_waits_keep_their_winners_and_no_message_is_lost(
        moves in prop::collection::vec((0..5_u8, any::<u64>()), 1..40)
    ) {
        play(&moves);
    }
}
