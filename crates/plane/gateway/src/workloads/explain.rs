//! Explains the state of a workload by its first instance that is not ready.

use axum::body::Body;
use axum::http::Response;
use prism_api::{ExplainView, InstanceView, ReplicaState, WorkloadState, WorkloadView};
use prism_scheduler::Explanation;
use prism_types::{Health, Millis, Reason, TimeMs, WorkloadId};
use serde_json::json;

use crate::answer;
use crate::api_error::ApiResult;
use crate::api_request::ApiRequest;
use crate::app::App;

/// Adds why pending instances have no node. They share a spec, so the scheduler is asked once.
pub(super) async fn add_placement(app: &App, view: &mut WorkloadView) -> Option<Explanation> {
    let revision = view.revision;
    let is_waiting = |i: &InstanceView| i.status == ReplicaState::Pending && i.revision == revision;
    let first = view.instances.iter().find(|i| is_waiting(i))?.id;
    let found = app.control.explain(&first.to_string()).await.ok()?;
    let why = (Some(Reason::NoPlacement), Some(found.sentence.clone()));
    for instance in view.instances.iter_mut().filter(|i| is_waiting(i)) {
        (instance.reason, instance.message) = why.clone();
    }
    if view.status == WorkloadState::Pending {
        (view.reason, view.message) = why;
    }
    Some(found)
}

pub(crate) async fn explain(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = super::id_of(app, request).await?;
    answer::json(&explanation(app, id).await?)
}

pub(crate) async fn explanation(app: &App, id: WorkloadId) -> ApiResult<ExplainView> {
    let found = app.control.read(|s| super::view(s, id)).await;
    let mut view = found.ok_or_else(|| super::removed(id))?;
    let placement = add_placement(app, &mut view).await;
    let mut summary = format!("{} of {} replicas are ready", view.ready, view.replicas);
    if view.up_to_date < view.ready {
        summary += &format!(
            ", {} with the current revision {}",
            view.up_to_date, view.revision
        );
    }
    let unready = view.instances.iter().filter(|i| !i.ready);
    let culprit = unready.min_by_key(|i| (i.revision != view.revision, i.reason != view.reason));
    if let Some(instance) = culprit {
        summary += &format!("; {}", describe(instance, app.control.now()));
    }
    let advice = match view.status {
        WorkloadState::Degraded | WorkloadState::Failed => format!(
            "check the output: prismctl workload logs {}{}",
            view.name,
            match view.namespace.as_str() {
                "default" => String::new(),
                other => format!(" --namespace {other}"),
            }
        ),
        _ => String::new(),
    };
    Ok(ExplainView {
        subject: view.name.clone(),
        kind: "workload".to_owned(),
        status: view.status.to_string(),
        summary,
        advice,
        candidates: placement
            .map(crate::explain::candidates)
            .unwrap_or_default(),
        details: json!({
            "code": view.reason.map(|reason| reason.as_code()),
            "instance": culprit.map(|instance| instance.id),
            "owner": view.owner,
            "revision": view.revision,
        }),
    })
}

fn describe(instance: &InstanceView, now: TimeMs) -> String {
    let mut text = format!("instance {} is {}", instance.id, instance.status);
    if let Some(node) = &instance.node {
        text += &format!(" on {node}");
    }
    if let Some(at) = instance.next_restart {
        let left = Millis(at.since(now).0.next_multiple_of(1_000).max(1_000));
        text += &format!(" (restart {} in {left})", instance.restarts);
    } else if instance.status == ReplicaState::Running && instance.health == Health::Starting {
        text += " and has not passed its health check yet";
    }
    if let Some(message) = &instance.message {
        text += &format!(": {message}");
    }
    text
}
