//! Store keys, such as `jobs/01J…` and `tasks/01J…/0000002a`. Numbers have a fixed width so that keys sort numerically.

use prism_types::{Id, InstanceId, JobId, Name, NodeId, NodeNo, ScheduleId, TokenId, WorkloadId};

use crate::{DenyTarget, Subject};

pub(crate) const META: &str = "meta";
pub(crate) const GOSSIP: &str = "gossip";
pub(crate) const RETENTION: &str = "retention";
pub(crate) const HISTORY: &str = "history";
pub(crate) const ROTATION: &str = "rotation/root";

pub(crate) fn node(id: NodeId) -> String {
    format!("nodes/{id}")
}

pub(crate) fn job(id: JobId) -> String {
    format!("jobs/{id}")
}

pub(crate) fn spec(id: JobId) -> String {
    format!("specs/{id}")
}

pub(crate) fn block(job: JobId, number: u32) -> String {
    format!("tasks/{job}/{number:08x}")
}

pub(crate) fn attempts(job: JobId, task: u32) -> String {
    format!("attempts/{job}/{task:08x}")
}

pub(crate) fn slots(job: JobId, node: NodeNo) -> String {
    format!("lanes/{job}/{:08x}", node.0)
}

pub(crate) fn sweep(job: JobId) -> String {
    format!("sweeps/{job}")
}

pub(crate) fn beam(job: JobId, beam: u32) -> String {
    format!("sweeps/{job}/{beam:08x}")
}

/// All instances use the prefix under which released versions store sandboxes.
pub(crate) fn instance(id: InstanceId) -> String {
    format!("sandboxes/{id}")
}

pub(crate) fn workload(id: WorkloadId) -> String {
    format!("workloads/{id}")
}

pub(crate) fn revision(id: WorkloadId, revision: u64) -> String {
    format!("revisions/{id}/{revision:016x}")
}

pub(crate) fn stack(namespace: &Name, name: &Name) -> String {
    format!("stacks/{namespace}/{name}")
}

pub(crate) fn kept_mounts(namespace: &Name, name: &Name) -> String {
    format!("kept-mounts/{namespace}/{name}")
}

pub(crate) fn schedule(id: ScheduleId) -> String {
    format!("schedules/{id}")
}

pub(crate) fn scheduled_spec(id: ScheduleId) -> String {
    format!("scheduled/{id}")
}

pub(crate) fn agent_program(digest: &prism_agents::Digest) -> String {
    format!("agent-programs/{digest}")
}

pub(crate) fn agent_job(id: JobId) -> String {
    format!("agent-jobs/{id}")
}

pub(crate) fn token(id: TokenId) -> String {
    format!("tokens/{id}")
}

pub(crate) fn namespace(name: &Name) -> String {
    format!("namespaces/{name}")
}

pub(crate) fn join_token(id: TokenId) -> String {
    format!("joins/{id}")
}

pub(crate) fn member(id: NodeId) -> String {
    format!("members/{id}")
}

pub(crate) fn server(id: NodeId) -> String {
    format!("servers/{id}")
}

pub(crate) fn denied(target: DenyTarget) -> String {
    match target {
        DenyTarget::Node(id) => format!("denied/node-{id}"),
        DenyTarget::Certificate(sha) => {
            let hex = hex::encode(sha);
            format!("denied/certificate-{hex}")
        }
    }
}

pub(crate) fn secret(namespace: &Name, name: &str) -> String {
    format!("secrets/{namespace}/{name}")
}

pub(crate) fn verification(job: JobId, task: u32) -> String {
    format!("verifications/{job}/{task:08x}")
}

pub(crate) fn volume(key: &str, node: NodeId) -> String {
    format!("volumes/{key}/{node}")
}

pub(crate) fn template(namespace: &Name, name: &Name) -> String {
    format!("templates/{namespace}/{name}")
}

pub(crate) fn webhook(namespace: &Name, name: &Name) -> String {
    format!("webhooks/{namespace}/{name}")
}

pub(crate) fn owner(id: Id) -> String {
    format!("owners/{id}")
}

pub(crate) fn removed(id: Id) -> String {
    format!("removed/{id}")
}

/// Key of the summary of older events. Decode its value with [`crate::decode_history`].
pub fn history_key() -> &'static str {
    HISTORY
}

pub(crate) fn idempotency(key: &str) -> String {
    format!("keys/{key}")
}

pub(crate) fn results(job: JobId, block: u32, seq: u32) -> String {
    format!("results/{job}/{block:08x}/{seq:08x}")
}

/// Key of the cluster metadata. Decode its value with [`crate::decode_meta`].
pub fn meta_key() -> &'static str {
    META
}

/// Key of an event; its value is read with [`crate::decode_event`].
pub fn event_key(seq: u64) -> String {
    format!("events/{seq:016x}")
}

/// Key prefix of all events.
pub fn events_prefix() -> &'static str {
    "events/"
}

/// Key of a file's content by its SHA-256; its value is read with [`crate::decode_blob`].
pub fn blob_key(sha256: &str) -> String {
    format!("blobs/{sha256}")
}

/// Key prefix of a job's results. Decode the values with [`crate::decode_results`].
pub fn job_results_prefix(job: JobId) -> String {
    format!("results/{job}/")
}

/// Key prefix of the results in one block of a job. Task `i` is in block `i / 512`.
pub fn results_prefix(job: JobId, block: u32) -> String {
    format!("results/{job}/{block:08x}/")
}

/// The key prefixes from which [`crate::State::load`] rebuilds one job, node or workload, without its placements.
/// The first is the key of the record itself. Other subjects have none.
pub fn record_prefixes(subject: &Subject) -> Vec<String> {
    match *subject {
        Subject::Job(id) => vec![
            job(id),
            spec(id),
            owner(id.0),
            sweep(id),
            format!("tasks/{id}/"),
        ],
        Subject::Node(id) => vec![node(id)],
        Subject::Workload(id) => vec![workload(id), format!("revisions/{id}/")],
        _ => Vec::new(),
    }
}
