//! Handler for `PUT /apps/{name}`, which also deploys pushes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{AppApplied, AppBody, DataImpactView, WorkloadApplied};
use prism_gateway::resources::stacks::StackKey;
use prism_gateway::resources::{impact, own_files, workloads};
use prism_gateway::service::{
    ApiError, ApiRequest, ApiResult, App, auth, response, run_to_completion, unexpected_reply,
};
use prism_state::{AppCommand, Command, Proposal, Reply, State};
use prism_types::{Name, Reason, Verb};
use tokio::sync::OwnedMutexGuard;

use super::edit::{self, BuiltSource, EditedApp};
use super::prepare::{self, PreparedApp};
use crate::push::{GitTarget, is_push};
use crate::secrets::SavedRequest;
use crate::{background, git};

pub(crate) async fn apply(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let (key, body) = (super::key_of(app, &request).await?, read_body(&request)?);
    response::json(&deploy(app, request, key, body).await?)
}

pub(super) fn read_body(request: &ApiRequest) -> ApiResult<AppBody> {
    let body = request.json()?;
    match body_problem(&body) {
        Some((field, why)) => {
            Err(ApiError::invalid(format!("{field}: {why}")).detail("field", field))
        }
        None => Ok(body),
    }
}

fn body_problem(body: &AppBody) -> Option<(&'static str, &'static str)> {
    let is_table = |it: &Option<serde_json::Value>| it.as_ref().is_none_or(|it| it.is_object());
    let commit = body.release.as_ref().and_then(|it| it.commit.as_ref());
    let is_commit =
        |it: &String| it.len() <= 80 && it.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let checks = [
        ("settings", is_table(&body.settings), "expected an object"),
        ("file", is_table(&body.file), "expected an object"),
        (
            "file",
            body.file.is_none() || body.release.is_some(),
            "needs `release`",
        ),
        (
            "git",
            body.git.is_none() || body.release.is_none(),
            "cannot be combined with `release`",
        ),
        (
            "release.source",
            body.release
                .as_ref()
                .and_then(|it| it.source.as_ref())
                .is_none_or(is_commit),
            "expected a digest",
        ),
        (
            "release.commit",
            commit.is_none_or(is_commit),
            "expected a commit ID",
        ),
    ];
    let failed = checks.into_iter().find(|(_, holds, _)| !holds);
    failed
        .map(|(field, _, why)| (field, why))
        .or_else(|| git::body_problem(body.git.as_ref()?))
}

pub(crate) async fn deploy(
    app: &Arc<App>,
    request: ApiRequest,
    key: StackKey,
    body: AppBody,
) -> ApiResult<AppApplied> {
    if let Some(applied) = replay(app, &request, &key).await? {
        return Ok(applied);
    }
    let before = app.control.read(|s| edit::current(s, &key, &body)).await?;
    if before.workloads.is_empty() {
        request.require_verb(Verb::Create, &format!("creating app {}", key.name))?;
    }
    let (mut source, mut stale_commit) = (BuiltSource::of(&body), None);
    if body.git.is_some() {
        let result = background::load(
            app,
            &request,
            &key,
            &body,
            before.version,
            super::checkout::load,
        )
        .await?;
        (source, stale_commit) = (Some(result.loaded), result.stale_commit);
    }
    let app = app.clone();
    // A client that hangs up must not leave new secrets and volumes without their workloads.
    run_to_completion(async move {
        let _lock = lock(&app, &key).await;
        if let Some(applied) = replay(&app, &request, &key).await? {
            return Ok(applied);
        }
        if body.git.is_some() {
            check_checkout(&app, &request, &key, &body, before.version).await?;
        }
        let mut applied = commit(&app, &request, &key, &body, source.as_ref()).await?;
        applied.warnings.extend(stale_commit);
        Ok(applied)
    })
    .await
}

