//! Specs in API requests: the spec file schema as JSON, with file contents inline.

mod agent;
pub(crate) mod instance;
pub(crate) mod pool;
mod search;
pub(crate) mod service;
pub(crate) mod vm;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::cursor::Cursor;
use crate::draft::{Submission, UnresolvedJob};
use crate::error::{SpecError, TextPosition};
use crate::job::{FileSpec, ImageRef, JobSpec, Work};
use crate::sandbox::SandboxSpec;
use crate::sweep::{Direction, EarlyStop, SweepWork};
use crate::tree::{self, Language};
use crate::{decode, limits};

/// Which request a body belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireKind {
    /// `POST /jobs`
    Job,
    /// `POST /sweeps`
    Sweep,
}

/// Parses the body of `POST /jobs` or `POST /sweeps`.
///
/// # Errors
/// Fails on invalid JSON, excessive size or depth, or a schema violation, with the column and
/// field. Paths without content are rejected, because the server cannot read the client's files.
pub fn parse_wire(kind: WireKind, body: impl AsRef<[u8]>) -> Result<Submission, SpecError> {
    let draft = with_body(body.as_ref(), |top| {
        top.reject_fields(&["schedule"], "this request would run the work only once; create a schedule with PUT /api/v1/schedules/{name}")?;
        match kind {
            WireKind::Job => decode::job(top),
            WireKind::Sweep => decode::sweep(top),
        }
    })?;
    // Free the body before the file contents are copied, to lower peak memory.
    drop(body);
    UnresolvedJob::resolve(draft, std::collections::BTreeMap::new())
}

/// Reads the body of `PUT /schedules/{name}`: a job or sweep that may have a `schedule`.
///
/// # Errors
/// As [`parse_wire`].
pub fn parse_schedule_wire(body: &[u8]) -> Result<Submission, SpecError> {
    let draft = with_body(body, |top| match top.get("sweep") {
        Some(_) => decode::sweep(top),
        None => decode::job(top),
    })?;
    draft.resolve(std::collections::BTreeMap::new())
}

/// Reads the body of `POST /sandboxes`.
///
/// # Errors
/// As [`parse_wire`].
pub fn parse_sandbox_wire(body: &[u8]) -> Result<SandboxSpec, SpecError> {
    with_body(body, decode::sandbox)
}

pub(crate) fn with_body<T>(
    body: &[u8],
    read: impl FnOnce(&Cursor<'_>) -> Result<T, SpecError>,
) -> Result<T, SpecError> {
    const NAME: &str = "request";
    if body.len() > limits::BODY_MAX {
        let max_mib = limits::BODY_MAX >> 20;
        let message = format!(
            "{} bytes; a request can be at most {max_mib} MiB",
            body.len()
        );
        return Err(SpecError::new(
            NAME,
            TextPosition::default(),
            String::new(),
            message,
        ));
    }
    let text = tree::text_of(NAME, body)?;
    let node = tree::read(NAME, text, Language::Json, limits::BODY_VALUES_MAX)?;
    read(&Cursor::root(NAME, true, &node))
}

impl Submission {
    /// Builds the request body. It round-trips through [`parse_wire`].
    pub fn to_wire(&self) -> Value {
        let spec = &self.spec;
        let mut body = Map::new();
        let noun = if spec.sweep().is_some() {
            "sweep"
        } else {
            "job"
        };
        body.insert(noun.to_owned(), json!(spec.name));
        common(spec, &mut body);
        if let Some(schedule) = &self.schedule {
            body.insert("schedule".to_owned(), json!(schedule));
        }
        body.insert("files".to_owned(), self.files(&spec.files));
        match &spec.work {
            Work::Array { command, count } => {
                body.extend(non_default(command).map(|words| ("command".to_owned(), json!(words))));
                if spec.project.repeat == 0 {
                    body.insert("array".to_owned(), json!(count));
                }
            }
            Work::List { tasks } => {
                let tasks = tasks.iter().map(
                    |t| json!({"name": t.name, "command": non_default(&t.command), "env": t.env}),
                );
                body.insert("tasks".to_owned(), tasks.collect());
            }
            Work::Map { command, lines } => {
                body.extend(non_default(command).map(|words| ("command".to_owned(), json!(words))));
                let mut map = json!({ "lines": lines });
                if !spec.project.columns.is_empty() {
                    map["columns"] = json!(spec.project.columns);
                }
                body.insert("map".to_owned(), map);
            }
            Work::Sweep(work) => self.sweep(work, &mut body),
        }
        Value::Object(body)
    }

    /// The endpoint to submit to.
    pub fn wire_kind(&self) -> WireKind {
        match self.spec.sweep() {
            Some(_) => WireKind::Sweep,
            None => WireKind::Job,
        }
    }

    fn sweep(&self, work: &SweepWork, body: &mut Map<String, Value>) {
        let runners = work.runners.iter().map(|r| {
            let program = json!({"command": r.command, "files": self.files(&r.files)});
            (r.name.clone(), program)
        });
        body.insert("runners".to_owned(), Value::Object(runners.collect()));
        body.insert("space".to_owned(), search::space(work));
        body.insert("search".to_owned(), search::search(&work.search));
        if let Some(objective) = &work.objective {
            let key = direction(objective.direction);
            let mut fields = json!({key: objective.metric});
            if let Some(pattern) = &self.spec.project.metric_pattern {
                fields["pattern"] = json!(pattern);
            }
            body.insert("objective".to_owned(), fields);
        }
        let mut early_stop = Map::new();
        if let Some(rule) = &work.early_stop {
            let (name, h) = match rule {
                EarlyStop::Halving(h) => ("halving", h),
                EarlyStop::Hyperband(h) => ("hyperband", h),
            };
            let halving = json!({
                "metric": h.metric, "direction": direction(h.direction), "rounds": h.rounds,
                "factor": h.factor, "first": h.first,
            });
            early_stop.insert(name.to_owned(), halving);
        }
        if self.spec.time_counts
            && let Some(Value::String(time)) = body.remove("timeout")
        {
            early_stop.insert("after".to_owned(), Value::from(time));
        }
        if !early_stop.is_empty() {
            body.insert("early_stop".to_owned(), Value::Object(early_stop));
        }
        if let Some(a) = &work.aggregate {
            let mut program = json!({"command": a.command, "files": self.files(&a.files)});
            if let (Some(own), Value::Object(fields)) =
                (self.spec.aggregate_resources, &mut program)
            {
                fields.insert("resources".to_owned(), json!(own));
            }
            body.insert("aggregate".to_owned(), program);
        }
    }

    fn files(&self, files: &[FileSpec]) -> Value {
        let file_json = |f: &FileSpec| {
            let bytes = self.blobs.get(&f.sha256).map_or(&[][..], Arc::as_ref);
            let mode = format!("{:04o}", f.mode);
            match std::str::from_utf8(bytes) {
                Ok(text) => json!({"path": f.path, "mode": mode, "content": text}),
                Err(_) => {
                    json!({"path": f.path, "mode": mode, "content_base64": STANDARD.encode(bytes)})
                }
            }
        };
        files.iter().map(file_json).collect()
    }
}

fn direction(direction: Direction) -> &'static str {
    match direction {
        Direction::Maximize => "maximize",
        Direction::Minimize => "minimize",
    }
}

