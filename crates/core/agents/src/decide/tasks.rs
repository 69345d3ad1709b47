//! Starts, answers and cancels the tasks of callers, and records those that end without a turn.

use std::sync::Arc;

use prism_types::{AgentId, Id, Reason};

use super::{Draft, Result, reject};
use crate::limits::{TASK_NOTE_BYTES_MAX, TURN_RETENTION, TURNLESS_MESSAGES_KEPT};
use crate::query::of_agent;
use crate::task_query::turnless_id;
use crate::{
    AgentTask, ApprovalAnswer, CommandReply, MessageRecord, NewMessage, Record, RecordKey,
    RequestRecord, StepError, StepRecord, TaskCommand, TaskStage, TaskTag, Text,
};

impl Draft<'_> {
    pub fn task_command(&mut self, command: &TaskCommand) -> Result {
        match command {
            TaskCommand::Send {
                namespace,
                message,
                key,
                note,
            } => {
                let to = self.find_or_create(namespace, &message.to)?;
                let id = self.start_task(to, message, *key, note.as_ref())?;
                return Ok(CommandReply::Sent(id));
            }
            TaskCommand::Cancel(id, key) => match self.require_task(*id, *key)? {
                task if task.stage == TaskStage::Cancelled => {}
                task if task.stage.is_finished() => {
                    let message = format!("the task is {} and cannot be cancelled", task.stage);
                    return reject(Reason::WrongState, message);
                }
                task => _ = self.cancel_turn(*id, Some(task.message))?,
            },
            TaskCommand::Answer {
                agent,
                key,
                request,
                approval,
                answer,
            } => {
                let task = self.require_task(*agent, *key)?;
                self.answer_task(*agent, &task, *request, *approval, answer)?;
            }
        }
        Ok(CommandReply::Done)
    }

    fn require_task(&self, id: AgentId, key: u64) -> Result<AgentTask> {
        match self.table.task(self.agent(self.known(id)?), key) {
            Some(task) => Ok(task),
            None => reject(Reason::NotFound, "the task does not exist, or has expired"),
        }
    }

    fn start_task(
        &mut self,
        to: AgentId,
        message: &NewMessage,
        key: u64,
        note: Option<&Text>,
    ) -> Result<u64> {
        if let Some(first) = self.table.task(self.agent(to), key) {
            return Ok(first.message);
        }
        if let Some(size) = note
            .map(|it| it.len())
            .filter(|it| *it > TASK_NOTE_BYTES_MAX)
        {
            let message = format!("the note has {size} bytes; shorten it to {TASK_NOTE_BYTES_MAX}");
            return reject(Reason::TooLarge, message);
        }
        let tag = Box::new(TaskTag {
            key,
            note: note.cloned(),
            at: self.now,
        });
        let subject = message.subject.as_ref();
        self.post_tagged(to, None, subject, &message.body, None, Some(tag))
    }

    fn answer_task(
        &mut self,
        id: AgentId,
        task: &AgentTask,
        request: u64,
        approval: Option<Id>,
        answer: &ApprovalAnswer,
    ) -> Result<()> {
        // A repeated "yes" must not approve the turn's next question.
        let is_repeat =
            |it: &Arc<RequestRecord>| it.task.as_ref().is_some_and(|it| it.key == request);
        if self.table.tagged_requests(id).any(is_repeat) {
            return Ok(());
        }
        let pending = self.table.turn_approvals(self.agent(id));
        let mut pending = pending.iter().map(|step| (step.agent, step.effect_key));
        let found = pending.find(|it| approval.is_none_or(|wanted| wanted == it.1));
        let Some((asker, approval)) = found.filter(|_| task.stage == TaskStage::InputRequired)
        else {
            let message = format!(
                "the task is {} and has no such pending approval",
                task.stage
            );
            return reject(Reason::WrongState, message);
        };
        let answer = ApprovalAnswer {
            id: approval,
            ..answer.clone()
        };
        self.answer(asker, &answer)?;
        if let Some(Record::Request(record)) = self.get(&RecordKey::Request(asker, approval)) {
            let tag = TaskTag {
                key: request,
                note: None,
                at: self.now,
            };
            self.put(Record::Request(Arc::new(RequestRecord {
                // The task's agent keeps the tag, because a sub-agent may be removed before it.
                agent: id,
                task: Some(Box::new(tag)),
                due: self.now.after(TURN_RETENTION),
                ..Arc::unwrap_or_clone(record)
            })));
        }
        Ok(())
    }

    /// Ends the task of a step's message, unless a turn serves or has just served it. Without a
    /// record, a repeated request would send the message again.
    pub fn note_task_outside_turn(&mut self, step: &StepRecord) {
        let Some(message) = step.message().filter(|it| it.task.is_some()) else {
            return;
        };
        let id = step.agent;
        let last = self.agent(id).turns.as_ref().map_or(0, |turns| turns.last);
        let has_turn = matches!(
            self.get(&RecordKey::Turn(id, last)),
            Some(Record::Turn(turn)) if turn.message.id == message.id
        );
        if !has_turn {
            let problem = "the program read the message outside a turn, so the task has no result; serve tasks with an actor's methods";
            self.end_without_turn(message, StepError::new(Reason::WrongState, problem));
        }
    }

    /// Keeps a message's error for as long as its turn would have been kept, for its sender to read.
    pub fn end_without_turn(&mut self, message: &MessageRecord, error: StepError) {
        let (agent, id) = (message.agent, turnless_id(message.id));
        if self.get(&RecordKey::Request(agent, id)).is_some() {
            return;
        }
        let table = self.table;
        let requests = of_agent(&table.home(agent).requests, agent);
        let mut ended = Vec::from_iter(requests.filter(|it| it.turnless_error().is_some()));
        ended.sort_by_key(|it| (it.due, it.message));
        for old in ended.iter().rev().skip(TURNLESS_MESSAGES_KEPT - 1) {
            self.remove(RecordKey::Request(agent, old.id));
        }
        let mut task = message.task.clone();
        if let Some(tag) = &mut task {
            tag.at = self.now;
        }
        self.put(Record::Request(Arc::new(RequestRecord {
            agent,
            id,
            method: None,
            message: message.id,
            outcome: Some(Err(error)),
            due: self.now.after(TURN_RETENTION),
            task,
        })));
    }
}