/// Serialises the changes to one app.
pub(super) async fn lock(app: &App, key: &StackKey) -> OwnedMutexGuard<()> {
    let name = format!("app {} {}", key.namespace, key.name);
    app.locks.turn(name).await
}

/// Refuses a build that a later change has overtaken, or whose caller has lost its token meanwhile.
async fn check_checkout(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
    body: &AppBody,
    version: u64,
) -> ApiResult<()> {
    if let Some(caller) = &request.caller
        && !auth::is_still_valid(&app.control, caller).await
    {
        let message = "the token expired or was revoked during the deployment";
        return Err(ApiError::new(Reason::Unauthenticated, message));
    }
    let target = GitTarget::App(key.clone());
    let is_replaced =
        is_push(request) && SavedRequest::<AppBody>::read(app, &target).await?.body != *body;
    if is_replaced
        || app
            .control
            .read(|s| edit::current(s, key, body))
            .await?
            .version
            != version
    {
        let message = format!("app {} was changed during the build; try again", key.name);
        return Err(ApiError::new(Reason::Conflict, message).retryable());
    }
    Ok(())
}

/// The result of an earlier request with the same idempotency key.
pub(super) async fn replay(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
) -> ApiResult<Option<AppApplied>> {
    let (Some(used), now) = (&request.key, app.control.now()) else {
        return Ok(None);
    };
    let stored = |s: &State| prism_state::stored_reply(s, used, now);
    let Some(reply) = app.control.read(stored).await? else {
        return Ok(None);
    };
    let mut applied = outcome(app, request, key, reply).await?;
    let changed = applied.workloads.iter().filter(|it| it.changed);
    let ids = Vec::from_iter(changed.map(|it| it.workload.id));
    let warning = workloads::login_replay_warning(&app.control, &ids).await;
    applied.warnings.extend(warning);
    Ok(Some(applied))
}

async fn commit(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
    body: &AppBody,
    source: Option<&BuiltSource>,
) -> ApiResult<AppApplied> {
    let read = |s: &State| {
        let mut edited = EditedApp::new(s, key, body, source)?;
        if source.is_some() {
            edited.check_rollback(body, is_push(request))?;
        }
        edited.check_deferred(s, request.rights(s))?;
        ApiResult::Ok((prepare::versions(s, &edited.record), edited))
    };
    let (checked, edited) = app.control.read(read).await?;
    let mut prepared =
        PreparedApp::new(app, request, &edited.record, edited.workloads()?, checked).await?;
    prepared
        .save_git_request(app, request, body, source)
        .await?;
    store(app, request, key, edited, prepared).await
}

/// Creates the volumes and secrets, and commits the app with its workloads. Needs the app's lock.
pub(super) async fn store(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
    mut edited: EditedApp,
    mut prepared: PreparedApp,
) -> ApiResult<AppApplied> {
    // A client that does not wait shows only the app's own warnings.
    let members = prepared.workloads.iter_mut();
    edited
        .warnings
        .extend(members.filter_map(|it| it.1.login_warning.take()));
    let _locks = lock_workloads(app, &prepared).await;
    // Nothing would remove the volumes and secrets after a refusal.
    let (data_impact, mut notes, files) = assess(app, request, &prepared).await?;
    impact::require_consent(request, &data_impact)?;
    app.control
        .read(|s| prepared.let_sources_stop(s, files.sources()))
        .await?;
    files.accept(app, request).await?;
    edited.warnings.extend(files.warnings);
    prepared.create_volumes(app, request).await?;
    prepared.secrets.write(app, request, &key.namespace).await?;
    let command = Command::App(AppCommand::Apply(Box::new(prepared.request())));
    let mut applied = outcome(app, request, key, app.propose(request, command).await?).await?;
    for it in applied.workloads.iter_mut().filter(|it| it.changed) {
        it.warnings = notes.remove(&it.workload.name).unwrap_or_default();
    }
    edited.warnings.extend(DataImpactView::lines(&data_impact));
    Ok(AppApplied {
        changed_settings: edited.changed_settings,
        warnings: edited.warnings,
        data_impact,
        ..applied
    })
}

