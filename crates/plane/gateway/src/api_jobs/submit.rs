//! Handles submissions: parses the body with `prism-spec`, assigns an id and a seed, and proposes
//! the command. Also waits for sandboxes to start.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use prism_spec::{SpecError, WireKind, parse_sandbox_wire, parse_wire};
use prism_state::{Command, InstanceCommand, JobCommand, Reply, State, Submission};
use prism_types::{InstanceId, InstanceState, JobId, Reason};

use crate::api_data::admission::AdmissionRequest;
use crate::api_data::contents;
use crate::api_instances::sandboxes;
use crate::api_jobs::{jobs, sweeps};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::effect::EffectTracker;
use crate::middleware::idempotency;

/// Bodies up to this size are parsed inline instead of on a blocking thread.
pub(crate) const INLINE_PARSE_BYTES_MAX: usize = 16 << 10;
/// Sandboxes without a disk size share half of the disk quota. This is the number of shares if the
/// quota has no sandbox limit.
const DEFAULT_DISK_SHARES: u32 = 5;

impl From<SpecError> for ApiError {
    fn from(error: SpecError) -> Self {
        let mut api_error = Self::invalid(error.to_string());
        if error.place.line > 0 {
            api_error = api_error
                .detail("line", error.place.line)
                .detail("column", error.place.column);
        }
        if !error.field.is_empty() {
            api_error = api_error.detail("field", error.field);
        }
        api_error
    }
}

/// Builds the error for a control plane reply that does not match the command, which is a bug.
pub(crate) fn unexpected(reply: &Reply) -> ApiError {
    ApiError::new(
        Reason::Internal,
        format!("unexpected reply from the control plane: {reply:?}"),
    )
}

async fn submit(app: &Arc<App>, request: ApiRequest, kind: WireKind) -> ApiResult<JobId> {
    let (key, origin, visibility) = (request.key.clone(), request.origin(), request.visibility());
    let fit = request.query.optional_flag("fit");
    let may_run_plain = app.control.read(|s| request.may_run_plain(s)).await;
    let ApiRequest {
        body,
        memory: permit,
        effect,
        legacy_digest: digest_of_bytes,
        ..
    } = request;
    // Large submissions are processed one at a time, until they are committed or rejected.
    let _guard = match body.len() > INLINE_PARSE_BYTES_MAX {
        true => Some(app.submission_lock.lock().await),
        false => None,
    };
    let mut submission = crate::api_jobs::resubmit::read(app, &visibility, kind, body).await?;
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
        admit_job(app, &effect, id, spec, may_run_plain, fit).await?;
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
        crate::api_data::admission::undo(app, &spec.attached, rejection).await;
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
        other => Err(unexpected(&other)),
    }
}

/// Checks and replicates the uploads of a job, and resolves its image and volumes.
pub(crate) async fn admit_job(
    app: &App,
    effect: &EffectTracker,
    id: JobId,
    spec: &mut prism_spec::JobSpec,
    may_run_plain: bool,
    fit: Option<bool>,
) -> ApiResult<()> {
    let trees = contents::digests(&spec.project);
    contents::check(app, &spec.namespace, &trees).await?;
    contents::replicate(app, effect, &spec.namespace, &trees, contents::COPY_WAIT).await?;
    app.control
        .read(|s| crate::api_jobs::pool_admission::check_names(s, spec))
        .await?;
    let offload = &spec.attached.offload;
    if offload.cluster.is_some() && offload.rerun_after.is_none() {
        // The job never runs here, so the other cluster resolves its image and decides whether it fits.
        let secrets =
            |s: &State| crate::api_data::secrets::versions(s, &spec.namespace, &spec.attached);
        return app.control.read(secrets).await.map(drop);
    }
    let may_move = offload.overflow.is_some() && !spec.attached.has_local_secrets();
    let fit = match may_move || offload.cluster.is_some() {
        true => Some(false),
        false => fit,
    };
    let work = AdmissionRequest {
        noun: "job",
        id: id.0,
        namespace: &spec.namespace,
        image: &mut spec.image,
        attached: &mut spec.attached,
        paths: &spec.volumes,
        isolation: spec.isolation,
        instance: None,
        volume_node: None,
        resources: spec.isolation.reserves(spec.resources),
        may_run_plain,
    };
    match work.admit(app, fit).await {
        Err(rejection) => {
            app.control
                .read(|s| crate::api_jobs::pool_admission::reconsider(s, spec, rejection))
                .await
        }
        admitted => admitted,
    }
}

