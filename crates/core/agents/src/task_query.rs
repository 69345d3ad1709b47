//! Finds an agent's tasks among its messages, steps, turns and archives.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::{AgentId, Id, Name, Reason, TimeMs};

use crate::outside_work::with_remaining_work;
use crate::query::of_agent;
use crate::{
    AgentPhase, AgentRecord, AgentTable, AgentTask, HeldMessage, MessageRecord, OutsideWork,
    RequestRecord, StepError, StepRecord, StepWait, TaskContent, TaskStage, TaskTag,
};

/// The error of a cancelled turn that has left this outside work behind.
pub(crate) fn cancelled_error(work: &[Arc<OutsideWork>]) -> StepError {
    let message = with_remaining_work("the turn was cancelled", work);
    StepError::new(Reason::Cancelled, &message)
}

/// The ID of the request that keeps the error of a message without a turn. Other requests have a
/// time or a digest in their high bits.
pub(crate) fn turnless_id(message: u64) -> Id {
    Id(message.into())
}

impl AgentRecord {
    /// Describes the message of one of this agent's steps, if it is unread or starts the turn.
    pub(crate) fn held_by(&self, step: &StepRecord) -> Option<HeldMessage> {
        let message = step.message()?;
        let receive = self.turns.as_ref().and_then(|it| it.receive.as_ref());
        let starts_turn = receive == Some(&step.name);
        (starts_turn || step.undelivered || step.receiver.is_some()).then(|| HeldMessage {
            id: message.id,
            starts_turn,
            task: message.task.clone(),
        })
    }

    /// Whether the open turn was cancelled. It then ends after its cleanup, before the next run starts.
    pub fn has_cancelled_turn(&self) -> bool {
        self.open_turn().is_some_and(|it| it.cancelled.is_some())
    }
}

impl RequestRecord {
    /// The error of a message that ended without a turn.
    pub(crate) fn turnless_error(&self) -> Option<&StepError> {
        let outcome = self.outcome.as_ref().filter(|_| self.method.is_none())?;
        outcome.as_ref().err()
    }

    /// The tag and error of a task that ended without a turn.
    pub(crate) fn ended_task(&self) -> Option<(&TaskTag, &StepError)> {
        Some((self.task.as_deref()?, self.turnless_error()?))
    }
}

impl AgentTable {
    /// Why a message will have no turn, if it was cancelled while queued or is a task without one.
    pub fn turnless_error(&self, agent: AgentId, message: u64) -> Option<&StepError> {
        self.request(agent, turnless_id(message))?.turnless_error()
    }

    /// One of an agent's tasks.
    pub fn task(&self, agent: &AgentRecord, key: u64) -> Option<AgentTask> {
        self.task_sightings(agent).find(|task| task.key == key)
    }

    /// All of an agent's retained tasks, in no meaningful order.
    pub fn tasks(&self, agent: &AgentRecord) -> impl Iterator<Item = AgentTask> + use<> {
        let mut tasks = BTreeMap::new();
        for task in self.task_sightings(agent) {
            tasks.entry(task.key).or_insert(task);
        }
        tasks.into_values()
    }

