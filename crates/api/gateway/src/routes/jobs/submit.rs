//! Handles submissions: parses the body with `prism-spec`, assigns an id and a seed, and proposes
//! the command.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use prism_spec::{SpecError, WireKind, parse_wire};
use prism_state::{Command, JobCommand, Reply, State, Submission};
use prism_types::{JobId, Reason};

use super::sweeps;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult, unexpected_reply};
use crate::handler::api_request::ApiRequest;
use crate::handler::effect::EffectTracker;
use crate::middleware::idempotency;
use crate::routes::admission::{AdmissionMode, AdmissionRequest};
use crate::routes::{contents, jobs};

/// Bodies up to this size are parsed inline instead of on a blocking thread.
pub const INLINE_PARSE_BYTES_MAX: usize = 16 << 10;

impl From<SpecError> for ApiError {
    fn from(error: SpecError) -> Self {
        let mut api_error = Self::invalid(error.to_string());
        if error.position.line > 0 {
            api_error = api_error
                .detail("line", error.position.line)
                .detail("column", error.position.column);
        }
        if !error.field.is_empty() {
            api_error = api_error.detail("field", error.field);
        }
        api_error
    }
}

async fn submit(app: &Arc<App>, request: ApiRequest, kind: WireKind) -> ApiResult<JobId> {
    let (key, origin, visibility) = (request.key.clone(), request.origin(), request.visibility());
    let fit = request.query.optional_flag("fit");
    let rights = app.control.read(|s| request.rights(s)).await;
    let ApiRequest {
        body,
        memory: permit,
        effect,
        legacy_digest: digest_of_bytes,
        ..
    } = request;
    // Large submissions are processed one at a time, until they are committed or rejected.
    let _guard = match body.len() > INLINE_PARSE_BYTES_MAX {
        true => Some(app.lock_submissions().await),
        false => None,
    };
    let mut submission = super::resubmit::read(app, &visibility, kind, body).await?;
    drop(permit);
    apply_query_namespace(&visibility, &mut submission.spec.namespace)?;
    let namespace = &submission.spec.namespace;
    let namespace_exists = |s: &State| s.find_namespace(namespace.as_str(), &visibility).map(drop);
    app.control.read(namespace_exists).await?;
    check_memory(app).await?;
    let key = match key {
        Some(token_key) => {
            let shared = idempotency::for_namespace(token_key, namespace, &app.control).await;
            Some(idempotency::as_stored(shared, digest_of_bytes, &app.control).await)
        }
        None => None,
    };
    let (ms, entropy) = app.control.new_id_parts();
    let (id, spec) = (JobId::new(ms, entropy), &mut submission.spec);
    if is_new_request(app, key.as_ref()).await {
        let caller = origin.as_ref().and_then(prism_state::Origin::token);
        admit_job(app, &effect, id, spec, rights, caller, fit).await?;
    }
    let spec = Arc::new(submission.spec);
    let command = Command::Job(JobCommand::Submit(Submission {
        id,
        spec: spec.clone(),
        blobs: submission.blobs.into_iter().collect(),
        seed: seed(entropy),
    }));
    let result = app.control.propose_for(command, key, origin).await;
    if let Err(rejection) = &result {
        crate::routes::admission::roll_back_volumes(app, &spec.attached, rejection).await;
    }
    match effect.record(result)? {
        Reply::JobCreated { id } => {
            if let Err(mut removed) = app.control.read(|s| jobs::by_id_in(s, id).map(drop)).await {
                removed.rejection.outcome = prism_types::Outcome::Applied;
                return Err(removed.detail("id", id.to_string()));
            }
            contents::keep(app, &spec, id).await;
            Ok(id)
        }
        other => Err(unexpected_reply(&other)),
    }
}

/// Checks and replicates the uploads of a job, and resolves its image and volumes.
pub(crate) async fn admit_job(
    app: &App,
    effect: &EffectTracker,
    id: JobId,
    spec: &mut prism_spec::JobSpec,
    rights: prism_types::Rights,
    caller: Option<prism_types::TokenId>,
    fit: Option<bool>,
) -> ApiResult<()> {
    let trees = contents::digests(&spec.project);
    contents::check(app, &spec.namespace, &trees).await?;
    contents::replicate(app, effect, &spec.namespace, &trees, contents::COPY_WAIT).await?;
    admit_work(app, id, spec, rights, caller, fit, AdmissionMode::Apply).await
}

