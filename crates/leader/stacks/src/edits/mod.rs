//! Handlers that edit single settings of a workload. An edit starts from the revision that runs,
//! so it never undoes a rollback. It is also stored with the workload's app or stack, so that the
//! next deploy keeps it.

mod plan;
pub(crate) mod request;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{WorkloadApplied, WorkloadEditBody};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::workloads::{self, EditTarget, PreparedApply};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, response, run_to_completion};
use prism_state::{State, WorkloadRecord};
use prism_types::{Reason, TimeMs, WorkloadId};

use crate::{apps, stacks};
pub(crate) use plan::plan;
pub(crate) use source::source;

/// The record that a workload's settings come from.
enum SettingsOwner {
    Workload,
    /// The workload is the app's main one.
    App(StackKey),
    Stack(StackKey),
}

impl SettingsOwner {
    /// Fails for a workload that cannot be edited.
    fn of(state: &State, workload: &WorkloadRecord) -> ApiResult<Self> {
        let name = &workload.name;
        let key = |name: &prism_types::Name| StackKey {
            namespace: workload.namespace.clone(),
            name: name.clone(),
        };
        let refuse = |why: &str| {
            let message = format!("workload {name} {why}");
            Err(ApiError::new(Reason::WrongState, message))
        };
        if workload.deleting {
            refuse("is being deleted")
        } else if workload.policy.one_off {
            refuse("is a temporary copy of a service; edit that service")
        } else if let Some(stack) = state.stack_of(workload) {
            Ok(Self::Stack(key(&stack.name)))
        } else if let Some(app) = state.app_of(workload).filter(|it| it.name != *name) {
            refuse(&format!("gets its settings from app {}", app.name))
        } else if matches!(state.find_app(&workload.namespace, name), Ok(Some(_))) {
            Ok(Self::App(key(name)))
        } else {
            Ok(Self::Workload)
        }
    }

    async fn find(app: &App, id: WorkloadId) -> ApiResult<Self> {
        let find = |s: &State| s.workload(id).map(|it| Self::of(s, it));
        let gone = || {
            Err(ApiError::not_found(format!(
                "workload {id} no longer exists"
            )))
        };
        app.control.read(find).await.unwrap_or_else(gone)
    }
}

pub(crate) async fn edit(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (id, app) = (workloads::id_of(app, &request).await?, app.clone());
    let body: WorkloadEditBody = request.json()?;
    if body.pending_secrets.is_some() {
        let message = "pending_secrets: only a plan takes this field; set the secrets first";
        return Err(ApiError::invalid(message).detail("field", "pending_secrets"));
    }
    // A client that hangs up must not leave a new volume without its workload.
    run_to_completion(async move {
        let applied = commit(&app, &request, id, &body).await?;
        let tag = applied.workload.tag().to_string();
        Ok(response::with_etag(response::json(&applied)?, Some(&tag)))
    })
    .await
}

async fn commit(
    app: &App,
    request: &ApiRequest,
    id: WorkloadId,
    body: &WorkloadEditBody,
) -> ApiResult<WorkloadApplied> {
    let _lock = match SettingsOwner::find(app, id).await? {
        SettingsOwner::App(key) => return apps::commit_edit(app, request, &key, id, body).await,
        SettingsOwner::Stack(key) => Some(key.lock(app).await),
        SettingsOwner::Workload => None,
    };
    if let Some(applied) = workloads::replay(app, request).await? {
        return Ok(applied);
    }
    let (_, prepared) = prepare(app, request, id, body, &BTreeMap::new()).await?;
    workloads::commit_apply(app, request, prepared).await
}

/// Admits the edit of a workload that belongs to no app.
async fn prepare(
    app: &App,
    request: &ApiRequest,
    id: WorkloadId,
    body: &WorkloadEditBody,
    new_secrets: &BTreeMap<String, TimeMs>,
) -> ApiResult<(EditTarget, PreparedApply)> {
    let read = |s: &State| {
        let target = EditTarget::read(s, request, id)?;
        request::check(body, &target.spec)?;
        let edits = request::spec_edits(body, &target.spec)?;
        let mut spec = target.spec.edited(&edits)?;
        // The same `revision_id` would be skipped, and a stated count would reset the autoscaler.
        (spec.revision_id, spec.replicas) = (None, body.replicas);
        apps::limit_to_quota(s, &mut spec);
        let forgets = body.forget_overrides == Some(true);
        let kept = s.stack_of(&target.record).map(|stack| match forgets {
            true => edits,
            false => stacks::edits::with_new(s, stack, id, edits),
        });
        ApiResult::Ok((target, (spec, kept)))
    };
    let (target, edited) = app.control.read(read).await?;
    let prepared = target.prepare(app, request, edited, new_secrets).await?;
    Ok((target, prepared))
}
