//! The operation `ListTasks`.

use a2a::{ListTasksRequest, ListTasksResponse, TaskState};
use prism_api::agent::AgentTaskState;
use prism_api::routes;

use crate::client::TaskClient;
use crate::error::{RpcError, RpcResult};
use crate::task::{TaskHistory, a2a_state, a2a_task};

const PAGE_SIZE: i32 = 50;
const PAGE_SIZE_MAX: i32 = 100;
/// The total size of the results that one page reads task by task.
const LARGE_RESULTS_MAX: usize = 16 << 20;

pub(crate) async fn list_tasks(
    client: &TaskClient,
    request: ListTasksRequest,
) -> RpcResult<ListTasksResponse> {
    let history = TaskHistory::of(request.history_length)?;
    let page_size = request.page_size.unwrap_or(PAGE_SIZE);
    if !(1..=PAGE_SIZE_MAX).contains(&page_size) {
        let why = format!("`pageSize` is {page_size}; expected 1 to {PAGE_SIZE_MAX}");
        return Err(RpcError::invalid_params(why));
    }
    let mut response = ListTasksResponse {
        tasks: Vec::new(),
        next_page_token: String::new(),
        page_size,
        total_size: 0,
    };
    let wanted = request.status.filter(|it| *it != TaskState::Unspecified);
    let mut states = AgentTaskState::ALL.iter().copied();
    let state = states.find(|state| wanted == Some(a2a_state(*state)));
    let after = request.status_timestamp_after;
    let list = client
        .of_type(routes::AgentTaskList)
        .query("limit", page_size)
        .maybe("cursor", request.page_token)
        .maybe("context", request.context_id)
        .maybe("state", state)
        .maybe("updated_after", after.as_ref().map(a2a::format_timestamp));
    let page = client.call(list).await?;
    // No task is ever `REJECTED` or `AUTH_REQUIRED`.
    if wanted.is_some() && state.is_none() {
        return Ok(response);
    }
    let has_artifacts = request.include_artifacts.unwrap_or_default();
    let mut large_results = 0;
    for mut view in page.items {
        // The API's list leaves out large results.
        if has_artifacts && view.state == AgentTaskState::Completed && view.result.is_none() {
            view = client.get(&view.id).await?;
            large_results += view.result.as_ref().map_or(0, |it| it.as_str().len());
        }
        if large_results > LARGE_RESULTS_MAX {
            let why = "the artifacts of this page exceed 16 MiB; lower `pageSize`";
            return Err(RpcError::invalid_params(why));
        }
        let mut task = a2a_task(&view, history);
        task.artifacts = has_artifacts.then(|| task.artifacts.take().unwrap_or_default());
        response.tasks.push(task);
    }
    response.next_page_token = page.next.unwrap_or_default();
    response.total_size = i32::try_from(page.total).unwrap_or(i32::MAX);
    Ok(response)
}