pub(crate) fn image(image: &ImageRef) -> &str {
    match image {
        ImageRef::Host => "host",
        ImageRef::Named(name) => name,
    }
}

fn common(spec: &JobSpec, body: &mut Map<String, Value>) {
    let fields = json!({
        "namespace": spec.namespace,
        "group": spec.group,
        "task": spec.task,
        "env": spec.env,
        "image": image(&spec.image),
        "isolation": spec.isolation,
        "resources": spec.resources,
        "pids": spec.pids,
        "retries": spec.retries,
        "backoff": {
            "initial": format!("{}ms", spec.backoff.initial.0),
            "factor": spec.backoff.factor,
            "max": format!("{}ms", spec.backoff.max.0),
            "jitter": spec.backoff.jitter,
        },
        "retry_memory": spec.memory_step().map(|step| json!({
            "factor": f64::from(step.percent) / 100.0,
            "max": step.max,
        })),
        "timeout": spec.timeout.map(|t| format!("{}ms", t.0)),
        "concurrency": spec.concurrency,
        "priority": spec.priority,
        "max_failures": spec.max_failures,
        "after": spec.after,
        "labels": spec.labels,
        "single_instance": spec.single_instance.then_some(true),
        "grace": spec.grace.map(|t| format!("{}ms", t.0)),
        "budget": spec.budget.map(|t| format!("{}ms", t.0)),
        "checkpoints": spec.checkpoints,
        "file_times": (!spec.file_times.is_empty()).then_some(&spec.file_times),
        "trees": non_default(&spec.project.trees),
        "outputs": non_default(&spec.project.outputs),
        "repeat": non_default(&spec.project.repeat),
        "flags": non_default(&spec.project.flags),
    });
    if let Value::Object(fields) = fields {
        body.extend(fields.into_iter().filter(|(_, v)| !v.is_null()));
    }
    attachments(&spec.attached, &spec.volumes, body);
    offload(&spec.attached, body);
}

fn offload(attached: &crate::Attachments, body: &mut Map<String, Value>) {
    let rules = &attached.offload;
    let overflow = rules.overflow.as_ref();
    body.extend(instance::without_nulls(json!({
        "pools": non_default(&rules.pools),
        "cluster": rules.cluster,
        "overflow": overflow.map(|rule| instance::without_nulls(json!({
            "clusters": rule.clusters,
            "after": duration(rule.after),
            "prefer": rule.by_latency.then_some("latency"),
        }))),
        "rerun_after": rules.rerun_after.map(duration),
        "export_secrets": non_default(&rules.export_secrets),
        "verify": attached.verify.then_some(2),
    })));
}

