//! Handlers for `/apps`. A change edits the app's record, derives its workloads, and commits all of
//! them in one command. Checkouts, pushes and generated secrets work as for stacks.

mod apply;
mod checkout;
mod checks;
pub(crate) mod detached;
mod edit;
mod prepare;
mod rollback;
mod running;
mod workload_edit;

use axum::body::Body;
use axum::http::Response;
use prism_api::{AppView, Page};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::workloads;
use prism_gateway::resources::workloads::with_specs;
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, list, response};
use prism_spec::{APP_ORIGIN_LABEL, AppSettings};
use prism_state::{AppRecord, State};

use super::stacks;
use crate::push::{GitTarget, PushQueue};
pub(crate) use apply::{apply, deploy};
pub(crate) use prepare::limit_to_quota;
pub(crate) use rollback::rollback;
pub(crate) use running::rolled_back_fields;
pub(crate) use workload_edit::{assess_edit, commit_edit};

/// The app in the request's path.
pub(crate) async fn key_of(app: &App, request: &ApiRequest) -> ApiResult<StackKey> {
    let name = request.param("name")?.parse();
    Ok(StackKey {
        name: name.map_err(|why| ApiError::invalid(format!("invalid app name: {why}")))?,
        namespace: app.namespace(request).await?,
    })
}

pub(crate) fn find(state: &State, key: &StackKey) -> ApiResult<AppRecord> {
    state.find_app(&key.namespace, &key.name)?.ok_or_else(|| {
        ApiError::not_found(format!(
            "there is no app {} in namespace {}",
            key.name, key.namespace
        ))
    })
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = list::Filter::from_request(request)?;
    let read = |s: &State| {
        let deployed = with_specs(s).filter(|(workload, spec)| {
            spec.labels.contains_key(APP_ORIGIN_LABEL)
                && filter.matches(&spec.labels, &workload.namespace)
        });
        let mains = deployed
            .filter(|(it, _)| !it.deleting && s.app_of(it).is_none_or(|app| app.name == it.name));
        let mut all =
            Vec::from_iter(mains.map(|(it, _)| (format!("{}.{}", it.namespace, it.name), it)));
        all.sort_by(|a, b| a.0.cmp(&b.0));
        let page = list::paginate(request, all, "app", |it| it.0.clone())?;
        let records = page
            .items
            .iter()
            .filter_map(|(_, it)| s.find_app(&it.namespace, &it.name).ok()?);
        let items = records
            .map(|record| view(app, request, s, &record))
            .collect();
        ApiResult::Ok(Page {
            items,
            next: page.next,
        })
    };
    response::json(&app.control.read(read).await?)
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let key = key_of(app, request).await?;
    let read = |s: &State| find(s, &key).map(|record| view(app, request, s, &record));
    response::json(&app.control.read(read).await?)
}

fn view(app: &App, request: &ApiRequest, state: &State, record: &AppRecord) -> AppView {
    let shown = |it: &AppSettings| workloads::may_read_spec(request).then(|| it.to_value());
    let mut members = state.app_workloads(record);
    members.sort_by_key(|it| &it.name);
    let failure = members.iter().find_map(|it| {
        let failure = it.rollout.failure.as_ref()?;
        Some(format!(
            "revision {} of workload {} failed: {}",
            failure.revision, it.name, failure.message
        ))
    });
    let release = state.running_release(record);
    let key = StackKey {
        namespace: record.namespace.clone(),
        name: record.name.clone(),
    };
    AppView {
        name: record.name.to_string(),
        namespace: record.namespace.to_string(),
        version: record.version,
        settings: shown(&record.settings),
        file: record.file.as_ref().and_then(shown),
        manual: shown(&record.manual),
        origin: record.origin.clone(),
        git: record.git.clone().map(stacks::view::git_view),
        commit: release.as_ref().and_then(|it| it.commit.clone()),
        image: release.map(|it| it.image),
        deploying: app.state::<PushQueue>().is_deploying(&GitTarget::App(key)),
        last_error: record.last_error.clone().or(failure),
        author: record.author.clone(),
        updated: record.updated,
        workloads: Vec::from_iter(
            members
                .iter()
                .filter_map(|it| workloads::live_view(app, state, it.id, 0)),
        ),
    }
}
