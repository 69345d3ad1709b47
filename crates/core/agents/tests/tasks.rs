//! Tasks: one for each key, wherever its message or turn is.

use std::sync::Arc;

use prism_types::named;

use crate::turns::done;
use crate::world::*;

pub fn send_task(key: u64) -> C {
    C::Task(Box::new(TaskCommand::Send {
        namespace: namespace(),
        message: message("a", "1"),
        key,
        note: Some("note".into()),
    }))
}

pub fn cancel_task(id: AgentId, key: u64) -> C {
    C::Task(Box::new(TaskCommand::Cancel(id, key)))
}

fn approve(agent: AgentId, key: u64, request: u64) -> C {
    C::Task(Box::new(TaskCommand::Answer {
        agent,
        key,
        request,
        approval: None,
        answer: ApprovalAnswer {
            id: Id(0),
            outcome: ApprovalOutcome::Approved,
            by: None,
            comment: None,
        },
    }))
}

/// A world whose agent is in the turn of task 1.
pub fn working() -> (World, AgentId) {
    let (mut w, a) = running();
    w.run(send_task(1));
    w.begin_turn(a);
    (w, a)
}

impl World {
    pub fn task_stage(&self, id: AgentId, key: u64) -> Option<TaskStage> {
        Some(self.table.task(self.agent(id), key)?.stage)
    }

    /// Checks the stage of a task, and that sending it again changes nothing.
    #[track_caller]
    pub fn assert_task(&mut self, id: AgentId, key: u64, stage: TaskStage) {
        assert_eq!(self.task_stage(id, key), Some(stage));
        self.run(send_task(key));
        assert_eq!(self.changes, []);
    }

    fn archive_task_turns(&mut self, agent: AgentId, last: u64) {
        self.run(C::ArchiveTurns(Arc::new(TurnArchive {
            agent,
            first: 1,
            last,
            last_message: self.agent(agent).sequence,
            last_sequence: self.agent(agent).sequence,
            since: self.now,
            until: self.now,
            tasks: Box::default(),
            points: None,
            blob: BlobRef::of(&last.to_be_bytes()),
        })));
    }
}

#[test]
fn a_key_gives_the_same_task_at_every_stage() {
    let (mut w, a) = running();
    w.run(send_task(1));
    w.assert_task(a, 1, TaskStage::Queued);
    w.begin_turn(a);
    w.assert_task(a, 1, TaskStage::Working);
    w.act(a, "calls/ask", approval());
    w.sleep_on(a, "calls/ask");
    w.archive(a);
    w.assert_task(a, 1, TaskStage::InputRequired);
    w.run(approve(a, 1, 100));
    w.assert_task(a, 1, TaskStage::Working);
    w.start(a);
    assert!(w.agent(a).archived_mail.is_empty());
    w.end_turn(a, done());
    w.assert_task(a, 1, TaskStage::Completed);
    w.archive_task_turns(a, 1);
    w.assert_task(a, 1, TaskStage::Completed);
    w.advance(TURN_RETENTION);
    assert_eq!(w.task_stage(a, 1), None);
}

#[test]
fn an_unread_task_is_found_in_an_archived_journal() {
    let (mut w, a) = running();
    let receive = w.begin_turn(a);
    w.sleep_on(a, &receive);
    w.run(C::Pause(a));
    w.run(send_task(1));
    w.archive(a);
    assert!(w.table.step(a, &receive).is_none());
    w.assert_task(a, 1, TaskStage::Queued);
}

#[test]
fn an_extended_archive_keeps_the_tasks_of_the_one_that_it_replaces() {
    let (mut w, a) = working();
    w.end_turn(a, done());
    w.archive_task_turns(a, 1);
    w.run(send_task(2));
    w.begin_turn(a);
    w.end_turn(a, failure());
    w.archive_task_turns(a, 2);
    let stages = Vec::from_iter(w.table.tasks(w.agent(a)).map(|it| it.stage));
    assert_eq!(stages, [TaskStage::Completed, TaskStage::Failed]);
}

