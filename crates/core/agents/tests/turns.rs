//! Turns: their commit, their upgrades and their archives.

use std::sync::Arc;

use crate::world::*;

impl World {
    fn next_turn(&self, id: AgentId) -> u64 {
        self.table.stash(id, "calls").map_or(0, |it| it.number) + 1
    }

    /// Takes the next message, or waits for it. Returns the name of the step.
    pub fn begin_turn(&mut self, id: AgentId) -> String {
        let name = format!("calls/receive@{}", self.next_turn(id));
        self.call(
            id,
            begin_with(&name, receive(None), |it| it.options.turn = true),
        );
        name
    }

    fn turn_end(&self, id: AgentId, outcome: Result<Payload, StepError>) -> P {
        let mut stash = new_stash("calls", self.next_turn(id));
        stash.turn = Some(outcome);
        P::Stash(stash)
    }

    pub fn end_turn(&mut self, id: AgentId, outcome: Result<Payload, StepError>) {
        self.call(id, self.turn_end(id, outcome));
    }

    fn outcomes(&self, id: AgentId) -> Vec<(u64, bool)> {
        Vec::from_iter(
            self.table
                .turns(id)
                .map(|it| (it.number, it.outcome.is_ok())),
        )
    }
}

pub fn done() -> Result<Payload, StepError> {
    Ok(Payload::of("3"))
}

fn in_turn() -> (World, AgentId) {
    let (mut w, a) = running();
    w.run(outside_call(a, Id(7)));
    w.begin_turn(a);
    (w, a)
}

fn skip_turn(id: AgentId) -> C {
    let resume = Resume {
        skip_turn: true,
        ..Resume::default()
    };
    C::Resume(id, Box::new(resume))
}

fn has_new_program(w: &World, id: AgentId) -> bool {
    w.agent(id).program == Digest::of(b"v2")
}

#[test]
fn one_commit_answers_the_call_and_replaces_the_steps() {
    let (mut w, a) = in_turn();
    w.local(a, "calls/model");
    let end = w.turn_end(a, done());
    w.call(a, end.clone());
    let reply = w.table.request(a, Id(7)).unwrap().outcome.clone();
    assert_eq!(reply, Some(done().map(StepResult::Value)));
    assert_eq!(w.agent(a).counts.steps, 0);
    assert_eq!(
        &*w.table.turns(a).next().unwrap().steps[0].name,
        "calls/model"
    );
    assert_eq!(w.call(a, end), CommandReply::Stashed(1));
    assert_eq!(w.outcomes(a), [(1, true)]);
}

#[test]
fn a_turn_cannot_end_before_it_has_begun() {
    let (mut w, a) = running();
    w.begin_turn(a);
    assert_eq!(w.refuses(a, w.turn_end(a, done())), Reason::WrongState);
}

#[test]
fn an_upgrade_waits_for_the_turn_even_across_a_crash() {
    let (mut w, a) = in_turn();
    w.act(a, "calls/pay", A::Local);
    w.run(upgrade(a));
    w.end(a, crash());
    w.run(resume(a, Some(Resolution::Result(Payload::null()))));
    w.start(a);
    assert!(!has_new_program(&w, a));
    assert_eq!(w.table.program_users(&Digest::of(b"v2")), 1);
    w.end_turn(a, done());
    assert!(has_new_program(&w, a) && w.must_stop(a));
}

#[test]
fn an_upgrade_does_not_wait_for_a_program_that_cannot_finish_the_turn() {
    let (mut w, a) = in_turn();
    w.run(upgrade(a));
    w.call(a, fail());
    assert!(has_new_program(&w, a));
}

#[test]
fn skipping_a_turn_fails_its_call_and_keeps_the_earlier_state() {
    let (mut w, a) = running();
    w.run(send("a", "1"));
    w.begin_turn(a);
    w.end_turn(a, done());
    w.run(outside_call(a, Id(7)));
    w.begin_turn(a);
    w.act(a, "calls/ask", approval());
    w.act(a, "calls/pay", A::Local);
    w.end(a, crash());
    w.archive(a);
    w.run(skip_turn(a));
    w.start(a);
    assert_eq!(w.outcomes(a), [(1, true), (2, false)]);
    assert_eq!((w.agent(a).counts.steps, w.next_turn(a)), (0, 3));
    assert!(matches!(
        w.table.request(a, Id(7)).unwrap().outcome,
        Some(Err(_))
    ));
}

