//! Handles submissions: parses the body with `prism-spec`, assigns an id and a seed, and proposes
//! the command. Also waits for sandboxes to start.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use prism_spec::{SpecError, WireKind, parse_sandbox_wire, parse_wire};
use prism_state::{Command, Reply, State, Submission};
use prism_types::{InstanceId, InstanceState, JobId, Reason};

use crate::admission::AdmissionRequest;
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::effect::EffectTracker;
use crate::{contents, idempotency, jobs, sandboxes, sweeps};

/// A body up to this many bytes is read where it came in.
pub(crate) const SMALL: usize = 16 << 10;
/// Sandboxes that name no disk share half of a quota: so many, unless it says how many there may be.
const DISK_PARTS: u32 = 5;

impl From<SpecError> for ApiError {
    fn from(error: SpecError) -> Self {
        let mut refusal = Self::invalid(error.to_string());
        if error.place.line > 0 {
            refusal = refusal
                .detail("line", error.place.line)
                .detail("column", error.place.column);
        }
        if !error.field.is_empty() {
            refusal = refusal.detail("field", error.field);
        }
        refusal
    }
}

/// An answer of the control plane that does not belong to the command: a defect.
pub(crate) fn unexpected(reply: &Reply) -> ApiError {
    ApiError::new(
        Reason::Internal,
        format!("unexpected reply from the control plane: {reply:?}"),
    )
}

