//! Handler for `POST /workloads/{name}/edit/plan`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::Response;
use prism_api::{EditedWorkload, PublishedPortView, RouteView, WorkloadEditBody, WorkloadEditPlan};
use prism_gateway::resources::workloads::{self, EditTarget, PreparedApply};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, response};
use prism_spec::{AppSettings, SecretUse};
use prism_state::State;
use prism_types::{Millis, Name, Reason, TimeMs};

use super::SettingsOwner;
use crate::apps;

pub(crate) async fn plan(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = workloads::id_of(app, request).await?;
    let body: WorkloadEditBody = request.json()?;
    let owner = SettingsOwner::find(app, id).await?;
    let read = |s: &State| {
        let target = EditTarget::read(s, request, id)?;
        let versions = pending_versions(s, &target.record.namespace, &body, app.control.now())?;
        ApiResult::Ok((target.etag(), versions))
    };
    let (etag, secrets) = app.control.read(read).await?;
    let (all, data_impact, warnings) = match owner {
        SettingsOwner::App(key) => {
            apps::assess_edit(app, request, (&key, id), &body, &secrets).await?
        }
        _ => {
            let (_, prepared) = super::prepare(app, request, id, &body, &secrets).await?;
            let (data_impact, warnings) = workloads::assess_edit(app, request, &prepared).await?;
            (vec![prepared], data_impact, warnings)
        }
    };
    let mut plan = WorkloadEditPlan {
        etag,
        workloads: Vec::new(),
        public: Vec::new(),
        warnings,
        data_impact,
    };
    let describe = |s: &State| all.iter().for_each(|it| add_workload(s, it, &mut plan));
    app.control.read(describe).await;
    response::json(&plan)
}

/// The versions that the pending secrets will have. Refuses a secret whose new value would not last.
fn pending_versions(
    state: &State,
    namespace: &Name,
    body: &WorkloadEditBody,
    now: TimeMs,
) -> ApiResult<BTreeMap<String, TimeMs>> {
    let mut versions = BTreeMap::new();
    for name in body.pending_secrets.iter().flatten() {
        SecretUse::check_name(name).map_err(ApiError::invalid)?;
        if let Some(writer) = writer_of(state, namespace, name) {
            let message =
                format!("the value of secret {name} comes from {writer}; change it there");
            return Err(ApiError::new(Reason::Conflict, message));
        }
        let next = state
            .secret(namespace, name)
            .map(|old| old.updated.after(Millis(1)));
        versions.insert(name.clone(), next.unwrap_or_default().max(now));
    }
    Ok(versions)
}

fn writer_of(state: &State, namespace: &Name, name: &str) -> Option<String> {
    if state.secret(namespace, name)?.vault.is_some() {
        return Some("Vault".to_owned());
    }
    let mut stacks = state.stacks().filter(|it| it.namespace == *namespace);
    if let Some(stack) = stacks.find(|it| it.secrets.iter().any(|own| own == name)) {
        return Some(format!("the files of stack {}", stack.name));
    }
    let mut apps = state.apps().filter(|it| it.namespace == *namespace);
    let app = apps.find(|it| name.starts_with(&AppSettings::secret_prefix(&it.name)))?;
    Some(format!("the settings of app {}", app.name))
}

fn add_workload(state: &State, prepared: &PreparedApply, plan: &mut WorkloadEditPlan) {
    let (old, policy) = (prepared.existing(state), &prepared.spec.policy);
    let changes = workloads::changes(state, prepared);
    if changes.as_ref().is_some_and(Vec::is_empty) && prepared.volumes.is_empty() {
        return;
    }
    let preview = workloads::rollout(state, prepared, &workloads::placeable_spec(prepared));
    let unchanged = old.filter(|old| old.policy.publish == policy.publish);
    let ports = unchanged.map_or(&policy.publish, |old| &old.published);
    plan.public.extend(workloads::newly_public(
        old,
        &Vec::from_iter(ports.iter().map(PublishedPortView::from)),
        &Vec::from_iter(policy.routes.iter().map(RouteView::from)),
    ));
    plan.warnings.extend(preview.warnings);
    let volumes = prepared.volumes.iter();
    let volume_steps = volumes.map(|it| workloads::volume_step(state, it));
    plan.workloads.push(EditedWorkload {
        name: prepared.spec.name.to_string(),
        changes: changes.unwrap_or_default(),
        steps: volume_steps.chain(preview.steps).collect(),
        gap: preview.gap,
    });
}
