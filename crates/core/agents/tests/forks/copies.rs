//! The content of a fork that an operator creates.

use super::*;

fn instruction(body: &str) -> ForkMessage {
    ForkMessage {
        subject: None,
        body: Payload::of(body),
    }
}

#[test]
fn a_fork_has_the_state_and_files_of_its_turn_and_changes_no_other_record() {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 1, "b");
    assert_eq!(w.saved(b), ("1", version("1")));
    let mut changed = w.changes.iter().filter_map(AgentChange::key);
    assert!(changed.all(|key| key.agent() == Some(b)));
    let origin = w.agent(b).fork.as_ref().unwrap();
    assert_eq!((origin.agent, origin.turn), (a, 1));
}

#[test]
fn a_fork_has_no_process_until_its_first_message() {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 1, "b");
    assert_eq!(w.want(b), ProcessWant::None);
    assert!(!w.twin.table.is_resident(b));
    w.wake_fork(b);
    w.save_turn(b, "7");
    assert_eq!(w.table.turns(b).next().unwrap().number, 2);
    assert_eq!(w.saved(a), ("2", version("2")));
}

#[test]
fn a_fork_replays_the_constructor_and_has_new_effect_keys() {
    let (mut w, a) = running();
    w.local(a, "setup");
    w.take_turn(a, "1");
    w.open_turn(a);
    let paid = w.local(a, "calls/pay");
    let b = w.fork(a, 1, "b");
    w.wake_fork(b);
    assert_eq!(w.act(b, "setup", A::Local).state, StepState::Completed);
    let again = w.act(b, "calls/pay", A::Local);
    assert_eq!(again.state, StepState::Running);
    assert_ne!(again.effect_key, paid.effect_key);
}

#[test]
fn a_fork_asks_a_later_approval_again() {
    let (mut w, a) = after_two_turns();
    w.open_turn(a);
    let asked = w.act(a, "calls/ask", approval());
    w.run(answer(a, asked.effect_key, ApprovalOutcome::Approved));
    let b = w.fork(a, 2, "b");
    w.wake_fork(b);
    assert_eq!(w.act(b, "calls/ask", approval()).state, StepState::Waiting);
}

#[test]
fn the_program_and_messages_commit_with_the_fork() {
    let (mut w, a) = after_two_turns();
    let mut new = w.new_fork(a, 1, "b");
    new.messages = vec![instruction("8"), instruction("9")];
    new.program = Some(PendingUpgrade {
        program: Digest::of(b"v2"),
        grace: GRACE,
        methods: None,
    });
    let b = w.create_fork(new.clone());
    assert_eq!(w.run(C::Fork(new)), CommandReply::Attached(b));
    let bodies = w.table.messages(b).filter_map(|it| it.body.inline());
    assert_eq!(Vec::from_iter(bodies), ["8", "9"]);
    let (fork, last) = (w.agent(b), w.table.messages(b).last().unwrap());
    assert_eq!(fork.fork.as_ref().unwrap().last_message, last.id);
    assert_eq!(fork.program, Digest::of(b"v2"));
    assert!(fork.epochs.current > w.agent(a).epochs.current);
    assert_eq!(w.state(b), AgentState::Pending);
}

#[test]
fn too_many_messages_leave_no_fork() {
    let (mut w, a) = after_two_turns();
    let mut new = w.new_fork(a, 1, "b");
    new.messages = vec![instruction("1"); MAILBOX_MAX as usize + 1];
    assert_eq!(w.rejects(C::Fork(new)).reason, Reason::MailboxFull);
    assert_eq!(w.table.agent_count(), 1);
}

#[test]
fn a_fork_gets_timers_and_topics_only_on_request_and_never_unread_mail() {
    let (mut w, a) = running();
    w.act(a, "timer", timer());
    w.act(a, "subscribe", A::Subscribe("news".into()));
    w.open_turn(a);
    w.run(send("a", "5"));
    w.save_turn(a, "1");
    let quiet = w.fork(a, 1, "b");
    let mut new = w.new_fork(a, 1, "c");
    new.keeps_triggers = true;
    let triggered = w.create_fork(new);
    w.run(publish());
    w.advance(GRACE);
    let counts = [quiet, triggered].map(|id| w.agent(id).counts.messages);
    assert_eq!(counts, [0, 2]);
    let warning = &w.agent(quiet).warnings()[0];
    assert!(warning.contains("poll") && warning.contains("news"));
}

#[test]
fn a_fork_survives_its_original() {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 1, "b");
    w.remove(a);
    assert_eq!(w.table.program_users(&Digest::of(b"v1")), 1);
    w.wake_fork(b);
    w.save_turn(b, "7");
    let c = w.fork(b, 2, "c");
    assert_eq!(w.agent(c).family(), a);
    assert_eq!(Vec::from_iter(w.table.family_forks(a)), [b, c]);
}

#[test]
fn a_fork_needs_a_free_top_level_name() {
    let (mut w, a) = after_two_turns();
    w.launch("taken");
    let reasons = ["taken", "a/b"].map(|text| {
        let mut new = w.new_fork(a, 1, text);
        new.request = Digest::of(b"fork");
        w.rejects(C::Fork(new)).reason
    });
    assert_eq!(reasons, [Reason::Conflict, Reason::Invalid]);
}

#[test]
fn a_diverging_constructor_parks_a_fork_and_names_the_likely_cause() {
    let (mut w, a) = after_two_turns();
    let b = w.fork(a, 1, "b");
    w.run(send("b", "0"));
    w.start_diverging(b);
    assert_eq!(w.state(b), AgentState::Parked);
    let cause = w.agent(b).cause().unwrap();
    assert!(cause.message.contains("own name and key"));
}

#[test]
fn a_fork_that_is_newer_than_a_restore_needs_no_release() {
    let (mut w, a) = after_two_turns();
    w.run(C::MarkRestored(a));
    let b = w.fork(a, 1, "b");
    w.wake_fork(b);
    assert_eq!(w.local(b, "calls/pay").state, StepState::Completed);
}
