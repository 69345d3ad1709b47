//! Handlers for `/sandboxes`: list, read and stop sandboxes, and find a sandbox's node.

pub(crate) mod channels;
pub(crate) mod execs;
pub(crate) mod files;
pub(crate) mod forks;
pub(crate) mod handlers;
pub(crate) mod idle;
pub(crate) mod idle_clock;
pub(crate) mod pause;
pub(crate) mod running_work;
pub(crate) mod sandbox_start;
pub(crate) mod settings;
pub(crate) mod snapshot_settings;
pub(crate) mod snapshots;
pub(crate) mod templates;
pub(crate) mod usage;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;

use prism_api::{SandboxView, TimeoutBody};
use prism_protocol::rpc;
use prism_spec::ImageRef;
use prism_state::{Command, InstanceCommand, InstanceRecord, State, Subject};
use prism_types::{InstanceId, InstanceState, Reason, parse_duration};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::{Filter, cursor, limit, page};
use crate::handler::response;
use crate::handler::workload_lookup::LocatedInstance;
use crate::middleware::idempotency::is_repeat;
use crate::routes::jobs;

/// The stored budget counts billionths of a dollar, so the view has its request form.
fn attached_view(attached: &prism_spec::Attachments) -> serde_json::Value {
    let mut view = serde_json::json!(attached);
    if let Some(budget) = view.get_mut("model_budget") {
        *budget = prism_spec::model_budget_to_wire(attached.model_budget);
    }
    view
}

/// A sandbox's view.
pub fn view(state: &State, record: &InstanceRecord) -> SandboxView {
    let spec = &record.spec;
    let attached = prism_spec::Attachments {
        reserve_memory: None,
        ..spec.attached.clone()
    };
    SandboxView {
        attached: (!prism_types::is_default(&attached)).then(|| attached_view(&attached)),
        reserved_memory_bytes: (!record.state.is_final()).then_some(spec.reserves().memory.0),
        required_rights: prism_state::AccessNeeds::of_sandbox_use(spec).ungranted(state),
        pause_idle_ms: spec.pause.idle.map(|time| time.0),
        id: record.id,
        name: spec.name.as_ref().map(ToString::to_string),
        namespace: spec.namespace.to_string(),
        owner: state.owner(record.id.0).map(|by| by.name.to_string()),
        owner_token: state.owner(record.id.0).map(|by| by.token),
        status: record.state,
        paused: record.is_paused(),
        pausable: state.can_pause(record),
        paused_at: record.paused_since(),
        paused_until: record.paused_until().filter(|_| record.is_paused()),
        pause_on_timeout: spec.pause.on_timeout,
        wake_on_request: spec.pause.wake,
        pause_retention_ms: spec.pause.retention.map(|time| time.0),
        image: match spec.image() {
            ImageRef::Host => "host".to_owned(),
            ImageRef::Named(name) => name.clone(),
        },
        isolation: Some(spec.isolation().as_str().to_owned()),
        snapshot: spec.snapshot().map(str::to_owned),
        resources: spec.resources,
        pids: spec.kind.container().map_or(0, |container| container.pids),
        node_id: record.node,
        node: record
            .node
            .and_then(|id| Some(state.node(id)?.record().name.to_string())),
        labels: spec.labels.clone(),
        annotations: (!spec.annotations.is_empty()).then(|| spec.annotations.clone()),
        env: None,
        created: record.created,
        started: record.started,
        finished: record.finished.filter(|_| record.state.is_final()),
        expires: record.expires.filter(|_| !record.pausing),
        reason: record.reason,
        message: jobs::non_empty(&record.message),
        kept: record.is_kept().then_some(true),
        guest: record.guest().map(Into::into),
        kept_until: record.due().filter(|_| record.is_kept()),
    }
}

pub(crate) async fn list(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let filter = Filter::from_request(request)?;
    let limit = limit(request)?;
    let tag = crate::handler::list::tag(request, "s", "asc");
    let last: Option<InstanceId> = cursor(request, &tag)?;
    let name = request.query.text("name");
    let (all, kept) = (
        request.query.flag("all") || request.query.text("state").is_some(),
        request.query.flag("kept"),
    );
    let items = app
        .control
        .read(|s| {
            let sandboxes: Box<dyn Iterator<Item = _>> = match request.query.text("order") {
                Some("asc") => Box::new(s.sandboxes().filter(|b| Some(b.id) > last)),
                _ => Box::new(
                    s.sandboxes()
                        .rev()
                        .filter(|b| last.is_none_or(|id| b.id < id)),
                ),
            };
            sandboxes
                .filter(|b| {
                    request.query.matches_state(b.state.as_str())
                        && filter.created.contains(Some(b.created))
                })
                .filter(|b| name.is_none() || name == b.spec.name.as_ref().map(|own| own.as_str()))
                .filter(|b| {
                    let name = b.spec.name.as_ref().map_or("", |own| own.as_str());
                    filter.search.matches(name, b.id.0)
                })
                .filter(|b| all || !b.state.is_final() || b.is_parked() || kept && b.is_kept())
                .filter(|b| filter.matches(&b.spec.labels, &b.spec.namespace))
                .filter(|b| filter.matches_owner(s, b.id.0))
                .take(limit + 1)
                .map(|b| view(s, b))
                .collect()
        })
        .await;
    response::json(&page(items, limit, &tag, |b: &SandboxView| {
        b.id.to_string()
    }))
}