/// Checks the change without making it, and finds its effects on data.
pub(super) async fn assess(
    app: &App,
    request: &ApiRequest,
    prepared: &PreparedApp,
) -> ApiResult<(
    Vec<DataImpactView>,
    WorkloadWarnings,
    own_files::OwnFilesImpact,
)> {
    let (mut data_impact, notes) = app
        .control
        .read(|s| dry_run(app, s, request, prepared))
        .await?;
    let removed = |s: &State| Vec::from_iter(prepared.removed(s).iter().map(|it| it.id));
    let removed = app.control.read(removed).await;
    let files = own_files::impact(app, &Vec::from_iter(prepared.specs()), &removed).await;
    data_impact.extend_from_slice(&files.entries);
    Ok((data_impact, notes, files))
}

/// Locks in name order, which prevents deadlocks.
async fn lock_workloads(app: &App, prepared: &PreparedApp) -> Vec<OwnedMutexGuard<()>> {
    let removed =
        |s: &State| BTreeSet::from_iter(prepared.removed(s).iter().map(|it| it.name.clone()));
    let mut names: BTreeSet<Name> = app.control.read(removed).await;
    names.extend(prepared.specs().map(|it| it.name.clone()));
    let mut held = Vec::new();
    for name in names {
        held.push(workloads::lock(app, &prepared.record.namespace, &name).await);
    }
    held
}

/// The warnings of each workload, by its name.
type WorkloadWarnings = BTreeMap<String, Vec<String>>;

/// Decides the command without committing it, which checks quotas, names, ports and routes.
fn dry_run(
    app: &App,
    state: &State,
    request: &ApiRequest,
    prepared: &PreparedApp,
) -> ApiResult<(Vec<DataImpactView>, WorkloadWarnings)> {
    for removed in prepared.removed(state) {
        request.require_verb(Verb::Delete, &format!("removing workload {}", removed.name))?;
    }
    let command = Command::App(AppCommand::Apply(Box::new(prepared.request())));
    let proposal = Proposal {
        command,
        key: None,
        origin: request.origin(),
    };
    prism_state::propose(state, &proposal, app.control.now())?;
    let warnings = prepared.workloads.iter().map(|(_, it)| {
        let preview = workloads::rollout(state, it, &workloads::placeable_spec(it));
        (
            it.spec.name.to_string(),
            Vec::from_iter(preview.gap.into_iter().chain(preview.warnings)),
        )
    });
    Ok((prepared.data_impact(state), warnings.collect()))
}

async fn outcome(
    app: &App,
    request: &ApiRequest,
    key: &StackKey,
    reply: Reply,
) -> ApiResult<AppApplied> {
    let Reply::AppApplied { changed } = reply else {
        return Err(unexpected_reply(&reply));
    };
    let read = |s: &State| {
        super::find(s, key).map(|record| (super::view(app, request, s, &record), record.retired))
    };
    let ((view, retired), mut all) = (app.control.read(read).await?, Vec::new());
    for member in view.workloads.iter().filter(|it| !retired.contains(&it.id)) {
        let workload = workloads::detailed_view(app, request, member.id).await?;
        let changed = changed.contains(&member.id);
        all.push(WorkloadApplied {
            created: changed && workload.version == 1,
            changed,
            revision: workload.revision,
            warnings: Vec::new(),
            data_impact: Vec::new(),
            workload,
        });
    }
    // Add-ons start first. The main workload already precedes the other processes.
    all.sort_by_key(|it| {
        it.workload
            .labels
            .contains_key(prism_spec::APP_ORIGIN_LABEL)
    });
    Ok(AppApplied {
        changed_settings: Vec::new(),
        warnings: Vec::new(),
        data_impact: Vec::new(),
        workloads: all,
        app: view,
    })
}
