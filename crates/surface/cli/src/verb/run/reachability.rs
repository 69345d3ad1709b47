//! Decides whether a run can use the context's server. A stopped `prismd dev` leaves its context behind, so
//! the run falls back to this machine. Any other unreachable server is an error, because the user chose it.

use std::time::Duration;

use prism_api::Op;
use prism_client::{ClientError, RawRequest};
use prism_spec::{ImageRef, IsolationSpec, JobSpec, after_target};
use prism_types::Reason;

use super::{RunAccess, has_run};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;
use crate::settings::{Globals, Target};

/// How long a server that may well be gone is given to answer.
const PROBE: Duration = Duration::from_secs(3);

/// The server, or nothing when it is the throw-away node of `prismd dev` and that is gone.
///
/// # Errors
/// When another server cannot be used.
pub async fn reachable(
    target: Target,
    globals: &Globals,
    out: &CliOutput,
) -> Result<Option<Server>, Failure> {
    let server = Server::new(&target, globals.patience(), out)?;
    let client = server.client().probe(PROBE);
    let asked = match target.may_be_gone() {
        // Only a node that knows the token is the one that made it.
        true => client.cluster().await.map(drop),
        false => client.health().await.map(drop),
    };
    let Err(error) = asked else {
        return Ok(Some(server.outlasting_reboots(globals)));
    };
    if target.may_be_gone()
        && let Some(what) = instead(&error)
    {
        out.note(&format!(
            "`prismd dev` at {} has stopped{what}; running locally instead",
            target.api
        ));
        return Ok(None);
    }
    if error.reason().is_some() {
        // It is there; what it thinks of the run, it says when it is asked for that.
        return Ok(Some(server.outlasting_reboots(globals)));
    }
    if let ClientError::Tls { .. } | ClientError::NotTheServer { .. } = error {
        return Err(error.into());
    }
    Err(Failure::from(error).next("run it on this machine with --local, or start that server"))
}

/// Whether to run there: not on a throw-away node, or this machine's lone server, that can make no sandbox for it. Says so where what it builds on ran without the server.
pub async fn suits(server: &Server, spec: &JobSpec, out: &CliOutput) -> bool {
    // This machine's limits do not apply to work that can run elsewhere.
    if crate::offload_args::may_leave(spec) || spec.attached.verify {
        return true;
    }
    let target = server.target();
    let is_own = || !target.named && crate::context::answers_here(&target.api);
    // An image is of a server, and needs a sandbox here too.
    let can_run_plain = spec.isolation == IsolationSpec::Sandbox && spec.image == ImageRef::Host;
    if can_run_plain && (target.may_be_gone() || is_own()) {
        let lacks = crate::verb::doctor::lacks_here(server.client()).await;
        if lacks.iter().any(|check| check.name == "sandbox") && is_alone(server).await {
            out.note("this machine's server cannot create sandboxes; running locally instead");
            return false;
        }
    }
    if spec.has_project()
        && !spec.volumes.is_empty()
        && is_own()
        && crate::project::upload::shows_own_folders(server).await == Some(false)
    {
        out.note("this machine's server does not allow host volumes (--allow-plain); running locally instead");
        return false;
    }
    let before = spec.after.iter().map(|name| after_target(name));
    for name in before.chain(spec.sweep().map(|_| spec.name.as_str())) {
        if has_run(name, RunAccess::Look) && !server.has_job(name).await {
            out.note(&format!("{name} ran locally, and the server has no record of it; use --local to continue from that run"));
        }
    }
    true
}

async fn is_alone(server: &Server) -> bool {
    let nodes = server
        .ask(RawRequest::new(Op::NodeList).query("limit", 2))
        .await;
    nodes.is_ok_and(|nodes| nodes["items"][1].is_null())
}

/// What is at the address of a node that is gone; nothing when the answer is that node's own.
fn instead(error: &ClientError) -> Option<&'static str> {
    match error {
        ClientError::Unreachable { .. } => Some(""),
        ClientError::Api { body, .. } if body.reason != Reason::Unauthenticated => None,
        ClientError::Api { .. } | ClientError::NotTheServer { .. } => {
            Some(", and another server is using its address")
        }
        ClientError::Protocol { .. }
        | ClientError::Lost { .. }
        | ClientError::NotTheClient { .. } => Some(", and another program is using its port"),
        ClientError::Address { .. } | ClientError::Tls { .. } => None,
    }
}
