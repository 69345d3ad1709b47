//! Loads the values of a caller's task, wherever its message or turn is.

use std::sync::Arc;

use prism_agents::{
    AgentRecord, AgentTable, AgentTask, Payload, StepRecord, TaskContent, TaskStage,
};
use prism_api::agent::{AgentTaskApproval, AgentTaskState, AgentTaskView, Json};
use prism_types::{Reason, Rejection};

use crate::turns::{VALUE_BYTES_MAX, is_lost, or_lost};
use crate::{AgentService, Result, TurnSelector, views};

/// A task and its agent, as of one commit.
#[derive(Clone, Debug)]
pub struct TaskSnapshot {
    /// The agent.
    pub agent: Arc<AgentRecord>,
    /// The task.
    pub task: AgentTask,
    /// The approvals that it waits for, oldest first.
    pub approvals: Vec<Arc<StepRecord>>,
    /// The key of the task that needs input before this queued one can start.
    pub behind: Option<u64>,
}

impl TaskSnapshot {
    /// Completes a task that `table` has just returned for this agent.
    pub fn new(table: &AgentTable, agent: &Arc<AgentRecord>, task: AgentTask) -> Self {
        Self {
            approvals: match task.stage {
                TaskStage::InputRequired => table.turn_approvals(agent),
                _ => Vec::new(),
            },
            behind: match task.stage {
                TaskStage::Queued => table.asking_task(agent),
                _ => None,
            },
            agent: agent.clone(),
            task,
        }
    }
}

/// Which results a task's view has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskDetail {
    /// Those of any size. A lost one is an error.
    Whole,
    /// Small ones that are available, for a list.
    Bounded,
}

fn task_state(stage: TaskStage) -> AgentTaskState {
    match stage {
        TaskStage::Queued => AgentTaskState::Queued,
        TaskStage::Working => AgentTaskState::Working,
        TaskStage::InputRequired => AgentTaskState::InputRequired,
        TaskStage::Completed => AgentTaskState::Completed,
        TaskStage::Failed => AgentTaskState::Failed,
        TaskStage::Cancelled => AgentTaskState::Cancelled,
    }
}

fn is_small(payload: &&Payload) -> bool {
    payload.size() <= VALUE_BYTES_MAX
}

impl AgentService {
    /// The view of a task that has this ID in this context.
    pub async fn task_view(
        &self,
        snapshot: &TaskSnapshot,
        (id, context): (String, String),
        detail: TaskDetail,
    ) -> Result<AgentTaskView> {
        let TaskSnapshot { agent, task, .. } = snapshot;
        let mut view = AgentTaskView {
            id,
            context,
            agent: agent.name.to_string(),
            state: task_state(task.stage),
            updated: task.updated,
            note: task.note.as_deref().map(str::to_owned),
            method: None,
            body: None,
            result: None,
            error: None,
            approvals: Vec::new(),
            behind: None,
            blocked: views::blocked(agent).filter(|_| !task.stage.is_finished()),
        };
        match self.load_task(snapshot, detail, &mut view).await {
            Err(error) if detail == TaskDetail::Bounded && is_lost(&error) => {}
            loaded => loaded?,
        }
        let lacks_result = task.stage == TaskStage::Completed && view.result.is_none();
        if lacks_result && detail == TaskDetail::Whole {
            let message = "the task has completed, but no server has its result";
            return Err(Rejection::new(Reason::Lost, message));
        }
        Ok(view)
    }

    async fn load_task(
        &self,
        snapshot: &TaskSnapshot,
        detail: TaskDetail,
        view: &mut AgentTaskView,
    ) -> Result<()> {
        let TaskSnapshot { agent, task, .. } = snapshot;
        let (store, is_whole) = (self.payloads(&agent.namespace), detail == TaskDetail::Whole);
        let message = match &task.content {
            TaskContent::Pending(message) => message.as_ref(),
            TaskContent::Ended(error) => {
                view.error = Some(views::error(error));
                None
            }
            TaskContent::Turn(turn) => {
                let result = turn.outcome.as_ref().ok();
                let result = result.filter(|it| is_whole || is_small(it));
                view.error = turn.outcome.as_ref().err().map(views::error);
                view.result = store.load_optional(result).await?;
                Some(&turn.message)
            }
            TaskContent::Archived => {
                let selector = TurnSelector::Message(task.message);
                if let Some(turn) = self.turns(agent.id, selector, 1).await?.pop() {
                    let is_shown =
                        |it: &Json| is_whole || it.as_str().len() as u64 <= VALUE_BYTES_MAX;
                    (view.note, view.method, view.body) = (turn.note, turn.subject, turn.body);
                    (view.result, view.error) = (turn.result.filter(is_shown), turn.error);
                }
                None
            }
        };
        if let Some(message) = message {
            let body = Some(&message.body).filter(is_small);
            view.method = message.subject.as_deref().map(str::to_owned);
            view.body = or_lost(store.load_optional(body).await)?;
        }
        for step in &snapshot.approvals {
            let approval = store.approval_view(agent, step).await?;
            view.approvals.extend(approval.map(|it| AgentTaskApproval {
                id: it.id,
                prompt: it.prompt,
                details: it.details,
                expires: it.expires,
            }));
        }
        Ok(())
    }
}
