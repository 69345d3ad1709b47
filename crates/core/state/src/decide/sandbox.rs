//! The sandbox lifecycle.
//!
//! ```text
//! PENDING -> STARTING -> RUNNING -> STOPPING -> STOPPED
//!    |           |          |----------------> FAILED (died, lost, could not start)
//!    +-> STOPPED (deleted or expired before it was placed)
//! STOPPED or FAILED, with its files kept -> STARTING
//! ```

use std::sync::Arc;

use prism_spec::SandboxSpec;
use prism_types::{
    FailureCause, InstanceId, InstanceState, NodeId, NodeState, Reason, Rejection, TimeMs,
};

use super::draft::Draft;
use crate::sandbox::DELETED;
use crate::{Action, Change, NodeRecord, Reply, SandboxRecord, SandboxStatus, Subject};

/// Most sandboxes kept, living or remembered.
const SANDBOXES_MAX: usize = 100_000;

pub(super) fn create(
    d: &mut Draft<'_>,
    id: InstanceId,
    spec: &Arc<SandboxSpec>,
    on: Option<NodeId>,
) -> Result<Reply, Rejection> {
    if d.state.sandboxes.contains_key(&id) {
        let message = format!("sandbox {id} already exists");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    super::token::may_attach(d, &spec.attached)?;
    admit(d, spec)?;
    if d.state.sandboxes.len() >= SANDBOXES_MAX {
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "the limit of {SANDBOXES_MAX} sandboxes has been reached; delete some or try again later"
            ),
        ));
    }
    let record = SandboxRecord {
        id,
        spec: Arc::clone(spec),
        state: InstanceState::Pending,
        node: None,
        created: d.now,
        started: None,
        finished: None,
        expires: spec.timeout.map(|t| d.now.after(t)),
        reason: None,
        message: String::new(),
    };
    d.changes.push(Change::Sandbox(record.clone()));
    d.event(
        "sandbox.created",
        Subject::Sandbox(id),
        None,
        "accepted".to_owned(),
    );
    if let Some(node) = on {
        place_by_files(d, &record, node)?;
    }
    Ok(Reply::SandboxCreated { id })
}

/// Whether its namespace takes one more, of that name.
fn admit(d: &Draft<'_>, spec: &SandboxSpec) -> Result<(), Rejection> {
    let namespace = super::namespace::admit(d.state, &spec.namespace, &spec.resources, 0)?;
    let named = spec
        .name
        .as_ref()
        .and_then(|n| d.state.index.sandbox_by_name.get(n));
    if let Some(other) = named.and_then(|by| by.get(&spec.namespace)) {
        let how = if known(d, *other)?.is_parked() {
            "stopped"
        } else {
            "active"
        };
        return Err(Rejection::new(
            Reason::Conflict,
            format!("the name is taken by the {how} sandbox {other}; delete it or use another"),
        ));
    }
    let living = d.state.usage(&spec.namespace).sandboxes;
    if let Some(most) = namespace.quota.sandboxes.filter(|most| living >= *most) {
        // Released clients match the start of this message.
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "quota of namespace {}: sandboxes {living} of {most} in use; delete some or try again later",
                spec.namespace,
            ),
        ).with_cause(FailureCause::QuotaExceeded));
    }
    Ok(())
}

fn place_by_files(
    d: &mut Draft<'_>,
    sandbox: &SandboxRecord,
    node: NodeId,
) -> Result<(), Rejection> {
    super::assign::put_sandbox(d, sandbox, node).map_err(|why| {
        let name = d
            .state
            .nodes
            .get(&node)
            .map_or(node.to_string(), |n| n.record.name.to_string());
        // Nodes come back, and room and quota come free.
        Rejection::retryable(
            Reason::WrongState,
            format!("its files are on node {name}, which {why}; nothing was started"),
        )
    })
}

/// Ends its programs and keeps its files.
pub(super) fn park(d: &mut Draft<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = known(d, id)?;
    match sandbox.state {
        InstanceState::Running => stop(d, sandbox, None, "stopped by request"),
        InstanceState::Pending | InstanceState::Starting => {
            return Err(wrong_state(
                sandbox,
                "only a running sandbox can be stopped",
            ));
        }
        _ => {}
    }
    Ok(Reply::Ok)
}