/// Checks a job against the caller's rights and the nodes, and resolves its image and volumes.
pub async fn admit_work(
    app: &App,
    id: JobId,
    spec: &mut prism_spec::JobSpec,
    rights: prism_types::Rights,
    caller: Option<prism_types::TokenId>,
    fit: Option<bool>,
    mode: AdmissionMode,
) -> ApiResult<()> {
    app.control
        .read(|s| super::pool_admission::check_names(s, spec))
        .await?;
    let offload = &spec.attached.offload;
    if offload.cluster.is_some() && offload.rerun_after.is_none() {
        // The job never runs here, so the other cluster resolves its image and decides whether it fits.
        let secrets =
            |s: &State| crate::routes::secrets::versions(s, &spec.namespace, &spec.attached);
        return app.control.read(secrets).await.map(drop);
    }
    let may_move = offload.overflow.is_some() && !spec.attached.has_local_secrets();
    let fit = match may_move || offload.cluster.is_some() {
        true => Some(false),
        false => fit,
    };
    let work = AdmissionRequest {
        kind_name: "job",
        id: id.0,
        namespace: &spec.namespace,
        image: &mut spec.image,
        attached: &mut spec.attached,
        paths: &spec.volumes,
        isolation: spec.isolation,
        instance: None,
        volume_node: None,
        resources: spec.isolation.reserves(spec.resources),
        rights,
        caller,
    };
    match work.run(app, fit, mode).await.map(drop) {
        Err(rejection) => {
            app.control
                .read(|s| super::pool_admission::reconsider(s, spec, rejection))
                .await
        }
        admitted => admitted,
    }
}

/// Gives the request's namespace to a spec that has none. Fails if the query and the spec disagree.
pub fn apply_query_namespace(
    visibility: &prism_state::Visibility,
    namespace: &mut prism_types::Name,
) -> ApiResult<()> {
    match &visibility.within {
        _ if namespace.as_str() == "default" => *namespace = visibility.namespace(),
        Some(requested) if requested != namespace => {
            return Err(ApiError::invalid(format!(
                "the query specifies namespace {requested}, but the body specifies {namespace}"
            ))
            .detail("field", "namespace"));
        }
        _ => {}
    }
    Ok(())
}

/// Returns false for a retry of a completed request, which gets the original response regardless of later changes.
pub(crate) async fn is_new_request(app: &App, key: Option<&prism_state::IdempotencyKey>) -> bool {
    let Some(key) = key else { return true };
    app.control
        .read(|s| {
            matches!(
                prism_state::stored_reply(s, key, app.control.now()),
                Ok(None)
            )
        })
        .await
}

/// Rejects submissions when memory is low. All results are held in memory, so a server that is
/// OOM-killed could not start again.
pub async fn check_memory(app: &App) -> ApiResult<()> {
    let used = app.control.read(State::leader_footprint).await;
    let Some(memory) = app.config.memory.filter(|memory| used.0 > memory.0 / 2) else {
        return Ok(());
    };
    let (used, memory) = (used.0 >> 20, memory.0 >> 20);
    let why = format!(
        "jobs and their results use {used} MiB of the server's {memory} MiB of memory; running work continues. Check usage with prismctl namespace ls, then remove jobs (prismctl job rm) or shorten retention (prismctl namespace set --keep)"
    );
    Err(ApiError::new(Reason::Pressure, why).retryable())
}

/// Parses a small body inline and a large one on a blocking thread. The body is freed before its
/// files are moved into place.
pub(crate) async fn read(kind: WireKind, body: Bytes) -> ApiResult<prism_spec::Submission> {
    if body.len() <= INLINE_PARSE_BYTES_MAX {
        return Ok(parse_wire(kind, body)?);
    }
    let parsed = prism_spawn::blocking(move || parse_wire(kind, body));
    Ok(parsed.await.map_err(|e| {
        ApiError::new(
            Reason::Internal,
            format!("the submission could not be read: {e}; nothing was changed"),
        )
    })??)
}

/// Derives a 64-bit seed from `entropy`, of which an ID uses only a part.
pub fn seed(entropy: u128) -> u64 {
    let low = u64::try_from(entropy & u128::from(u64::MAX)).unwrap_or_default();
    let high = u64::try_from(entropy >> 64).unwrap_or_default();
    low ^ high.rotate_left(32)
}

pub(crate) async fn job(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let id = submit(app, request, WireKind::Job).await?;
    jobs::job_response(app, id).await
}

pub(crate) async fn sweep(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let omit_beams = request.query.flag("summary");
    let id = submit(app, request, WireKind::Sweep).await?;
    sweeps::respond(app, id, omit_beams).await
}