#[test]
fn a_repeated_answer_does_not_approve_the_next_question() {
    let (mut w, a) = working();
    assert_eq!(w.rejects(approve(a, 1, 100)).reason, Reason::WrongState);
    w.act(a, "calls/first", approval());
    w.run(approve(a, 1, 100));
    w.act(a, "calls/second", approval());
    w.run(approve(a, 1, 100));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::InputRequired));
    w.run(approve(a, 1, 101));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
}

#[test]
fn a_task_shows_and_answers_the_approvals_of_a_sub_agent_that_it_waits_for() {
    let (mut w, a) = working();
    let helper = w.child(a, "helper");
    w.act(helper, "first", approval());
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
    w.act(a, "calls/join", A::Join(name("a/helper")));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::InputRequired));
    w.run(approve(a, 1, 100));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::Working));
    w.act(helper, "second", approval());
    w.run(approve(a, 1, 100));
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::InputRequired));
}

#[test]
fn a_task_does_not_show_the_approval_of_a_sub_agents_other_turn() {
    let (mut w, a) = working();
    let helper = w.child(a, "helper");
    w.act(a, "background", call("a/helper"));
    w.begin_turn(helper);
    w.act(helper, "calls/ask", approval());
    w.end_turn(a, done());
    w.advance(prism_types::Millis(1));
    w.run(send_task(2));
    w.begin_turn(a);
    w.act(a, "calls/ask", call("a/helper"));
    assert_eq!(w.task_stage(a, 2), Some(TaskStage::Working));
}

#[test]
fn a_task_shows_the_approval_of_a_sub_agent_that_serves_its_call() {
    let (mut w, a) = working();
    let helper = w.child(a, "helper");
    w.act(a, "calls/ask", call("a/helper"));
    w.begin_turn(helper);
    w.act(helper, "calls/ask", approval());
    assert_eq!(w.task_stage(a, 1), Some(TaskStage::InputRequired));
}

#[test]
fn a_queued_task_cannot_answer_the_approval_of_the_current_one() {
    let (mut w, a) = working();
    w.act(a, "calls/ask", approval());
    w.run(send_task(2));
    assert_eq!(w.rejects(approve(a, 2, 100)).reason, Reason::WrongState);
}

#[test]
fn a_task_that_is_read_outside_a_turn_fails_and_is_not_sent_again() {
    let (mut w, a) = running();
    w.run(send_task(1));
    assert_eq!(json(&w.act(a, "read", receive(None)))["task"], true);
    w.call(a, stash("", 1));
    w.assert_task(a, 1, TaskStage::Failed);
}

#[test]
fn a_finished_agent_ends_its_unfinished_tasks() {
    let (mut w, a) = working();
    w.run(send_task(2));
    w.run(C::Cancel(a));
    w.end(a, crash());
    w.assert_task(a, 1, TaskStage::Cancelled);
    w.assert_task(a, 2, TaskStage::Cancelled);
    assert_eq!(w.rejects(send_task(3)).reason, Reason::WrongState);
}

#[test]
fn an_agent_keeps_a_bounded_number_of_tasks_without_a_turn() {
    let (mut w, a) = running();
    w.skips_twin = true;
    for key in 0..=TURNLESS_MESSAGES_KEPT as u64 {
        w.run(send_task(key));
        w.run(cancel_task(a, key));
    }
    assert_eq!(w.table.tasks(w.agent(a)).count(), TURNLESS_MESSAGES_KEPT);
    assert_eq!(w.task_stage(a, 0), None);
}

/// Fails when a stored field is renamed.
#[test]
fn the_entries_of_tasks_decode_from_their_stored_bytes() {
    let held: HeldMessage =
        named::decode(b"\x83\xa1m\x02\xa1u\xc3\xa1k\x83\xa1k\x07\xa1n\xa1x\xa1t\x05").unwrap();
    let tag = TaskTag {
        key: 7,
        note: Some("x".into()),
        at: TimeMs(5),
    };
    assert_eq!((held.id, held.starts_turn), (2, true));
    assert_eq!(held.task.as_deref(), Some(&tag));
    let archived: ArchivedTask =
        named::decode(b"\x84\xa1k\x07\xa1m\x02\xa1s\xa6FAILED\xa1t\x05").unwrap();
    assert_eq!((archived.key, archived.stage), (7, TaskStage::Failed));
}