/// Starts one again whose files were kept. If its time is over it gets as much as at first.
pub(super) fn start(d: &mut Draft<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = known(d, id)?;
    let node = match (sandbox.state, sandbox.node) {
        (InstanceState::Stopping, _) => {
            return Err(wrong_state(sandbox, "start it after it has stopped"));
        }
        (state, _) if !state.is_final() => return Ok(Reply::Ok),
        (_, Some(node)) if sandbox.is_kept() => node,
        _ => return Err(wrong_state(sandbox, "its files no longer exist")),
    };
    match sandbox.is_parked() {
        true => {
            super::namespace::admit(d.state, &sandbox.spec.namespace, &sandbox.spec.resources, 0)
                .map(drop)?
        }
        false => admit(d, &sandbox.spec)?,
    }
    let expired =
        sandbox.reason == Some(Reason::Expired) || sandbox.expires.is_some_and(|at| at <= d.now);
    let again = SandboxRecord {
        // `finished` stays until it runs: it says that there are files to keep if this start fails.
        started: None,
        expires: if expired {
            sandbox.spec.timeout.map(|t| d.now.after(t))
        } else {
            sandbox.expires
        },
        reason: None,
        message: String::new(),
        ..sandbox.clone()
    };
    place_by_files(d, &again, node)?;
    Ok(Reply::Ok)
}

fn wrong_state(sandbox: &SandboxRecord, then: &str) -> Rejection {
    Rejection::new(
        Reason::WrongState,
        format!("sandbox {} is {}; {then}", sandbox.id, sandbox.state),
    )
}

/// The files that a node keeps go out of reach with it. Refused for those that their owners stopped, while they can still be had.
pub(super) fn leave_with(d: &mut Draft<'_>, node: &NodeRecord) -> Result<(), Rejection> {
    let (state, name) = (d.state, &node.name);
    for id in state.sandboxes_kept(node.id) {
        let sandbox = known(d, id)?;
        if sandbox.is_parked() && node.state != NodeState::Offline {
            return Err(Rejection::new(
                Reason::WrongState,
                format!(
                    "node {name} holds the files of the stopped sandbox {id}; copy any files you need, then run: prismctl sandbox rm {id}"
                ),
            ));
        }
        let message = format!("its files were lost when node {name} was removed");
        d.event(
            "sandbox.deleted",
            Subject::Sandbox(id),
            Some(Reason::Lost),
            message.clone(),
        );
        d.changes.push(Change::Sandbox(SandboxRecord {
            node: None,
            reason: sandbox.reason.or(Some(Reason::Lost)),
            message,
            finished: Some(d.now),
            ..sandbox.clone()
        }));
    }
    Ok(())
}

/// Has its node remove its files.
pub(super) fn discard(d: &mut Draft<'_>, sandbox: &SandboxRecord) {
    d.actions
        .extend(sandbox.node.map(|node| Action::StopSandbox {
            node,
            id: sandbox.id,
        }));
}

/// Removes its record, and has its node remove its output.
pub(super) fn forget(d: &mut Draft<'_>, sandbox: &SandboxRecord) {
    let id = sandbox.id.0;
    d.actions
        .extend(sandbox.node.map(|node| Action::RemoveLogs { node, id }));
    d.changes.push(Change::SandboxRemoved(sandbox.id));
}

/// A sandbox is over.
pub(super) fn end(
    d: &mut Draft<'_>,
    sandbox: &SandboxRecord,
    state: InstanceState,
    reason: Option<Reason>,
    message: String,
) {
    let kind = match state {
        InstanceState::Failed => "sandbox.failed",
        _ => "sandbox.stopped",
    };
    d.event(kind, Subject::Sandbox(sandbox.id), reason, message.clone());
    if sandbox.is_deleted() || message == DELETED {
        tell_deleted(d, sandbox.id);
    }
    d.changes.push(Change::Sandbox(SandboxRecord {
        state,
        reason,
        message: if sandbox.is_deleted() {
            DELETED.to_owned()
        } else {
            message
        },
        started: sandbox.started.or(sandbox.finished),
        finished: Some(d.now),
        ..sandbox.clone()
    }));
}

fn tell_deleted(d: &mut Draft<'_>, id: InstanceId) {
    d.event(
        "sandbox.deleted",
        Subject::Sandbox(id),
        None,
        "its files were removed".to_owned(),
    );
}

