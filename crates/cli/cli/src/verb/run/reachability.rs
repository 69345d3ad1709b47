//! Decides whether a run can use the context's server. A stopped `prismd dev` leaves its context behind, so
//! the run falls back to this machine. Any other unreachable server is an error, because the user chose it.

use std::time::Duration;

use prism_api::routes;
use prism_client::ClientError;
use prism_local_runs::backend;
use prism_spec::{ImageRef, IsolationSpec, JobSpec, after_target};
use prism_types::Reason;

use super::{RunAccess, has_run};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;
use crate::settings::{Globals, Target};

/// Timeout for probing a server that may have stopped.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to the server. Returns `None` if it is a `prismd dev` node that has stopped.
///
/// # Errors
/// Fails if any other server is unusable.
pub async fn reachable(
    target: Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<Option<Server>, Failure> {
    let server = Server::new(&target, globals.request_timeout(), out)?;
    let client = server.client().probe(PROBE_TIMEOUT);
    let probed = match target.is_implicit_dev() {
        // Use an authenticated request: only the node that issued the token accepts it.
        true => client.call(routes::ClusterGet).await.map(drop),
        false => client
            .call(routes::Health.query("always", true))
            .await
            .map(drop),
    };
    let has_answered = probed.as_ref().err().is_none_or(|it| it.reason().is_some());
    if has_answered
        && target.token.is_none()
        && let Err(error) = client.call(routes::ClusterGet).await
        && error.reason() == Some(Reason::Unauthenticated)
    {
        return Err(server.add_hint(error.into(), &crate::server::ErrorContext::default()));
    }
    let Err(error) = probed else {
        return Ok(Some(server.retrying_across_reboots(globals)));
    };
    if target.is_implicit_dev()
        && !backend::is_remote_only()
        && let Some(detail) = address_occupant(&error)
    {
        out.note(&format!(
            "`prismd dev` at {} has stopped{detail}; running locally instead",
            target.api
        ));
        return Ok(None);
    }
    if error.reason().is_some() {
        // The server is reachable. Any rejection of the run is reported on submission.
        return Ok(Some(server.retrying_across_reboots(globals)));
    }
    if let ClientError::Tls { .. } | ClientError::UntrustedServer { .. } = error {
        return Err(error.into());
    }
    Err(Failure::from(error).next(match backend::is_remote_only() {
        true => "start that server, or select another with --context",
        false => "run it on this machine with --local, or start that server",
    }))
}

/// Whether the work needs more than this machine, whose limits then do not apply.
fn needs_server(spec: &JobSpec) -> bool {
    backend::is_remote_only() || crate::offload_args::may_leave(spec) || spec.attached.verify
}

/// Whether the server can run a job. False for a local server that cannot provide the job's sandbox
/// or host volumes.
pub async fn can_run(server: &Server, spec: &JobSpec, out: &CliOutput) -> bool {
    if needs_server(spec) {
        return true;
    }
    let target = server.target();
    let is_local = || !target.explicit && crate::context::is_listening_locally(&target.api);
    // An image is stored on the server, and would need a sandbox locally too.
    let can_run_unsandboxed =
        spec.isolation == IsolationSpec::Sandbox && spec.image == ImageRef::Host;
    if can_run_unsandboxed && (target.is_implicit_dev() || is_local()) {
        let failed_checks = crate::verb::doctor::local_failed_checks(server.client()).await;
        let lacks_sandboxes = failed_checks.iter().any(|check| check.name == "sandbox");
        let lacks_image = failed_checks
            .iter()
            .any(|check| check.name == prism_runtime::HOST_IMAGE_CAPABILITY);
        if (lacks_sandboxes || lacks_image) && has_single_node(server).await {
            out.note(match lacks_sandboxes {
                true => "this machine's server cannot create sandboxes; running locally instead",
                false => "this machine's server needs an image (--image); running locally instead",
            });
            return false;
        }
    }
    if spec.has_project()
        && !spec.volumes.is_empty()
        && is_local()
        && crate::project::upload::can_mount_local_dirs(server).await == Some(false)
    {
        out.note("this machine's server does not allow host volumes (--allow-plain); running locally instead");
        return false;
    }
    true
}

/// Like [`can_run`], and warns if the job builds on a local run that the server does not know.
pub async fn should_use_server(server: &Server, spec: &JobSpec, out: &CliOutput) -> bool {
    if needs_server(spec) {
        return true;
    }
    if !can_run(server, spec, out).await {
        return false;
    }
    let dependencies = spec.dependencies().map(after_target);
    for name in dependencies.chain(spec.sweep().map(|_| spec.name.as_str())) {
        if has_run(name, RunAccess::Read) && !server.has_job(name).await {
            out.note(&format!("{name} ran locally, and the server has no record of it; use --local to continue from that run"));
        }
    }
    true
}

async fn has_single_node(server: &Server) -> bool {
    let nodes = server.call(routes::NodeList.query("limit", 2)).await;
    nodes.is_ok_and(|nodes| nodes.items.len() <= 1)
}

/// Describes what now uses a stopped node's address. `None` if the error does not show that the node has stopped.
fn address_occupant(error: &ClientError) -> Option<&'static str> {
    match error {
        ClientError::Unreachable { .. } | ClientError::Disconnected { .. } => Some(""),
        ClientError::Api { body, .. } if body.reason != Reason::Unauthenticated => None,
        ClientError::Api { .. } | ClientError::UntrustedServer { .. } => {
            Some(", and another server is using its address")
        }
        ClientError::Protocol { .. }
        | ClientError::Lost { .. }
        | ClientError::ClientRejected { .. } => Some(", and another program is using its port"),
        ClientError::Address { .. } | ClientError::Tls { .. } => None,
    }
}