async fn id_of(app: &App, request: &ApiRequest) -> ApiResult<InstanceId> {
    let text = request.param("id")?;
    let visibility = request.visibility();
    let found = |s: &State| {
        s.find_sandbox(text, &visibility)
            .map(|b| (b.id, b.spec.clone()))
    };
    let (id, spec) = app.control.read(found).await?;
    request.check_namespace(&id.to_string(), spec.namespace.as_str())?;
    Ok(id)
}

/// Finds the request's sandbox. If no active sandbox has the name, uses the latest one whose files are retained.
pub(crate) async fn find_with_files(app: &App, request: &ApiRequest) -> ApiResult<InstanceRecord> {
    let (text, visibility) = (request.param("id")?, request.visibility());
    let sandbox = app
        .control
        .read(|s| s.find_kept_sandbox(text, &visibility).cloned())
        .await?;
    request.check_namespace(&sandbox.id.to_string(), sandbox.spec.namespace.as_str())?;
    Ok(sandbox)
}

pub(crate) async fn stop(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = find_with_files(app, request).await?.id;
    if !is_repeat(app, request).await? {
        // This fails on a node that would not retain the files.
        is_stopped_on_node(app, id).await?;
    }
    app.propose(
        request,
        Command::Instance(InstanceCommand::StopSandbox { id }),
    )
    .await?;
    sandbox_start::wait_until_not_in(app, id, &[InstanceState::Stopping]).await;
    by_id(app, id).await
}

pub(crate) async fn start(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let InstanceRecord { id, node, .. } = find_with_files(app, request).await?;
    if !is_repeat(app, request).await? {
        await_stopped(app, id, node).await?;
    }
    app.propose(
        request,
        Command::Instance(InstanceCommand::StartSandbox { id }),
    )
    .await?;
    sandbox_start::wait_until_started(app, id).await;
    by_id(app, id).await
}

/// Waits for a stopping sandbox. Fails if its node is offline or has not stopped it yet.
async fn await_stopped(
    app: &Arc<App>,
    id: InstanceId,
    node: Option<prism_types::NodeId>,
) -> ApiResult<()> {
    let is_offline = |s: &State| {
        node.is_some_and(|id| {
            s.node(id)
                .is_none_or(|n| n.record().state == prism_types::NodeState::Offline)
        })
    };
    if app.control.read(is_offline).await {
        return Err(ApiError::new(
            Reason::WrongState,
            format!(
                "the files of sandbox {id} are on a node that is offline; see prismctl node ls"
            ),
        )
        .retryable());
    }
    let mut state = sandbox_start::wait_until_not_in(app, id, &[InstanceState::Stopping]).await;
    // Right after a reboot, the node may not have reported the stop yet.
    if state == Some(InstanceState::Running) && is_stopped_on_node(app, id).await? {
        state = sandbox_start::wait_until_not_in(app, id, &[InstanceState::Running]).await;
    }
    if node.is_some()
        && state.is_some_and(InstanceState::is_final)
        && !is_stopped_on_node(app, id).await?
        && app
            .control
            .read(|s| s.sandbox(id).is_some_and(InstanceRecord::is_kept))
            .await
    {
        return Err(ApiError::new(
            Reason::WrongState,
            format!("sandbox {id} is still stopping; try again in a moment"),
        )
        .retryable());
    }
    Ok(())
}

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = id_of(app, request).await?;
    let with_env = request.query.flag("env");
    if with_env && !request.may_call(prism_api::Op::ExecStart) {
        let message = "reading a sandbox's variables needs a token that can run commands in it";
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    if let Some(limit) = request.query.duration("wait") {
        let is_settled = |s: &State| {
            s.sandbox(id)
                .is_none_or(|b| b.state == InstanceState::Running || b.state.is_final())
        };
        crate::handler::watch::until(app, request, (id.0, limit), is_settled).await?;
    }
    respond(app, id, with_env).await
}

pub(crate) async fn by_id(app: &Arc<App>, id: InstanceId) -> ApiResult<Response<Body>> {
    respond(app, id, false).await
}

async fn respond(app: &Arc<App>, id: InstanceId, with_env: bool) -> ApiResult<Response<Body>> {
    let describe = |s: &State| {
        s.sandbox(id).map(|record| SandboxView {
            env: with_env.then(|| record.spec.env.clone()),
            ..view(s, record)
        })
    };
    match app.control.read(describe).await {
        Some(mut view) => {
            if view.status == InstanceState::Pending
                && let Ok(explanation) = app.control.explain(&id.to_string()).await
            {
                (view.reason, view.message) =
                    (Some(Reason::NoPlacement), Some(explanation.sentence));
            }
            response::json(&view)
        }
        None => Err(ApiError::not_found(format!(
            "sandbox {id} no longer exists"
        ))),
    }
}

