//! Waits for a workload's revision to become ready, and reports the first failure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prism_api::{InstanceView, ReplicaState, WorkloadState, WorkloadView};
use prism_types::{InstanceId, Reason};

use super::logs;
use super::wait::{find, pause};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// How long the instances must stay ready, so that a crash during startup is noticed.
const STABLE_FOR: Duration = Duration::from_secs(1);
/// A shorter wait needs no explanation.
const EXPLAIN_AFTER: Duration = Duration::from_secs(1);

/// Keeps `view` current while it waits.
pub(super) async fn wait(
    view: &mut WorkloadView,
    revision: u64,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let restarts_before: BTreeMap<_, _> =
        view.instances.iter().map(|i| (i.id, i.restarts)).collect();
    let since = Instant::now();
    let mut ready: Vec<InstanceId> = Vec::new();
    let mut ready_since = since;
    let mut explained: Option<String> = None;
    loop {
        if view.revision > revision {
            return Err(superseded(view, "updated"));
        }
        let current = || view.instances.iter().filter(|i| i.revision == revision);
        let failed = current().find(|i| {
            i.restarts > restarts_before.get(&i.id).copied().unwrap_or(0) || has_failed(i, view)
        });
        if let Some(instance) = failed {
            logs::note_last_output(view.id, instance.id, server, out).await;
            return Err(failure(view, instance));
        }
        let ready_now: Vec<_> = current().filter(|i| i.ready).map(|i| i.id).collect();
        if ready_now != ready {
            (ready, ready_since) = (ready_now, Instant::now());
        }
        match view.status {
            WorkloadState::Stopped => return Ok(()),
            WorkloadState::Running if ready_since.elapsed() >= STABLE_FOR => return Ok(()),
            _ => {}
        }
        let pending = current().find(|i| i.status == ReplicaState::Pending);
        if let Some(why) = pending.and_then(|i| i.message.as_ref())
            && explained.as_ref() != Some(why)
            && since.elapsed() >= EXPLAIN_AFTER
        {
            out.note(&format!("waiting: {why}"));
            explained = Some(why.clone());
        }
        pause(since).await;
        match find(view.id, server).await? {
            Some(next) if next.status != WorkloadState::Deleting => *view = next,
            _ => return Err(superseded(view, "removed")),
        }
    }
}

/// An instance that the cluster ended does not count, because it will be replaced.
fn has_failed(instance: &InstanceView, workload: &WorkloadView) -> bool {
    let is_replaced = matches!(
        instance.reason,
        Some(Reason::Lost | Reason::NoPlacement | Reason::Cancelled)
    );
    match instance.status {
        ReplicaState::Restarting => true,
        ReplicaState::Failed => !is_replaced || workload.status == WorkloadState::Failed,
        _ => false,
    }
}

fn failure(workload: &WorkloadView, instance: &InstanceView) -> Failure {
    let (name, revision) = (&workload.name, instance.revision);
    let (reason, why) = match &instance.last_exit {
        Some(exit) => (exit.reason, Some(exit.message.as_str())),
        None => (instance.reason, instance.message.as_deref()),
    };
    let why = why.unwrap_or("its program exited");
    let mut message = format!("revision {revision} of workload {name} failed: {why}");
    if instance.status != ReplicaState::Failed {
        message += "; the instance is being restarted";
    }
    if let Some(old) = workload
        .instances
        .iter()
        .find(|i| i.ready && i.revision < revision)
    {
        message += &format!("; revision {} is still running", old.revision);
    }
    Failure::defect(message)
        .because(reason.unwrap_or(Reason::StartFailed), "")
        .next(format!(
            "apply a corrected file, or run: prismctl workload rm {name}"
        ))
}

fn superseded(workload: &WorkloadView, change: &str) -> Failure {
    let name = &workload.name;
    Failure::defect(format!(
        "another request {change} workload {name} before it was ready"
    ))
    .because(Reason::Conflict, "")
    .next(format!("prismctl events --subject {}", workload.id))
}