    /// The agents whose names start with `prefix` and sort after `after`, by name.
    pub fn named_with_prefix<'a>(
        &'a self,
        namespace: &Name,
        prefix: &str,
        after: &str,
    ) -> impl Iterator<Item = &'a Arc<AgentRecord>> + use<'a> {
        self.named_after(namespace, after.max(prefix), prefix.into())
    }

    /// The approvals that the open turn waits for, directly or through sub-agents, oldest first.
    pub fn turn_approvals(&self, agent: &AgentRecord) -> Vec<Arc<StepRecord>> {
        let mut pending = Vec::new();
        // Each agent, with the time from which its steps work for the turn.
        let mut workers = BTreeMap::from_iter(agent.open_turn().map(|it| (agent.id, it.started)));
        while let Some((id, since)) = workers.pop_first() {
            for step in self.open_steps(id).filter(|step| step.started >= since) {
                match step.wait.as_deref() {
                    Some(StepWait::Approval { .. }) => pending.push(step.clone()),
                    Some(wait) => workers.extend(self.awaited_child(id, wait)),
                    None => {}
                }
            }
        }
        pending.sort_by_key(|step| step.started);
        pending
    }

    /// The key of the task whose turn waits for an approval, and so holds up the queued tasks.
    pub fn asking_task(&self, agent: &AgentRecord) -> Option<u64> {
        self.turn_approvals(agent).first()?;
        let (held, _) = self.held_messages(agent).find(|(it, _)| it.starts_turn)?;
        Some(held.task?.key)
    }

    /// The sub-agent that works for a wait of `parent`, and since when. An agent that waits for an
    /// approval or another agent is never cold.
    fn awaited_child(&self, parent: AgentId, wait: &StepWait) -> Option<(AgentId, TimeMs)> {
        let child = |id| {
            self.resident_agent(id)
                .filter(|it| it.parent == Some(parent))
        };
        match *wait {
            StepWait::Join(id) => child(id).map(|_| (id, TimeMs(0))),
            StepWait::Call { to, message, .. } => {
                let callee = child(to)?;
                let mut held = self.held_messages(callee);
                let is_serving = held.any(|(it, _)| it.starts_turn && it.id == message);
                Some((to, callee.open_turn().filter(|_| is_serving)?.started))
            }
            _ => None,
        }
    }

    /// The messages that `receive` steps hold, each with its record unless the step is archived.
    pub(crate) fn held_messages<'a>(
        &'a self,
        agent: &'a AgentRecord,
    ) -> impl Iterator<Item = (HeldMessage, Option<&'a Arc<MessageRecord>>)> {
        let steps = self.steps(agent.id);
        let in_memory = steps.filter_map(move |step| Some((agent.held_by(step)?, step.message())));
        in_memory.chain(agent.archived_mail.iter().map(|it| (it.clone(), None)))
    }

    /// The requests that have a [`TaskTag`]: answers, and tasks that ended without a turn.
    pub(crate) fn tagged_requests(
        &self,
        agent: AgentId,
    ) -> impl Iterator<Item = &Arc<RequestRecord>> {
        of_agent(&self.home(agent).requests, agent).filter(|it| it.task.is_some())
    }

    /// A task occurs twice if its message returned to the mailbox, or its step outlived the turn.
    /// The first occurrence is the right one.
    fn task_sightings<'a>(&'a self, agent: &'a AgentRecord) -> impl Iterator<Item = AgentTask> {
        let finished = self.turns(agent.id).filter_map(|turn| {
            let tag = turn.message.task.as_ref()?;
            Some(AgentTask {
                stage: TaskStage::after(turn.outcome.as_ref().err()),
                updated: turn.finished,
                ..queued(tag, turn.message.id, TaskContent::Turn(turn.clone()))
            })
        });
        let archives = self.turn_archives(agent.id);
        let archived = archives.flat_map(|it| it.tasks.iter()).map(|it| AgentTask {
            key: it.key,
            message: it.message,
            stage: it.stage,
            updated: it.finished,
            note: None,
            content: TaskContent::Archived,
        });
        let unread = self.messages(agent.id).filter_map(|message| {
            let content = TaskContent::Pending(Some(message.clone()));
            Some(queued(message.task.as_deref()?, message.id, content))
        });
        let held = self.held_messages(agent).filter_map(move |(held, record)| {
            let content = TaskContent::Pending(record.cloned());
            let task = queued(held.task.as_deref()?, held.id, content);
            Some(match held.starts_turn {
                true => self.in_turn(agent, task),
                false => task,
            })
        });
        let ended = self.tagged_requests(agent.id).filter_map(|request| {
            let (tag, error) = request.ended_task()?;
            Some(AgentTask {
                stage: TaskStage::after(Some(error)),
                ..queued(tag, request.message, TaskContent::Ended(error.clone()))
            })
        });
        let pending = unread.chain(held).map(move |task| with_agent(agent, task));
        finished.chain(archived).chain(pending).chain(ended)
    }

    fn in_turn(&self, agent: &AgentRecord, task: AgentTask) -> AgentTask {
        let Some(open) = agent.open_turn() else {
            return task;
        };
        if let (Some(updated), None, None) = (open.cancelled, open.cleanup, &agent.run) {
            let work = self
                .outside_work(agent.id)
                .filter(|it| agent.is_turn_work(it));
            return AgentTask {
                stage: TaskStage::Cancelled,
                updated,
                content: TaskContent::Ended(cancelled_error(&Vec::from_iter(work.cloned()))),
                ..task
            };
        }
        let asked = self.turn_approvals(agent).last().map(|step| step.started);
        let answers = self.tagged_requests(agent.id);
        let answers = answers.filter(|it| it.ended_task().is_none());
        let answered = answers.filter_map(|it| Some(it.task.as_ref()?.at));
        AgentTask {
            stage: asked.map_or(TaskStage::Working, |_| TaskStage::InputRequired),
            updated: answered.chain(asked).fold(open.started, Ord::max),
            ..task
        }
    }
}

fn queued(tag: &TaskTag, message: u64, content: TaskContent) -> AgentTask {
    AgentTask {
        key: tag.key,
        message,
        stage: TaskStage::Queued,
        updated: tag.at,
        note: tag.note.clone(),
        content,
    }
}

/// Ends an unfinished task whose agent will never run again.
fn with_agent(agent: &AgentRecord, task: AgentTask) -> AgentTask {
    if task.stage.is_finished() || !agent.is_finished() || agent.can_continue() {
        return task;
    }
    let error = match agent.phase {
        AgentPhase::Completed => StepError::new(
            Reason::WrongState,
            "the agent completed before it finished the task",
        ),
        _ => StepError::new(Reason::Cancelled, "the agent was cancelled"),
    };
    AgentTask {
        stage: TaskStage::after(Some(&error)),
        updated: agent.updated.max(task.updated),
        content: TaskContent::Ended(error),
        ..task
    }
}
