//! Selects the instance for `GET /workloads/{name}/logs` and finds its node.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, Response};
use prism_api::{InstanceView, ReplicaState};
use prism_protocol::LogOf;
use prism_state::State;
use prism_types::{InstanceId, Reason, WorkloadId};

use super::status::slot_instances;
use super::view::instance_view;
use crate::answer::X_INSTANCE;
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::{sse, watch};

/// The `instance` query parameter.
#[derive(Clone, Copy)]
enum InstanceSelector {
    Id(InstanceId),
    Slot(u32),
}

impl InstanceSelector {
    fn of(request: &ApiRequest) -> ApiResult<Self> {
        let text = request.query.text("instance").unwrap_or("0");
        let parsed = text
            .parse()
            .map(Self::Id)
            .or_else(|_| text.parse().map(Self::Slot));
        parsed.map_err(|_| {
            ApiError::invalid("query parameter instance: expected an instance ID or a slot number")
                .detail("field", "instance")
        })
    }

    /// Searches only the workload's own instances. In a slot, prefers the newest one that has a node.
    fn find(self, state: &State, id: WorkloadId) -> ApiResult<InstanceView> {
        let workload = state.workload(id).ok_or_else(|| super::removed(id))?;
        let found = slot_instances(state, id)
            .into_iter()
            .filter(|i| match self {
                Self::Id(id) => i.record.id == id,
                Self::Slot(slot) => i.slot == slot,
            })
            .max_by_key(|i| (!i.record.is_deleted(), i.record.node.is_some()));
        let name = &workload.name;
        found
            .map(|i| instance_view(state, &i))
            .ok_or_else(|| match self {
                Self::Id(id) => {
                    ApiError::not_found(format!("workload {name} has no instance {id}"))
                }
                Self::Slot(slot) if slot < workload.replicas => {
                    let message = format!("workload {name} has no instance in slot {slot} yet");
                    ApiError::new(Reason::WrongState, message).retryable()
                }
                Self::Slot(slot) => ApiError::not_found(format!(
                    "workload {name} has no slot {slot}: it has {} replicas, numbered from 0",
                    workload.replicas
                )),
            })
    }
}

/// The requested instance. Waits briefly while it starts and, with `follow`, while it is pending.
async fn select(app: &Arc<App>, request: &ApiRequest) -> ApiResult<(WorkloadId, InstanceView)> {
    let (id, selector) = (
        super::id_of(app, request).await?,
        InstanceSelector::of(request)?,
    );
    let follows = request.query.flag("follow");
    let is_settled = |s: &State| match selector.find(s, id).map(|i| i.status) {
        Ok(ReplicaState::Pending) => !follows,
        Ok(status) => status != ReplicaState::Starting,
        Err(error) => !(follows && error.rejection.retryable),
    };
    watch::until(app, request, (id.0, app.config.start_wait), is_settled).await?;
    Ok((id, app.control.read(|s| selector.find(s, id)).await?))
}

/// Serves the output as bytes.
pub(crate) async fn raw(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (_, instance) = select(app, request).await?;
    let (id, node) = (instance.id, node_of(&instance)?);
    app.await_node(node).await;
    let node = app.control.node(node).ok_or_else(|| {
        let message =
            format!("the node of instance {id} is not connected; try again when it reconnects");
        ApiError::new(Reason::Lost, message).retryable()
    })?;
    let mut response = crate::logs::from_node(app, request, node, LogOf::Instance(id)).await?;
    let header = HeaderValue::from_str(&id.to_string()).expect("an ID is ASCII");
    response.headers_mut().insert(X_INSTANCE, header);
    Ok(response)
}

fn node_of(instance: &InstanceView) -> ApiResult<prism_types::NodeId> {
    instance.node_id.ok_or_else(|| {
        let (id, status) = (instance.id, instance.status);
        let message = format!("instance {id} is {status} and has not run, so there is no output");
        let error = ApiError::new(Reason::WrongState, message).detail("status", status.as_str());
        match status {
            ReplicaState::Pending => error.retryable(),
            _ => error,
        }
    })
}

/// Binds an event stream to one instance. `resumed` is the instance in the client's last event ID.
pub(crate) async fn pin(
    app: &Arc<App>,
    request: &mut ApiRequest,
    resumed: Option<&str>,
) -> ApiResult<InstanceId> {
    if let Some(resumed) = resumed {
        let resumed: InstanceId = resumed.parse().map_err(|_| sse::foreign_id())?;
        if matches!(InstanceSelector::of(request)?, InstanceSelector::Id(id) if id != resumed) {
            return Err(sse::foreign_id());
        }
        request.query.set("instance", resumed);
    }
    let (id, instance) = match select(app, request).await {
        Err(error) if resumed.is_some() && error.rejection.reason == Reason::NotFound => {
            return Err(sse::expired(&error.rejection.message));
        }
        selected => selected?,
    };
    node_of(&instance)?;
    request.params = vec![("name".to_owned(), id.to_string())];
    request.query.set("instance", instance.id);
    Ok(instance.id)
}

/// Whether a pinned request's instance has finished, and the data of the `end` event.
pub(crate) async fn end_event(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<(bool, serde_json::Value)> {
    let (id, selector) = (request.param("name")?, InstanceSelector::of(request)?);
    let find = |s: &State| Some(selector.find(s, id.parse().ok()?).ok()?.status);
    let status = app
        .control
        .read(find)
        .await
        .unwrap_or(ReplicaState::Stopped);
    Ok((
        matches!(status, ReplicaState::Stopped | ReplicaState::Failed),
        serde_json::json!({"status": status, "instance": request.query.text("instance")}),
    ))
}