#[test]
fn skipping_a_turn_that_hangs_parks_nothing_and_lets_the_upgrade_apply() {
    let (mut w, a) = in_turn();
    w.act(a, "calls/hang", A::Local);
    w.run(upgrade(a));
    w.run(skip_turn(a));
    w.advance(GRACE);
    w.end(a, RunEnd::Lost);
    w.start(a);
    assert!(has_new_program(&w, a));
    assert_eq!(
        (w.state(a), w.outcomes(a)),
        (AgentState::Running, vec![(1, false)])
    );
}

#[test]
fn archived_turns_leave_memory_and_expire() {
    let (mut w, a) = in_turn();
    w.end_turn(a, done());
    let due = Vec::from_iter(w.table.turn_archive_candidates());
    assert_eq!(due, [(w.now.after(ARCHIVE_AFTER), a)]);
    let archive = TurnArchive {
        points: None,
        agent: a,
        first: 1,
        last: 1,
        last_message: 1,
        last_sequence: 3,
        since: w.now,
        until: w.now,
        tasks: Box::default(),
        blob: BlobRef::of(b"turns"),
    };
    w.run(C::ArchiveTurns(Arc::new(archive)));
    assert_eq!(
        (w.outcomes(a), w.table.turn_archives(a).count()),
        (vec![], 1)
    );
    w.advance(TURN_RETENTION);
    assert_eq!(w.table.turn_archives(a).count(), 0);
}

#[test]
fn removing_an_agent_removes_its_turns() {
    let (mut w, a) = in_turn();
    w.end_turn(a, done());
    w.run(C::Delete(a));
    w.end(a, crash());
    w.advance(Millis(0));
    assert!(w.store.is_empty());
}

#[test]
fn a_failed_agent_keeps_messages_and_refuses_calls() {
    let (mut w, a) = running();
    w.call(a, fail());
    w.run(send("a", "1"));
    assert_eq!(w.rejects(outside_call(a, Id(7))).reason, Reason::WrongState);
    assert_eq!(w.agent(a).counts.messages, 1);
    w.run(C::Cancel(a));
    assert_eq!(w.rejects(send("a", "1")).reason, Reason::WrongState);
}

#[test]
fn skipping_a_turn_gives_back_a_message_that_it_had_not_read() {
    let (mut w, a) = in_turn();
    w.act(a, "calls/inner", receive(None));
    w.end(a, crash());
    w.run(send("a", "1"));
    let Some(StepResult::Message(message)) = &w.table.step(a, "calls/inner").unwrap().result else {
        panic!("the step has no message");
    };
    let message = message.id;
    assert!(w.table.awaits_turn(a, message));
    w.run(skip_turn(a));
    w.start(a);
    w.begin_turn(a);
    assert_eq!(w.table.turn_message(a).unwrap().id, message);
}

#[test]
fn turns_keep_counting_in_another_fiber() {
    let (mut w, a) = in_turn();
    w.end_turn(a, done());
    w.run(send("a", "1"));
    w.call(
        a,
        begin_with("other/receive", receive(None), |it| it.options.turn = true),
    );
    let mut stash = new_stash("other", 1);
    stash.turn = Some(done());
    w.call(a, P::Stash(stash));
    assert_eq!(w.outcomes(a), [(1, true), (2, true)]);
}

#[test]
fn a_step_keeps_the_number_of_the_turn_in_which_it_began() {
    let (mut w, a) = in_turn();
    assert_eq!(w.local(a, "calls/first").turn, 1);
    assert_eq!(w.local(a, "beside").turn, 0);
    w.step(a, detached("calls/later", approval()));
    w.end_turn(a, done());
    assert_eq!(w.local(a, "calls/between").turn, 0);
    w.run(send("a", "2"));
    let receive = w.begin_turn(a);
    assert_eq!(w.table.step(a, &receive).map(|it| it.turn), Some(2));
    assert_eq!(w.table.step(a, "calls/later").map(|it| it.turn), Some(1));
}
