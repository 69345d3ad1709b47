//! Handlers for execs in sandboxes and workload instances: start a command, stream its output, and
//! send input and signals.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_api::{ExecBody, ExecView};
use prism_protocol::{ExecRequest, rpc};
use prism_state::{AccessCommand, Command};
use prism_types::{InstanceId, InstanceState, Noun, Outcome, Reason, RunReport, StopCause};

use self::streaming::streamed;
use self::validate::id_of_key;
use crate::api_instances::{sandboxes, workloads};
use crate::api_jobs::output;
use crate::app::App;
use crate::handler::accept::{JSON, LINES};
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::workload_lookup::LocatedInstance;
use crate::handler::{list, response};

mod control;
mod legacy;
pub(crate) mod streaming;
mod validate;

pub(crate) use self::control::{input, resize, signal, signal_all};

/// The request's instance and its node.
async fn place(
    app: &Arc<App>,
    request: &ApiRequest,
    may_have_stopped: bool,
) -> ApiResult<LocatedInstance> {
    match request.route.noun {
        Noun::Workloads => workloads::locate::for_exec(app, request, may_have_stopped).await,
        _ => sandboxes::place(app, request, may_have_stopped).await,
    }
}

/// The instance that has stopped since it ran this very command.
async fn where_it_ran(
    app: &Arc<App>,
    api_request: &ApiRequest,
    request: &ExecRequest,
) -> Option<LocatedInstance> {
    let place = place(app, api_request, true).await.ok()?;
    place.exec_status(request.id.clone()).await.ok()?;
    // As the id is taken this starts nothing, and is refused unless the request is the same.
    place
        .node
        .call(rpc::Exec {
            sandbox: place.id,
            exec: request.clone(),
        })
        .await
        .ok()?;
    Some(place)
}

/// Starts it unless that was done; `key` is stored.
async fn begin(
    app: &Arc<App>,
    api_request: &ApiRequest,
    key: Option<&prism_state::IdempotencyKey>,
    request: ExecRequest,
) -> ApiResult<(LocatedInstance, prism_protocol::ExecInfo)> {
    let is_repeat = crate::middleware::idempotency::is_repeat(app, api_request).await?;
    let (place, is_repeat) = match place(app, api_request, is_repeat).await {
        Err(why) if !why.rejection.retryable => (
            where_it_ran(app, api_request, &request).await.ok_or(why)?,
            true,
        ),
        place => (place?, is_repeat),
    };
    let info = match key.zip(api_request.legacy_digest) {
        _ if is_repeat => place.exec_status(request.id).await?,
        Some((key, of_bytes)) => match place.exec_status(id_of_key(&key.key, of_bytes)).await {
            Ok(of_earlier_release) => of_earlier_release,
            Err(_) => {
                let info = app
                    .on_node(
                        api_request,
                        place.subject.clone(),
                        place.node.call(rpc::Exec {
                            sandbox: place.id,
                            exec: request,
                        }),
                    )
                    .await?;
                let keep_key = Command::Access(AccessCommand::RecordAudit {
                    subject: place.subject.clone(),
                    outcome: Outcome::Applied,
                });
                app.control
                    .propose_for(keep_key, api_request.key.clone(), None)
                    .await?;
                info
            }
        },
        None => {
            app.on_node(
                api_request,
                place.subject.clone(),
                place.node.call(rpc::Exec {
                    sandbox: place.id,
                    exec: request,
                }),
            )
            .await?
        }
    };
    Ok((place, info))
}

/// The exec that is remembered under a key, whichever sandbox has the name now.
async fn begun_before(
    app: &App,
    noun: Noun,
    remembered: &[u8],
) -> ApiResult<(LocatedInstance, prism_protocol::ExecInfo)> {
    let (instance, exec) = serde_json::from_slice(remembered)
        .map_err(|why| ApiError::new(Reason::Internal, why.to_string()))?;
    let place = match noun {
        Noun::Workloads => workloads::locate::by_id(app, instance).await?,
        _ => sandboxes::place_of(app, instance, true).await?,
    };
    let info = place
        .node
        .call(rpc::ExecInfo {
            sandbox: instance,
            exec,
            wait: None,
        })
        .await?;
    Ok((place, info))
}

/// `POST /sandboxes/{id}/exec` and `POST /workloads/{name}/exec`
pub(crate) async fn start(app: &Arc<App>, api_request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: ExecBody = api_request.json()?;
    // An id of the client's has it run once by itself, and without a commit.
    let key = api_request.key.as_ref().filter(|_| body.id.is_none());
    let request = validate::request(&api_request, body)?;
    let noun = api_request.route.noun;
    let mut begun = None;
    let first = async {
        let (place, info) = begun.insert(begin(app, &api_request, key, request).await?);
        Ok(response::line(&(place.id, &info.id)))
    };
    let first = app.replays.once(api_request.key.as_ref(), first).await?;
    let (place, mut info) = match begun {
        Some(begun) => begun,
        None => begun_before(app, noun, &first).await.map_err(|mut why| {
            why.rejection.outcome = if why.rejection.retryable {
                Outcome::Unknown
            } else {
                Outcome::Applied
            };
            why
        })?,
    };
    let streams = api_request
        .query
        .optional_flag("stream")
        .unwrap_or_else(|| api_request.preferred_type(&[JSON, LINES]) == LINES);
    let instance = place.id;
    let mut response = if streams {
        streamed(app, place, info, api_request).await
    } else {
        if let Some(report) = &mut info.report {
            add_stop_reason(app, instance, report).await;
        }
        response::json(&output::exec(info))?
    };
    if noun == Noun::Workloads {
        response::set_instance(&mut response, instance);
    }
    Ok(response)
}

