//! Handler for `PUT /workloads/{name}`, and the response that it shares with the other changes.

use axum::body::Body;
use axum::http::Response;
use prism_api::{DataImpactView, Op, WorkloadApplied};
use prism_state::{DataAction, Reply, State};

use super::prepare::PreparedApply;
use super::{impact, logins, own_files, plan, preconditions};
use crate::app::App;
use crate::handler::api_error::{ApiResult, unexpected_reply};
use crate::handler::api_request::ApiRequest;
use crate::routes::admission::AdmissionMode;
use crate::routes::contents;

pub(crate) async fn apply(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    if let Some(applied) = replay(app, request).await? {
        return respond(&applied);
    }
    let prepared = PreparedApply::new(app, request).await?;
    let instance = &prepared.spec.instance;
    let trees = instance.tree_digests();
    if prepared.skipped_at.is_none() {
        let (namespace, wait) = (&instance.namespace, contents::COPY_WAIT);
        contents::replicate(app, &request.effect, namespace, &trees, wait).await?;
    }
    respond(&commit(app, request, prepared).await?)
}

/// Checks the conditions and the effects on data, creates the volumes and stores the spec.
pub async fn commit(
    app: &App,
    request: &ApiRequest,
    mut prepared: PreparedApply,
) -> ApiResult<WorkloadApplied> {
    let spec = &prepared.spec;
    let _lock = preconditions::lock(app, &spec.instance.namespace, &spec.name).await;
    // Other requests, including an earlier attempt of this one, may have finished during the pull.
    if let Some(applied) = replay(app, request).await? {
        return Ok(applied);
    }
    let check = |s: &State| {
        let expected = prepared.authorize(s, request)?;
        let entries = impact::of(s, &DataAction::Apply(&prepared.spec));
        let checked = || preconditions::checked_version(s, prepared.existing(s)?);
        ApiResult::Ok((expected.or_else(checked), entries))
    };
    let (expected, mut data_impact) = app.control.read(check).await?;
    let files = own_files::impact(app, &[&prepared.spec], &[]).await;
    data_impact.extend_from_slice(&files.entries);
    impact::require_consent(request, &data_impact)?;
    let changes_volumes = prepared.changes_volumes();
    if changes_volumes {
        // The volumes are persistent, so nothing would remove them after a refusal.
        app.control
            .read(|s| prepared.dry_run(s, request, app.control.now()))
            .await?;
    }
    files.accept(app, request).await?;
    if changes_volumes {
        prepared.admit(app, request, AdmissionMode::Apply).await?;
    }
    let preview = app
        .control
        .read(|s| plan::rollout(s, &prepared, &prepared.spec))
        .await;
    let reply = app.propose(request, prepared.command(expected)).await;
    let reply = reply.map_err(|why| preconditions::command_error(request, why))?;
    let mut applied = outcome(app, request, reply).await?;
    applied.created = applied.workload.id == prepared.new_id;
    applied.changed |= changes_volumes;
    applied.warnings.extend(prepared.warnings);
    if applied.changed {
        applied
            .warnings
            .extend(preview.gap.into_iter().chain(preview.warnings));
    }
    applied.warnings.extend(files.warnings);
    applied.warnings.extend(DataImpactView::lines(&data_impact));
    applied.data_impact = data_impact;
    Ok(applied)
}

/// The result of an earlier request with the same idempotency key.
pub async fn replay(app: &App, request: &ApiRequest) -> ApiResult<Option<WorkloadApplied>> {
    let (Some(key), now) = (&request.key, app.control.now()) else {
        return Ok(None);
    };
    let first = |s: &State| {
        (
            prism_state::stored_reply(s, key, now),
            s.key_used_at(&key.key, now),
        )
    };
    let (reply, key_used) = app.control.read(first).await;
    let Some(reply) = reply? else {
        return Ok(None);
    };
    let mut applied = outcome(app, request, reply).await?;
    // The key of the creating request is as old as the workload.
    applied.created = request.route.op == Op::WorkloadApply
        && applied.changed
        && applied.revision == 1
        && key_used == Some(applied.workload.created);
    let sets_routes = matches!(
        request.route.op,
        Op::WorkloadApply | Op::WorkloadEdit | Op::WorkloadRollback
    );
    if applied.changed && sets_routes {
        let warning = logins::replay_warning(&app.control, &[applied.workload.id]).await;
        applied.warnings.extend(warning);
    }
    Ok(Some(applied))
}

pub(super) async fn outcome(
    app: &App,
    request: &ApiRequest,
    reply: Reply,
) -> ApiResult<WorkloadApplied> {
    let Reply::WorkloadApplied {
        id,
        revision,
        changed,
    } = reply
    else {
        return Err(unexpected_reply(&reply));
    };
    let workload = super::detailed_view(app, request, id).await?;
    let overrides_spec = request.route.op == Op::WorkloadApply
        && app
            .control
            .read(|s| s.has_model_budget_override(id.0))
            .await;
    let warning = overrides_spec.then(|| {
        format!(
            "the file's `model_budget` does not apply, because the budget was changed later; see and set it with: prismctl model budget {}",
            workload.name
        )
    });
    Ok(WorkloadApplied {
        created: false,
        changed,
        revision,
        warnings: Vec::from_iter(warning),
        data_impact: Vec::new(),
        workload,
    })
}

pub(super) fn respond(applied: &WorkloadApplied) -> ApiResult<Response<Body>> {
    super::tagged_json(applied, &applied.workload)
}
