//! The operations of the protocol.

use std::time::Duration;

use a2a::{
    A2AError, CancelTaskRequest, GetTaskRequest, JsonRpcRequest, Message, SendMessageRequest,
    SendMessageResponse, SubscribeToTaskRequest, TaskState, error_code, methods,
};
use prism_api::agent::{AgentTaskState, AgentTaskView};
use prism_types::Reason;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::answer::answer;
use crate::client::TaskClient;
use crate::error::{RpcError, RpcResult, reason};
use crate::input::{check_message, task_body};
use crate::listing::list_tasks;
use crate::request::params;
use crate::response::RpcReply;
use crate::task::{TaskHistory, a2a_task};
use crate::updates::{StreamEnd, TaskUpdates};

/// After this time, a blocking send returns its task unfinished.
const BLOCKING_MAX: Duration = Duration::from_secs(3600);

pub(crate) async fn perform(client: TaskClient, request: JsonRpcRequest) -> RpcResult<RpcReply> {
    let given = request.params;
    match request.method.as_str() {
        methods::SEND_MESSAGE => send(client, params(given)?).await,
        methods::SEND_STREAMING_MESSAGE => send_streaming(client, params(given)?).await,
        methods::GET_TASK => get(&client, params(given)?).await,
        methods::LIST_TASKS => {
            let page = list_tasks(&client, params(given)?).await?;
            Ok(RpcReply::Ready(json!(page)))
        }
        methods::CANCEL_TASK => cancel(&client, params(given)?).await,
        methods::SUBSCRIBE_TO_TASK => subscribe(client, params(given)?).await,
        methods::CREATE_PUSH_CONFIG
        | methods::GET_PUSH_CONFIG
        | methods::LIST_PUSH_CONFIGS
        | methods::DELETE_PUSH_CONFIG => Err(A2AError::push_notification_not_supported().into()),
        methods::GET_EXTENDED_AGENT_CARD => Err(RpcError::unsupported(
            "this agent has no extended card; use its public card",
        )),
        other => Err(A2AError::method_not_found(&format!("{other:.100}")).into()),
    }
}

async fn send(client: TaskClient, request: SendMessageRequest) -> RpcResult<RpcReply> {
    let (view, history) = deliver(&client, &request).await?;
    Ok(
        match request.configuration.and_then(|it| it.return_immediately) {
            Some(true) => RpcReply::Ready(json!({"task": a2a_task(&view, history)})),
            _ => RpcReply::Pending(Box::pin(await_outcome(client, view, history))),
        },
    )
}

async fn send_streaming(client: TaskClient, request: SendMessageRequest) -> RpcResult<RpcReply> {
    let (view, history) = deliver(&client, &request).await?;
    let end = StreamEnd::FinishedOrInterrupted;
    let updates = TaskUpdates::new(client, a2a_task(&view, history), end);
    Ok(RpcReply::Stream(Box::new(updates)))
}

/// Starts a task, or answers the task that the message names.
async fn deliver(
    client: &TaskClient,
    request: &SendMessageRequest,
) -> RpcResult<(AgentTaskView, TaskHistory)> {
    let configuration = request.configuration.as_ref();
    if configuration.is_some_and(|it| it.task_push_notification_config.is_some()) {
        return Err(A2AError::push_notification_not_supported().into());
    }
    let history = TaskHistory::of(configuration.and_then(|it| it.history_length))?;
    check_message(&request.message)?;
    let view = match &request.message.task_id {
        Some(task) => resume(client, task, &request.message).await?,
        None => {
            let body = task_body(request, &client.card().await?.a2a)?;
            client.create(&body).await?
        }
    };
    Ok((view, history))
}

async fn resume(client: &TaskClient, task: &str, message: &Message) -> RpcResult<AgentTaskView> {
    let context = client.get(task).await?.context;
    if message.context_id.as_ref().is_some_and(|it| *it != context) {
        let why = format!("task {task} belongs to the context {context}; omit `contextId`");
        return Err(RpcError::invalid_params(why));
    }
    // Even a finished task gets the answer, because only the API can recognise a repeated one.
    let answered = client.answer(task, &answer(message)?).await;
    answered.map_err(|error| match reason(&error) {
        Some(Reason::WrongState) => RpcError::unsupported(format!(
            "{}; to start another task in the same context, send `contextId` without `taskId`",
            error.message
        )),
        _ => RpcError::of_task(error, task),
    })
}

/// A blocked task ends the wait too, because an operator may take days to resume its agent. So does a
/// task behind a question, which this caller may be the one to answer.
async fn await_outcome(
    client: TaskClient,
    mut view: AgentTaskView,
    history: TaskHistory,
) -> RpcResult<Value> {
    let start = Instant::now();
    while matches!(view.state, AgentTaskState::Queued | AgentTaskState::Working)
        && view.blocked.is_none()
        && view.behind.is_none()
        && start.elapsed() < BLOCKING_MAX
    {
        let next = client.poll(&view.id).await;
        view = next.map_err(|error| error.while_following(&view.id))?;
    }
    let mut task = a2a_task(&view, history);
    // The status of a completed task has a message only if the program replied with one.
    let is_completed = task.status.state == TaskState::Completed;
    let response = match task.status.message.take_if(|_| is_completed) {
        Some(reply) => SendMessageResponse::Message(reply),
        None => SendMessageResponse::Task(task),
    };
    Ok(json!(response))
}

async fn get(client: &TaskClient, request: GetTaskRequest) -> RpcResult<RpcReply> {
    let history = TaskHistory::of(request.history_length)?;
    let view = client.get(&request.id).await?;
    Ok(RpcReply::Ready(json!(a2a_task(&view, history))))
}

async fn cancel(client: &TaskClient, request: CancelTaskRequest) -> RpcResult<RpcReply> {
    let view = client.cancel(&request.id).await;
    let view = view.map_err(|error| match reason(&error) {
        Some(Reason::WrongState) => RpcError::new(error_code::TASK_NOT_CANCELABLE, error.message),
        _ => RpcError::of_task(error, &request.id),
    })?;
    let task = a2a_task(&view, TaskHistory::Included);
    Ok(RpcReply::Ready(json!(task)))
}

async fn subscribe(client: TaskClient, request: SubscribeToTaskRequest) -> RpcResult<RpcReply> {
    let view = client.get(&request.id).await?;
    if view.state.is_finished() {
        let why = format!("task {} is already {}; use GetTask", view.id, view.state);
        return Err(RpcError::unsupported(why));
    }
    let snapshot = a2a_task(&view, TaskHistory::Included);
    let updates = TaskUpdates::new(client, snapshot, StreamEnd::Finished);
    Ok(RpcReply::Stream(Box::new(updates)))
}