pub(crate) async fn delete(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let id = find_with_files(app, &request).await?.id;
    let command = Command::Instance(InstanceCommand::DeleteSandbox { id });
    app.propose(&request, command).await?;
    by_id(app, id).await
}

pub(crate) async fn timeout(app: &Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: TimeoutBody = request.json()?;
    let duration = body.timeout.as_deref().map(parse_duration).transpose();
    let duration = duration.map_err(|why| ApiError::invalid(why).detail("field", "timeout"))?;
    let id = id_of(app, &request).await?;
    match duration.filter(|duration| duration.0 > 0) {
        Some(duration) if request.query.flag("at_least") => {
            pause::extend(app, &request, id, duration).await?
        }
        duration => {
            let until = duration.map(|duration| app.control.now().after(duration));
            app.propose(
                &request,
                Command::Instance(InstanceCommand::SetSandboxTimeout { id, until }),
            )
            .await?;
        }
    }
    by_id(app, id).await
}

/// Finds the request's sandbox and its node, waiting if the sandbox is starting. With
/// `allow_stopped`, also finds a finished or paused sandbox. Otherwise a paused one is resumed or
/// rejected.
pub(crate) async fn locate(
    app: &App,
    request: &ApiRequest,
    allow_stopped: bool,
) -> ApiResult<LocatedInstance> {
    let id = if allow_stopped {
        find_with_files(app, request).await?.id
    } else {
        id_of(app, request).await?
    };
    // Commands, files, channels and forks reach the sandbox's host paths. Logs do not.
    if !allow_stopped
        || request.route.is_mutating()
        || request.route.op == prism_api::Op::ChannelRead
    {
        let check = |s: &State| {
            s.instance(id).map_or(Ok(()), |it| {
                prism_state::AccessNeeds::of_sandbox_use(&it.spec).check(s, request.rights(s))
            })
        };
        app.control.read(check).await?;
    }
    let located = locate_by_id(app, id, allow_stopped).await?;
    if !allow_stopped {
        pause::wake(app, request, &located).await?;
    }
    Ok(located)
}

/// Finds a sandbox and its node by ID, waiting if the sandbox is starting.
pub(crate) async fn locate_by_id(
    app: &App,
    id: InstanceId,
    allow_stopped: bool,
) -> ApiResult<LocatedInstance> {
    let mut state = app.control.read(|s| s.sandbox(id).map(|b| b.state)).await;
    if matches!(
        state,
        Some(InstanceState::Pending | InstanceState::Starting)
    ) {
        state = sandbox_start::wait_until_started(app, id).await;
    }
    let record = app.control.read(|s| s.sandbox(id).cloned()).await;
    let Some(record) = record else {
        return Err(ApiError::not_found(format!(
            "sandbox {id} no longer exists"
        )));
    };
    if state == Some(InstanceState::Pending) && record.node.is_none()
        || state == Some(InstanceState::Starting) && !allow_stopped
    {
        let why = app.control.explain(&id.to_string()).await?.sentence;
        let why = format!(
            "sandbox {id} is {} ({why}); try again when it is running",
            record.state
        );
        return Err(ApiError::new(Reason::WrongState, why)
            .retryable()
            .detail("status", record.state.as_str()));
    }
    if state != Some(InstanceState::Running) && !(allow_stopped && record.node.is_some()) {
        let why = jobs::non_empty(&record.message).map_or_else(String::new, |m| format!(" ({m})"));
        let hint = if record.is_kept() {
            format!("; its files are kept, so you can restart it: prismctl sandbox start {id}")
        } else {
            String::new()
        };
        return Err(ApiError::new(
            Reason::WrongState,
            format!(
                "sandbox {id} is {}{why}, but must be running{hint}",
                record.state
            ),
        )
        .detail("status", record.state.as_str()));
    }
    if let Some(node_id) = record.node {
        app.await_node(node_id).await;
    }
    match record
        .node
        .and_then(|node_id| Some((node_id, app.control.node(node_id)?)))
    {
        Some((node_id, node)) => Ok(LocatedInstance {
            id,
            on: node_id,
            node,
            subject: Subject::Sandbox(id),
        }),
        None => Err(ApiError::new(
            Reason::Lost,
            format!("the node of sandbox {id} is not connected; try again when it reconnects"),
        )
        .retryable()),
    }
}

/// Fails if the node no longer has the sandbox's files.
async fn is_stopped_on_node(app: &App, sandbox: InstanceId) -> ApiResult<bool> {
    let node = locate_by_id(app, sandbox, true).await?.node;
    Ok(node.call(rpc::IsStopped { sandbox }).await?)
}
