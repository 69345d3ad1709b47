//! Maps the API's view of a task to an A2A task. The same view always gives the same task.

use std::time::{Duration, UNIX_EPOCH};

use a2a::{Message, Part, Role, Task, TaskState, TaskStatus};
use prism_api::agent::{AgentBlocked, AgentTaskState, AgentTaskView, StepError};

use crate::answer::question;
use crate::error::{RpcError, RpcResult};
use crate::input::first_message;
use crate::output::TaskOutput;
use crate::request::brief;

/// Whether a response includes a task's history, which has at most one message.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TaskHistory {
    Included,
    Omitted,
}

impl TaskHistory {
    pub fn of(length: Option<i32>) -> RpcResult<Self> {
        match length {
            None | Some(1..) => Ok(Self::Included),
            Some(0) => Ok(Self::Omitted),
            Some(length) => Err(RpcError::invalid_params(format!(
                "`historyLength` is {length}; expected 0 or more"
            ))),
        }
    }
}

pub(crate) const fn a2a_state(state: AgentTaskState) -> TaskState {
    match state {
        AgentTaskState::Queued => TaskState::Submitted,
        AgentTaskState::Working => TaskState::Working,
        AgentTaskState::InputRequired => TaskState::InputRequired,
        AgentTaskState::Completed => TaskState::Completed,
        AgentTaskState::Failed => TaskState::Failed,
        AgentTaskState::Cancelled => TaskState::Canceled,
    }
}

pub(crate) fn a2a_task(view: &AgentTaskView, history: TaskHistory) -> Task {
    let (state, message, artifacts) = match TaskOutput::of(view) {
        Ok(TaskOutput { artifacts, reply }) => {
            let message = reply.or_else(|| explanation(view));
            (a2a_state(view.state), message, artifacts)
        }
        Err(why) => {
            let why = brief(&why);
            let text = format!("The agent did the work, but its result is not valid A2A: {why}");
            let message = status_message(view, "error", vec![Part::text(text)]);
            (TaskState::Failed, Some(message), Vec::new())
        }
    };
    let first = match history {
        TaskHistory::Included => first_message(view),
        TaskHistory::Omitted => None,
    };
    let timestamp = Some((UNIX_EPOCH + Duration::from_millis(view.updated.0)).into());
    Task {
        id: view.id.clone(),
        context_id: view.context.clone(),
        status: TaskStatus {
            state,
            message,
            timestamp,
        },
        artifacts: (!artifacts.is_empty()).then_some(artifacts),
        history: first.map(|message| vec![message]),
        metadata: None,
    }
}

/// Tells the caller why a task has failed or is waiting.
fn explanation(view: &AgentTaskView) -> Option<Message> {
    let (topic, parts) = match (&view.error, view.approvals.first(), &view.blocked) {
        (Some(error), _, _) => ("error", vec![Part::text(error_text(error))]),
        (_, Some(approval), _) => (approval.id.as_str(), question(approval)),
        (_, _, Some(blocked)) => ("blocked", vec![Part::text(blocked_text(blocked))]),
        _ => (
            "behind",
            vec![Part::text(behind_text(view.behind.as_ref()?))],
        ),
    };
    Some(status_message(view, topic, parts))
}

fn error_text(error: &StepError) -> String {
    match error.kind.as_deref() {
        Some(kind) if !error.message.starts_with(kind) => format!("{kind}: {}", error.message),
        _ => error.message.clone(),
    }
}

fn blocked_text(blocked: &AgentBlocked) -> String {
    let AgentBlocked { state, reason, .. } = blocked;
    format!(
        "The agent is {state} ({reason}). The task continues once an operator resumes the agent, so do not send it again."
    )
}

fn behind_text(task: &str) -> String {
    format!(
        "This task starts after task {task}, which needs input. Answer with a message whose `taskId` is {task}, or cancel that task. Do not send this message again."
    )
}

fn status_message(view: &AgentTaskView, topic: &str, parts: Vec<Part>) -> Message {
    Message {
        message_id: format!("{}-{topic}", view.id),
        context_id: Some(view.context.clone()),
        task_id: Some(view.id.clone()),
        ..Message::new(Role::Agent, parts)
    }
}
