//! Pauses and resumes sandboxes, and wakes them for other requests.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::Op;
use prism_protocol::rpc;
use prism_state::{Command, DataFormat, InstanceCommand, State};
use prism_types::{InstanceId, InstanceState, Millis, Reason};

use super::sandbox_start::wait_while;
use super::{by_id, id_of, idle, locate_by_id};
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::workload_lookup::LocatedInstance;

/// Responds once the node's report of the change is committed.
pub(crate) async fn set_paused(app: Arc<App>, request: ApiRequest) -> ApiResult<Response<Body>> {
    let paused = request.route.op == Op::SandboxPause;
    let id = id_of(&app, &request).await?;
    let LocatedInstance { node, subject, .. } = locate_by_id(&app, id, false).await?;
    if app.control.read(State::data_format).await == DataFormat::Legacy {
        let message = "older servers cannot record a pause; upgrade all servers first";
        return Err(ApiError::new(Reason::WrongState, message).retryable());
    }
    let _turn = take_turn(&app, id).await;
    idle::record_request(&app, id, !paused);
    if !paused {
        restore_memory(&app, id).await?;
    }
    let call = node.call(rpc::SetPaused(id, paused));
    app.on_node(&request, subject, call).await?;
    await_report(&app, id, paused).await?;
    idle::record_request(&app, id, false);
    by_id(&app, id).await
}

/// Resumes a paused sandbox if its policy allows that, and refuses the request otherwise.
pub(super) async fn wake(
    app: &App,
    request: &ApiRequest,
    located: &LocatedInstance,
) -> ApiResult<()> {
    let id = located.id;
    let may_wake = move |s: &State| {
        let sandbox = s.sandbox(id)?;
        // An idle sandbox may be pausing now, which only its turn rules out.
        let policy = sandbox.spec.pause;
        (sandbox.is_paused() || sandbox.pausing || policy.idle.is_some()).then_some(policy.wake)
    };
    match app.control.read(may_wake).await {
        None => Ok(()),
        Some(_) if request.route.op == Op::SandboxFork => Ok(()),
        Some(false) => {
            let message =
                format!("sandbox {id} is paused; resume it with: prismctl sandbox resume {id}");
            let error = ApiError::new(Reason::WrongState, message).detail("status", "PAUSED");
            // Clients take a final refusal of input to mean that the command has closed it.
            Err(match request.route.op {
                Op::ExecInput => error.retryable(),
                _ => error,
            })
        }
        Some(true) => {
            let _turn = take_turn(app, id).await;
            let is_paused = |s: &State| s.sandbox(id).is_some_and(|b| b.is_paused() || b.pausing);
            if app.control.read(is_paused).await {
                idle::record_request(app, id, true);
                restore_memory(app, id).await?;
                located.node.call(rpc::SetPaused(id, false)).await?;
            }
            await_report(app, id, false).await?;
            idle::record_request(app, id, false);
            Ok(())
        }
    }
}

/// Waits until the sandbox has reserved the memory that it released in its pause.
async fn restore_memory(app: &App, id: InstanceId) -> ApiResult<()> {
    let released = move |s: &State| s.released_by(s.sandbox(id)?);
    if app.control.read(released).await.is_none() {
        return Ok(());
    }
    let command = Command::Instance(InstanceCommand::RestoreSandboxMemory { id });
    app.control.propose(command, None).await?;
    wait_while(app, id, |s| released(s).is_some()).await;
    let Some(missing) = app.control.read(released).await else {
        return Ok(());
    };
    let message = format!(
        "sandbox {id} is paused, and resumes as soon as its node has {} of memory free; try again",
        missing.memory
    );
    Err(ApiError::new(Reason::WrongState, message)
        .retryable()
        .detail("status", "PAUSED"))
}

pub(super) fn lock_key(id: InstanceId) -> String {
    format!("pause {id}")
}

/// Lengthens the lifetime. If it has just expired, this takes effect after the automatic pause.
pub(super) async fn extend(
    app: &App,
    request: &ApiRequest,
    id: InstanceId,
    lifetime: Millis,
) -> ApiResult<()> {
    let command = Command::Instance(InstanceCommand::ExtendSandbox {
        id,
        lifetime,
        renew: request.query.flag("renew"),
    });
    let mut result = app.propose(request, command.clone()).await;
    if matches!(&result, Err(error) if error.reason == Reason::WrongState && error.retryable) {
        await_ordered_pause(app, id).await;
        result = app.propose(request, command).await;
    }
    result?;
    Ok(())
}

async fn await_ordered_pause(app: &App, id: InstanceId) {
    wait_while(app, id, move |s| s.sandbox(id).is_some_and(|b| b.pausing)).await;
}

/// Waits for other requests, and for a pause that the leader has ordered.
async fn take_turn(app: &App, id: InstanceId) -> tokio::sync::OwnedMutexGuard<()> {
    await_ordered_pause(app, id).await;
    app.locks.turn(lock_key(id)).await
}

pub(super) async fn await_report(app: &App, id: InstanceId, paused: bool) -> ApiResult<()> {
    let is_pending = move |s: &State| {
        s.sandbox(id)
            .is_some_and(|b| b.state == InstanceState::Running && b.is_paused() != paused)
    };
    wait_while(app, id, is_pending).await;
    if app.control.read(is_pending).await {
        let message = format!("the node of sandbox {id} has not reported the change; try again");
        return Err(ApiError::new(Reason::Lost, message).retryable());
    }
    // Success would promise the retention of a pause, or the lifetime after a resume.
    let stop_cause = move |s: &State| {
        let stopped = s
            .sandbox(id)
            .filter(|b| b.state != InstanceState::Running)?;
        (!paused || stopped.paused_since().is_none()).then(|| stopped.message.clone())
    };
    if let Some(cause) = app.control.read(stop_cause).await {
        let verb = if paused { "paused" } else { "resumed" };
        let message = format!("sandbox {id} stopped before it could be {verb}: {cause}");
        return Err(ApiError::new(Reason::WrongState, message));
    }
    Ok(())
}
