//! Converts records to rows. Commands and environments are left out, because they often contain credentials.

use prism_spec::{ImageRef, KindSpec};
use prism_state::{Actor, EventRecord, Job, NodeRecord, State, Subject, WorkloadRecord};
use prism_types::{TaskState, TimeMs};
use serde_json::{Value, json};

use crate::batch::RowKind;

pub(crate) fn timestamp(time: TimeMs) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(bigint(time.0)?).ok()?;
    Some(time.to_string())
}

/// A value that is out of range becomes NULL instead of failing its batch.
pub(crate) fn bigint(value: u64) -> Option<i64> {
    i64::try_from(value).ok()
}

/// The row of a job, node or workload, if it is in `state`.
pub(crate) fn record(
    state: &State,
    subject: &Subject,
    removed: Option<TimeMs>,
) -> Option<(RowKind, Value)> {
    let (kind, mut row) = match subject {
        Subject::Job(id) => (RowKind::Job, job(state, state.job(*id)?)),
        Subject::Node(id) => (RowKind::Node, node(state.node(*id)?.record())),
        Subject::Workload(id) => (RowKind::Workload, workload(state, state.workload(*id)?)?),
        _ => return None,
    };
    row["removed_at"] = json!(removed.and_then(timestamp));
    Some((kind, row))
}

fn job(state: &State, job: &Job) -> Value {
    let (record, spec) = (job.record(), job.spec());
    json!({
        "id": record.id,
        "namespace": spec.namespace,
        "name": spec.name,
        "kind": job.sweep().map_or("job", |_| "sweep"),
        "job_group": spec.group,
        "owner": state.owner(record.id.0).map(|owner| &owner.name),
        "state": record.state,
        "message": record.message,
        "image": image_name(&spec.image),
        "cpus": f64::from(spec.resources.cpu.0) / 1e3,
        "memory_bytes": bigint(spec.resources.memory.0),
        "gpus": f64::from(spec.resources.gpu.0) / 1e3,
        "labels": spec.labels,
        "tasks": record.tasks,
        "tasks_completed": job.counts().of(TaskState::Completed),
        "tasks_failed": job.counts().of(TaskState::Failed),
        "created_at": timestamp(record.created),
        "started_at": record.started.and_then(timestamp),
        "finished_at": record.finished.and_then(timestamp),
        "archived": record.finished.is_some(),
    })
}

fn node(node: &NodeRecord) -> Value {
    json!({
        "id": node.id,
        "name": node.name,
        "state": node.state,
        "cordoned": node.cordoned,
        "cpus": f64::from(node.capacity.cpu.0) / 1e3,
        "memory_bytes": bigint(node.capacity.memory.0),
        "gpus": f64::from(node.capacity.gpu.0) / 1e3,
        "arch": node.facts.arch,
        "version": node.facts.version,
        "labels": node.labels,
        "created_at": timestamp(node.registered),
    })
}

fn workload(state: &State, workload: &WorkloadRecord) -> Option<Value> {
    let spec = state.workload_spec(workload.id)?;
    let image = match &spec.kind {
        KindSpec::Docker(docker) => docker.image.as_str(),
        KindSpec::Vm(_) => spec.shown_image().unwrap_or_default(),
        _ => image_name(spec.image()),
    };
    Some(json!({
        "id": workload.id,
        "namespace": workload.namespace,
        "name": workload.name,
        "kind": spec.kind.name(),
        "image": image,
        "revision": bigint(workload.revision),
        "rollout": workload.rollout.phase,
        "replicas": state.desired_replicas(workload),
        "stopped": workload.stopped,
        "labels": spec.labels,
        "created_at": timestamp(workload.created),
    }))
}

fn image_name(image: &ImageRef) -> &str {
    match image {
        ImageRef::Host => "host",
        ImageRef::Named(name) => name,
    }
}

pub(crate) fn event(event: &EventRecord) -> Value {
    let (subject_kind, subject, task) = match &event.subject {
        Subject::Cluster => ("cluster", Value::Null, None),
        Subject::Node(id) => ("node", json!(id), None),
        Subject::Job(id) => ("job", json!(id), None),
        Subject::Task(id, task) => ("task", json!(id), Some(task)),
        Subject::Sandbox(id) => ("sandbox", json!(id), None),
        Subject::Token(id) => ("token", json!(id), None),
        Subject::Namespace(name) => ("namespace", json!(name), None),
        Subject::Workload(id) => ("workload", json!(id), None),
        Subject::Agent(id) => ("agent", json!(id), None),
        Subject::Schedule(id) => ("schedule", json!(id), None),
        Subject::Pipeline(id) => ("pipeline", json!(id), None),
    };
    let actor = event.audit.as_ref().map(|audit| match &audit.origin.actor {
        Actor::Token { name, .. } | Actor::Certificate(name) => name,
    });
    json!({
        "seq": event.seq,
        "at": timestamp(event.at),
        "kind": event.kind,
        "namespace": event.namespace,
        "subject_kind": subject_kind,
        "subject": subject,
        "task": task,
        "reason": event.reason.map(|reason| reason.as_str()),
        "message": event.message,
        "actor": actor,
    })
}