/// A duration in the largest unit that states it exactly.
fn duration(value: prism_types::Millis) -> Value {
    match value.0 {
        ms if ms.is_multiple_of(3_600_000) => json!(format!("{}h", ms / 3_600_000)),
        ms if ms.is_multiple_of(60_000) => json!(format!("{}m", ms / 60_000)),
        ms if ms.is_multiple_of(1_000) => json!(format!("{}s", ms / 1_000)),
        ms => json!(format!("{ms}ms")),
    }
}

fn non_default<T: Default + PartialEq>(value: &T) -> Option<&T> {
    Some(value).filter(|value| !prism_types::is_default(*value))
}

pub(crate) fn attachments(
    attached: &crate::Attachments,
    paths: &[crate::VolumeSpec],
    body: &mut Map<String, Value>,
) {
    let mut written = attached.as_written();
    for volume in &mut written.volumes {
        (volume.subpath, volume.no_copy, volume.sync) = (None, false, None);
    }
    // A request names this secret under `login`.
    written
        .secrets
        .retain(|secret| secret.env.as_deref() != Some(crate::VmLogin::PASSWORD_VARIABLE));
    // It names a model API's key under `model_apis`.
    let secrets = &mut written.secrets;
    secrets.retain(|secret| attached.model_api_of(secret).is_none());
    let model_apis = attached.model_entries().map(|entry| entry.to_wire());
    let volumes: Vec<Value> = paths
        .iter()
        .map(|v| json!(v))
        .chain(written.volumes.iter().map(|v| json!(v)))
        .collect();
    let inputs = written.inputs.iter().map(|input| json!(input));
    let inputs = inputs.chain(written.job_inputs.iter().map(crate::JobInput::to_wire));
    let fields = [
        ("volumes", json!(volumes)),
        ("network", json!(written.network)),
        ("publish", json!(written.publish)),
        ("secrets", json!(written.secrets)),
        ("devices", json!(written.devices)),
        ("services", json!(written.services)),
        ("inputs", inputs.collect::<Value>()),
        ("model_apis", model_apis.collect::<Value>()),
    ];
    let fields = fields.into_iter().filter(|(_, list)| list.get(0).is_some());
    body.extend(fields.map(|(name, list)| (name.to_owned(), list)));
    if let Some(budget) = non_default(&attached.model_budget) {
        body.insert(
            "model_budget".to_owned(),
            crate::model_budget_to_wire(*budget),
        );
    }
    if let Value::Object(start) = json!(attached.start) {
        body.extend(start);
    }
    if attached.start.entrypoint.is_some() {
        // Without a command, an omitted value would mean `true`.
        body.entry("image_settings").or_insert(Value::Bool(false));
    }
    let rules = &attached.placement;
    if !rules.constraints.is_empty() {
        let table = rules.constraints.iter().map(constraint).collect();
        body.insert("constraints".to_owned(), Value::Object(table));
    }
    if rules.preempt {
        body.insert("preempt".to_owned(), Value::Bool(true));
    }
}

fn constraint(constraint: &crate::Constraint) -> (String, Value) {
    let mut value = match constraint.values.as_slice() {
        [value] => json!(value),
        values => json!(values),
    };
    if constraint.negated {
        value = json!({"not": value});
    }
    (constraint.key.clone(), value)
}

/// Builds the body of `POST /sandboxes`. It round-trips through [`parse_sandbox_wire`].
pub fn sandbox_to_wire(spec: &SandboxSpec) -> Value {
    let mut body = json!({
        "name": spec.name,
        "namespace": spec.namespace,
        "image": image(&spec.image),
        "snapshot": spec.snapshot,
        "resources": spec.resources,
        "pids": spec.pids,
        "env": spec.env,
        "timeout": spec.timeout.map(|t| format!("{}ms", t.0)),
        "labels": spec.labels,
    });
    if let Value::Object(fields) = &mut body {
        attachments(&spec.attached, &spec.attached.paths, fields);
        // Older servers refuse these fields.
        fields.extend(instance::without_nulls(json!({
            "isolation": non_default(&spec.isolation),
            "annotations": non_default(&spec.annotations),
            "cold_boot": non_default(&spec.cold_boot),
            "network_updates": non_default(&spec.attached.network_updates),
            "monitor": spec.monitor,
            "pause": non_default(&spec.pause).map(|pause| json!({
                "on_timeout": pause.on_timeout,
                "wake": pause.wake,
                "retention": format!("{}ms", pause.retention.map_or(0, |time| time.0)),
            })),
        })));
    }
    if spec.pause.discard_memory {
        body["pause"]["discard_memory"] = json!(true);
    }
    if let Some(idle) = spec.pause.idle {
        body["pause"]["idle"] = json!(format!("{}ms", idle.0));
    }
    match (spec.attached.reserve_memory, spec.resources.memory) {
        // Older servers refuse `reserve`, and a limit that a flag adds must be reserved.
        (Some(crate::limits::SANDBOX_RESERVE_DEFAULT), crate::limits::MEMORY_DEFAULT) => {
            if let Some(resources) = body["resources"].as_object_mut() {
                resources.remove("memory");
            }
        }
        (Some(memory), _) => body["reserve"] = json!({"memory": memory}),
        (None, _) => {}
    }
    body
}