/// `GET /sandboxes/{id}/execs/{exec}/events`
pub(crate) async fn events(app: &Arc<App>, api_request: ApiRequest) -> ApiResult<Response<Body>> {
    let place = place(app, &api_request, true).await?;
    let info = place
        .exec_status(api_request.param("exec")?.to_owned())
        .await?;
    Ok(streamed(app, place, info, api_request).await)
}

/// If a stop of its instance interrupted a command, adds the reason for that stop to its report.
async fn add_stop_reason(app: &App, instance: InstanceId, report: &mut RunReport) {
    /// The two ends are further apart than this when the sandbox was started again in between.
    const APART_MS: u64 = 30_000;
    if report.cause != StopCause::Requested {
        return;
    }
    let ended = report.started.after(report.wall);
    let why = |state: &prism_state::State| {
        let record = state.instance(instance)?;
        let is_that_end = match record.finished {
            Some(at) => at.0.abs_diff(ended.0) < APART_MS,
            None => record.state == InstanceState::Stopping,
        };
        let why = crate::api_jobs::jobs::non_empty(&record.message)
            .unwrap_or_else(|| "a stop was requested".to_owned());
        is_that_end.then(|| format!(": {why}"))
    };
    let why = app.control.read(why).await.unwrap_or_default();
    let is_sandbox = |state: &prism_state::State| {
        state
            .instance(instance)
            .is_none_or(|record| record.is_sandbox())
    };
    let noun = if app.control.read(is_sandbox).await {
        "sandbox"
    } else {
        "instance"
    };
    report.replace_detail(format!("its {noun} was stopped{why}"));
}

pub(crate) async fn list(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    let limit = list::limit(api_request)?;
    let after: Option<String> = list::cursor(api_request, "e")?;
    let place = place(app, api_request, true).await?;
    let mut all = place.node.call(rpc::Execs { sandbox: place.id }).await?;
    let query = &api_request.query;
    let (pid, tag) = (query.number("pid"), query.text("tag"));
    all.retain(|info| {
        (info.report.is_none() || !query.flag("active"))
            && (pid.is_none() || pid == info.pid.map(u64::from))
            && (tag.is_none() || tag == info.tag.as_deref())
    });
    let total = all.len();
    // The node forgets the oldest, so a place in its list would move.
    let from = after.map_or(0, |after| {
        let (started, id) = after.split_once('.').unwrap_or_default();
        let is_earlier = |info: &&prism_protocol::ExecInfo| {
            info.started
                .is_some_and(|at| at.0 < started.parse().unwrap_or(0))
        };
        all.iter()
            .position(|info| info.id == id)
            .map_or_else(|| all.iter().take_while(is_earlier).count(), |at| at + 1)
    });
    let mut items: Vec<ExecView> = Vec::new();
    for mut info in all.into_iter().skip(from).take(limit) {
        if let Some(report) = &mut info.report {
            add_stop_reason(app, place.id, report).await;
        }
        items.push(output::exec(info));
    }
    let end = from.saturating_add(items.len());
    let next = items
        .last()
        .filter(|_| end < total)
        .map(|last| format!("e.{}.{}", last.started.unwrap_or_default().0, last.id));
    response::json(&prism_api::Page { items, next })
}

pub(crate) async fn get(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    response::json(&look(app, api_request, api_request.query.duration("wait")).await?)
}

/// The exec of a request, after its end or so long.
pub(crate) async fn look(
    app: &Arc<App>,
    api_request: &ApiRequest,
    wait: Option<Duration>,
) -> ApiResult<ExecView> {
    let place = place(app, api_request, true).await?;
    let exec = api_request.param("exec")?.to_owned();
    let mut info = place.exec_status(exec.clone()).await?;
    if wait.is_some() && info.report.is_none() {
        let later = app
            .stop
            .run_until_cancelled(place.node.call(rpc::ExecInfo {
                sandbox: place.id,
                exec,
                wait,
            }))
            .await;
        info = match later {
            Some(Err(why)) if why.reason == Reason::Lost && !app.stop.is_cancelled() => {
                let why = "the connection to the node was lost while waiting; try again";
                return Err(ApiError::new(Reason::Lost, why).retryable());
            }
            later => later.and_then(Result::ok).unwrap_or(info),
        };
    }
    if let Some(report) = &mut info.report {
        add_stop_reason(app, place.id, report).await;
    }
    Ok(output::exec(info))
}
