//! Completes `workload rm --volumes`. The workload's record goes after its volumes, so that a new
//! leader resumes the removal and a new workload of that name cannot start on the old data.

use std::collections::BTreeSet;
use std::time::Duration;

use prism_protocol::DataCall;
use prism_spec::{Attachments, is_image_volume_of};
use prism_state::{Command, State, WorkloadRecord};
use prism_types::{NodeId, Reason, WorkloadId};

use crate::Control;

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(10);
const REMOVAL_WAIT: Duration = Duration::from_secs(30);

/// Whether the leader must leave this controller command to [`run`].
pub(crate) fn defers(state: &State, command: &Command) -> bool {
    matches!(command, Command::RemoveWorkload { id } if state.workload(*id).is_some_and(|w| w.remove_volumes))
}

/// Runs for as long as the leader does.
pub(crate) async fn run(control: Control) {
    let mut pause = FIRST_PAUSE;
    loop {
        let due = control.read(due_workloads).await;
        for id in &due {
            remove(&control, *id).await;
        }
        tokio::select! {
            () = control.shared.volumes_released.notified() => pause = FIRST_PAUSE,
            () = tokio::time::sleep(pause), if !due.is_empty() => pause = MAX_PAUSE.min(pause * 2),
        }
    }
}

fn due_workloads(state: &State) -> Vec<WorkloadId> {
    state
        .workloads()
        .filter(|w| w.deleting && w.remove_volumes)
        .map(|w| w.id)
        .filter(|id| {
            state
                .instances_of(*id)
                .all(|i| i.is_deleted() && i.state.is_final())
        })
        .collect()
}

async fn remove(control: &Control, id: WorkloadId) {
    let calls = control.read(|s| removal_calls(s, id)).await;
    if calls.is_empty() {
        if let Err(error) = control.propose(Command::RemoveWorkload { id }, None).await {
            tracing::warn!(workload = %id, %error, "could not remove a workload; retrying");
        }
    } else if control.confirm().await.is_ok() {
        for (node, answer) in control.call_nodes(calls, REMOVAL_WAIT).await {
            // The state lists a removed volume until the node reports its offers again.
            if let Err(error) = answer
                && error.reason != Reason::NotFound
            {
                tracing::warn!(workload = %id, %node, %error, "could not remove a volume; retrying");
            }
        }
    }
}

/// Selects the image volumes, and the managed volumes that the workload created or could write to.
fn removal_calls(state: &State, id: WorkloadId) -> Vec<(NodeId, DataCall)> {
    let Some(workload) = state.workload(id) else {
        return Vec::new();
    };
    let mounted: BTreeSet<&str> = state
        .revisions_of(id)
        .flat_map(|revision| &revision.spec.attached.volumes)
        .filter(|volume| volume.size.is_some() || volume.read_only != Some(true))
        .filter_map(|volume| volume.managed.as_deref())
        .filter(|key| !state.workloads().any(|w| owns_image_volume(w, key)))
        .collect();
    let shared = used_by_others(state, id);
    let mut calls = Vec::new();
    for node in state.nodes().map(|node| node.record()) {
        for key in node.offers.managed_volumes.keys().map(String::as_str) {
            if (mounted.contains(key) || owns_image_volume(workload, key)) && !shared.contains(key)
            {
                calls.push((node.id, DataCall::RemoveVolume(key.to_owned())));
            }
        }
    }
    calls
}

fn owns_image_volume(workload: &WorkloadRecord, key: &str) -> bool {
    key.split_once('.').is_some_and(|(namespace, name)| {
        namespace == workload.namespace.as_str() && is_image_volume_of(&workload.name, name)
    })
}

fn used_by_others(state: &State, id: WorkloadId) -> BTreeSet<&str> {
    let mut users: Vec<&Attachments> = Vec::new();
    users.extend(state.scheduled_specs().map(|spec| &spec.attached.0));
    for job in state.jobs().filter(|job| !job.record().state.is_final()) {
        users.push(&job.spec().attached.0);
    }
    for sandbox in state
        .sandboxes()
        .filter(|s| !s.state.is_final() || s.is_kept())
    {
        users.push(&sandbox.spec.attached);
    }
    for (_, revision) in state.retained_revisions().filter(|(w, _)| w.id != id) {
        users.push(&revision.spec.attached);
    }
    users
        .into_iter()
        .flat_map(|attached| &attached.volumes)
        .filter_map(|volume| volume.managed.as_deref())
        .collect()
}