/// Begins to end a sandbox; one that is not placed is over at once.
pub(super) fn stop(d: &mut Draft<'_>, sandbox: &SandboxRecord, reason: Option<Reason>, why: &str) {
    let Some(node) = sandbox.node else {
        return end(d, sandbox, InstanceState::Stopped, reason, why.to_owned());
    };
    let (id, deleted) = (sandbox.id, why == DELETED);
    d.changes.push(Change::Sandbox(SandboxRecord {
        state: InstanceState::Stopping,
        reason,
        message: why.to_owned(),
        expires: sandbox
            .expires
            .filter(|_| !deleted && reason != Some(Reason::Expired)),
        ..sandbox.clone()
    }));
    d.event(
        "sandbox.stopping",
        Subject::Sandbox(id),
        reason,
        why.to_owned(),
    );
    d.actions.push(match deleted {
        true => Action::StopSandbox { node, id },
        false => Action::HaltSandbox { node, id },
    });
}

pub(super) fn delete(d: &mut Draft<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = known(d, id)?;
    if sandbox.is_kept() {
        let reason = sandbox.reason.or(Some(Reason::Cancelled));
        tell_deleted(d, id);
        d.changes.push(Change::Sandbox(SandboxRecord {
            reason,
            message: DELETED.to_owned(),
            expires: None,
            finished: Some(d.now),
            ..sandbox.clone()
        }));
        discard(d, sandbox);
    } else if !sandbox.state.is_final() && !sandbox.is_deleted() {
        stop(d, sandbox, Some(Reason::Cancelled), DELETED);
    }
    Ok(Reply::Ok)
}

pub(super) fn set_timeout(
    d: &mut Draft<'_>,
    id: InstanceId,
    until: Option<TimeMs>,
) -> Result<Reply, Rejection> {
    let sandbox = known(d, id)?;
    if !sandbox.holds_name() {
        return Err(wrong_state(sandbox, "its lifetime cannot be extended"));
    }
    if sandbox.expires != until {
        d.changes.push(Change::Sandbox(SandboxRecord {
            expires: until,
            ..sandbox.clone()
        }));
    }
    Ok(Reply::Ok)
}

fn known<'a>(d: &Draft<'a>, id: InstanceId) -> Result<&'a SandboxRecord, Rejection> {
    let sandbox = d.state.sandboxes.get(&id);
    sandbox.ok_or_else(|| Rejection::new(Reason::NotFound, format!("there is no sandbox {id}")))
}

pub(super) fn report(
    d: &mut Draft<'_>,
    node: NodeId,
    id: InstanceId,
    status: &SandboxStatus,
) -> Reply {
    let known = d.state.sandboxes.get(&id);
    let here = known.filter(|s| s.node == Some(node) && !s.state.is_final());
    let accepted = here.is_some_and(|sandbox| take_report(d, sandbox, status));
    Reply::Recorded {
        accepted: u32::from(accepted),
        duplicates: u32::from(!accepted),
    }
}

fn take_report(d: &mut Draft<'_>, sandbox: &SandboxRecord, status: &SandboxStatus) -> bool {
    let stopping = sandbox.state == InstanceState::Stopping;
    match status {
        SandboxStatus::Running { at } => {
            if sandbox.state != InstanceState::Starting {
                return false;
            }
            d.changes.push(Change::Sandbox(SandboxRecord {
                state: InstanceState::Running,
                started: Some(*at),
                finished: None,
                ..sandbox.clone()
            }));
            let subject = Subject::Sandbox(sandbox.id);
            d.event("sandbox.running", subject, None, "runs".to_owned());
        }
        _ if stopping => {
            let (reason, message) = (sandbox.reason, sandbox.message.clone());
            end(d, sandbox, InstanceState::Stopped, reason, message);
        }
        SandboxStatus::Exited(report) => match report.failure() {
            None => {
                let message = "the sandbox exited".to_owned();
                end(d, sandbox, InstanceState::Stopped, None, message);
            }
            Some(Reason::Cancelled) => {
                let message = "all work on its node was stopped".to_owned();
                end(
                    d,
                    sandbox,
                    InstanceState::Stopped,
                    Some(Reason::Cancelled),
                    message,
                );
            }
            Some(reason) => {
                let detail: String = report.detail.chars().take(300).collect();
                let message = match detail.is_empty() {
                    true => format!("the sandbox failed: {reason}"),
                    false => format!("the sandbox failed: {reason}: {detail}"),
                };
                end(d, sandbox, InstanceState::Failed, Some(reason), message);
            }
        },
        SandboxStatus::Gone => {
            let message = "the sandbox is no longer running on its node".to_owned();
            let reason = Some(Reason::Lost);
            end(d, sandbox, InstanceState::Failed, reason, message);
        }
    }
    true
}