async fn submit(app: &Arc<App>, request: ApiRequest, kind: WireKind) -> ApiResult<JobId> {
    let (key, origin, visibility) = (request.key.clone(), request.origin(), request.visibility());
    let fit = request.query.given("fit");
    let may_run_plain = app.control.read(|s| request.may_run_plain(s)).await;
    let ApiRequest {
        body,
        room,
        effect,
        digest_of_bytes,
        ..
    } = request;
    // Large ones go one at a time, from here until they are in the state or refused.
    let _turn = match body.len() > SMALL {
        true => Some(app.reader.lock().await),
        false => None,
    };
    let mut submission = crate::resubmit::read(app, &visibility, kind, body).await?;
    drop(room);
    put_into(&visibility, &mut submission.spec.namespace)?;
    let namespace = &submission.spec.namespace;
    let there = |s: &State| s.find_namespace(namespace.as_str(), &visibility).map(drop);
    app.control.read(there).await?;
    refuse_without_memory(app).await?;
    let key = match key {
        Some(own) => {
            let shared = idempotency::for_namespace(own, namespace, &app.control).await;
            Some(idempotency::as_stored(shared, digest_of_bytes, &app.control).await)
        }
        None => None,
    };
    let (ms, entropy) = app.control.mint();
    let (id, spec) = (JobId::new(ms, entropy), &mut submission.spec);
    if is_new(app, key.as_ref()).await {
        admit_job(app, &effect, id, spec, may_run_plain, fit).await?;
    }
    let spec = Arc::new(submission.spec);
    let command = Command::SubmitJob(Submission {
        id,
        spec: spec.clone(),
        blobs: submission.blobs.into_iter().collect(),
        seed: seed(entropy),
    });
    let answer = app.control.propose_for(command, key, origin).await;
    if let Err(refusal) = &answer {
        crate::admission::undo(app, &spec.attached, refusal).await;
    }
    match effect.record(answer)? {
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
        .read(|s| crate::pools::check_names(s, spec))
        .await?;
    let offload = &spec.attached.offload;
    if offload.cluster.is_some() && offload.rerun_after.is_none() {
        // It never runs here, so the other cluster resolves its image and decides whether it fits.
        let secrets = |s: &State| crate::secrets::versions(s, &spec.namespace, &spec.attached);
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
        Err(refusal) => {
            app.control
                .read(|s| crate::pools::reconsider(s, spec, refusal))
                .await
        }
        admitted => admitted,
    }
}

/// Takes the namespace of the query.
pub(crate) fn put_into(
    visibility: &prism_state::Visibility,
    namespace: &mut prism_types::Name,
) -> ApiResult<()> {
    match &visibility.within {
        Some(said) if namespace.as_str() == "default" => namespace.clone_from(said),
        Some(said) if said != namespace => {
            return Err(ApiError::invalid(format!(
                "the query specifies namespace {said}, but the body specifies {namespace}"
            ))
            .detail("field", "namespace"));
        }
        _ => {}
    }
    Ok(())
}

/// Whether a request is not one that was answered before, which gets the same answer whatever has changed since.
async fn is_new(app: &App, key: Option<&prism_state::IdempotencyKey>) -> bool {
    let Some(key) = key else { return true };
    app.control
        .read(|s| matches!(prism_state::answered(s, key, app.control.now()), Ok(None)))
        .await
}

/// All results are in the server's memory, and a server that is killed for it does not come up again.
pub(crate) async fn refuse_without_memory(app: &App) -> ApiResult<()> {
    let taken = app.control.read(State::footprint).await;
    let Some(memory) = app.config.memory.filter(|memory| taken.0 > memory.0 / 2) else {
        return Ok(());
    };
    let (taken, memory) = (taken.0 >> 20, memory.0 >> 20);
    let why = format!(
        "jobs and their results use {taken} MiB of the server's {memory} MiB of memory; running work continues. Check usage with prismctl namespace ls, then remove jobs (prismctl job rm) or shorten retention (prismctl namespace set --keep)"
    );
    Err(ApiError::new(Reason::Pressure, why).retryable())
}

/// Reads a body: a small one at once, a large one off the threads that serve everyone. The body itself is gone before its files are put in their places.
pub(crate) async fn read(kind: WireKind, body: Bytes) -> ApiResult<prism_spec::Submission> {
    if body.len() <= SMALL {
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

/// 64 bits of the entropy that an id does not use whole.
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
    let first =
        |s: &State| prism_state::answered(s, request.key.as_ref()?, app.control.now()).transpose();
    let reply = match app.control.read(first).await {
        Some(reply) => reply?,
        None => create_sandbox(app, &request).await?,
    };
    let Reply::SandboxCreated { id } = reply else {
        return Err(unexpected(&reply));
    };
    if request.query.given("wait") != Some(false) {
        settled(app, id).await;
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
    put_into(&visibility, &mut spec.namespace)?;
    let quota = |s: &State| {
        s.find_namespace(spec.namespace.as_str(), &visibility)
            .map(|n| n.quota)
    };
    let quota = app.control.read(quota).await?;
    let (node, size) = crate::snapshots::resolve(app, request, &mut spec).await?;
    if let Some(all) = quota.disk.filter(|_| spec.resources.disk.0 == 0) {
        spec.resources.disk = default_disk(all, quota.sandboxes, size);
    }
    let (ms, entropy) = app.control.mint();
    let id = InstanceId::new(ms, entropy);
    if is_new(app, request.key.as_ref()).await {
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
        work.admit(app, request.query.given("fit")).await?;
    }
    let (attached, spec) = (spec.attached.clone(), Arc::new(spec));
    let command = match node {
        Some(node) => Command::CreateSandboxOn { id, spec, node },
        None => Command::CreateSandbox { id, spec },
    };
    let answer = app.propose(request, command).await;
    if let Err(refusal) = &answer {
        crate::admission::undo(app, &attached, refusal).await;
    }
    Ok(answer?)
}

/// The disk size of an instance that sets none. Without a size, `quota` would not count its files.
pub(crate) fn default_disk(
    quota: prism_types::Bytes,
    parts: Option<u32>,
    snapshot_bytes: u64,
) -> prism_types::Bytes {
    let part = quota.0 / u64::from(parts.unwrap_or(DISK_PARTS).max(1)) / 2;
    prism_types::Bytes::mib((part >> 20).clamp(1, 10 << 10) + snapshot_bytes.div_ceil(1 << 20))
}

/// Waits until a sandbox neither waits nor starts, or for as long as is configured; answers with its state then.
pub(crate) async fn settled(app: &App, id: InstanceId) -> Option<InstanceState> {
    past(app, id, &[InstanceState::Pending, InstanceState::Starting]).await
}

/// The same for any states.
pub(crate) async fn past(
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