/// Applies the `namespace` query parameter. Fails if the body names a different, non-default namespace.
pub(crate) fn apply_query_namespace(
    visibility: &prism_state::Visibility,
    namespace: &mut prism_types::Name,
) -> ApiResult<()> {
    match &visibility.within {
        Some(requested) if namespace.as_str() == "default" => namespace.clone_from(requested),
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
async fn is_new_request(app: &App, key: Option<&prism_state::IdempotencyKey>) -> bool {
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
pub(crate) async fn check_memory(app: &App) -> ApiResult<()> {
    let used = app.control.read(State::footprint).await;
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
pub(crate) fn seed(entropy: u128) -> u64 {
    let low = u64::try_from(entropy & u128::from(u64::MAX)).unwrap_or_default();
    let high = u64::try_from(entropy >> 64).unwrap_or_default();
    low ^ high.rotate_left(32)
}

pub(crate) async fn job(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let id = submit(app, request, WireKind::Job).await?;
    jobs::by_id(app, id).await
}

pub(crate) async fn sweep(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let omit_beams = request.query.flag("summary");
    let id = submit(app, request, WireKind::Sweep).await?;
    sweeps::respond(app, id, omit_beams).await
}

pub(crate) async fn sandbox(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let original_reply = |s: &State| {
        prism_state::stored_reply(s, request.key.as_ref()?, app.control.now()).transpose()
    };
    let reply = match app.control.read(original_reply).await {
        Some(reply) => reply?,
        None => create_sandbox(app, &request).await?,
    };
    let Reply::SandboxCreated { id } = reply else {
        return Err(unexpected(&reply));
    };
    if request.query.optional_flag("wait") != Some(false) {
        wait_until_started(app, id).await;
    }
    sandboxes::by_id(app, id).await
}

async fn create_sandbox(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Reply> {
    let body: &[u8] = if request.body.is_empty() {
        b"{}"
    } else {
        &request.body
    };
    let mut spec = parse_sandbox_wire(body)?;
    if !spec.annotations.is_empty()
        && app.control.read(State::data_format).await == prism_state::DataFormat::Legacy
    {
        let message = "older servers cannot store annotations; upgrade all servers first";
        return Err(ApiError::new(Reason::WrongState, message).retryable());
    }
    let visibility = request.visibility();
    apply_query_namespace(&visibility, &mut spec.namespace)?;
    let quota = |s: &State| {
        s.find_namespace(spec.namespace.as_str(), &visibility)
            .map(|n| n.quota)
    };
    let quota = app.control.read(quota).await?;
    let (node, size) = crate::api_instances::snapshots::resolve(app, request, &mut spec).await?;
    if let Some(disk_quota) = quota.disk.filter(|_| spec.resources.disk.0 == 0) {
        spec.resources.disk = default_disk(disk_quota, quota.sandboxes, size);
    }
    let (ms, entropy) = app.control.new_id_parts();
    let id = InstanceId::new(ms, entropy);
    if is_new_request(app, request.key.as_ref()).await {
        let work = AdmissionRequest {
            noun: "sandbox",
            id: id.0,
            namespace: &spec.namespace,
            image: &mut spec.image,
            attached: &mut spec.attached,
            paths: &[],
            isolation: spec.isolation,
            instance: None,
            volume_node: None,
            resources: spec.isolation.reserves(spec.resources),
            may_run_plain: app.control.read(|s| request.may_run_plain(s)).await,
        };
        work.admit(app, request.query.optional_flag("fit")).await?;
    }
    let (attached, spec) = (spec.attached.clone(), Arc::new(spec));
    let command = match node {
        Some(node) => Command::Instance(InstanceCommand::CreateSandboxOn { id, spec, node }),
        None => Command::Instance(InstanceCommand::CreateSandbox { id, spec }),
    };
    let result = app.propose(request, command).await;
    if let Err(rejection) = &result {
        crate::api_data::admission::undo(app, &attached, rejection).await;
    }
    Ok(result?)
}

/// The disk size of an instance that sets none. Without a size, `quota` would not count its files.
pub(crate) fn default_disk(
    quota: prism_types::Bytes,
    parts: Option<u32>,
    snapshot_bytes: u64,
) -> prism_types::Bytes {
    let part = quota.0 / u64::from(parts.unwrap_or(DEFAULT_DISK_SHARES).max(1)) / 2;
    prism_types::Bytes::mib((part >> 20).clamp(1, 10 << 10) + snapshot_bytes.div_ceil(1 << 20))
}

/// Waits until a sandbox is no longer pending or starting, or until the configured timeout. Returns its state.
pub(crate) async fn wait_until_started(app: &App, id: InstanceId) -> Option<InstanceState> {
    wait_until_not_in(app, id, &[InstanceState::Pending, InstanceState::Starting]).await
}

/// Waits until a sandbox is in none of `states`, or until the configured timeout. Returns its state.
pub(crate) async fn wait_until_not_in(
    app: &App,
    id: InstanceId,
    states: &[InstanceState],
) -> Option<InstanceState> {
    let state = move |s: &State| s.sandbox(id).map(|b| b.state);
    let is_pending = |s: &State| state(s).is_some_and(|state| states.contains(&state));
    wait_while(app, id, is_pending).await;
    app.control.read(state).await
}

/// Checks `is_pending` at each change of a sandbox, for at most the configured time.
pub(crate) async fn wait_while(app: &App, id: InstanceId, is_pending: impl Fn(&State) -> bool) {
    let deadline = tokio::time::Instant::now() + app.config.start_wait;
    let wait = app.control.await_change(id.0);
    loop {
        let change = wait.change();
        if !app.control.read(&is_pending).await {
            return;
        }
        tokio::select! {
            () = change => {}
            () = app.stop.cancelled() => return,
            () = tokio::time::sleep_until(deadline) => return,
        }
    }
}
