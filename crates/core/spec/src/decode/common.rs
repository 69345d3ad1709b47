//! Decodes the fields shared by jobs, sweeps and sandboxes.

use std::collections::BTreeMap;

use prism_types::{Keyed, Labels, Millis, Name, TimeMs};

use super::resources::{check_guest, pids, resources};
use super::retries::retries;
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields};
use crate::job::{ImageRef, IsolationSpec, JobSpec, Work};
use crate::limits;

pub(super) const IDENTITY_FIELDS: &[Field] = fields! {
    /// Job name. Names need not be unique; commands that take a name use the newest job.
    "job" in [Job] { type: "name", default: "required", schema: name() }
    /// Sweep name. Names need not be unique; commands that take a name use the sweep most recently submitted or resumed.
    "sweep" in [Sweep] { type: "name", default: "required", schema: name() }
    /// Sandbox name, unique among active sandboxes. Optional in an API request.
    "sandbox" in [Sandbox] { type: "name", default: "required in a file", schema: name() }
    /// Alias of `sandbox` for API requests. Set only one of the two.
    "name" in [Sandbox] { type: "name", default: "none", schema: name() }
    /// Workload name, unique within the namespace. Applying a spec with an existing name updates that workload.
    "workload" in [Workload] { type: "name", default: "required", schema: name() }
    /// Alias of `workload`. Set only one of the two.
    "name" in [Workload] { type: "name", default: "none", schema: name() }
    /// Agent name, unique within the namespace. The same request attaches to the existing agent, and a different one is refused.
    "agent" in [Agent] { type: "name", default: "required", schema: text() }
    /// Alias of `agent`. Set only one of the two.
    "name" in [Agent] { type: "name", default: "none", schema: text() }
    /// Your own identifier for this version, such as a commit hash, up to 256 bytes. Applying the same `revision_id` as last time changes nothing,
    /// even if other fields differ.
    "revision_id" in [Workload] { type: "string", default: "none", schema: string_or_number() }
    /// Namespace that owns the work and whose quota applies.
    "namespace" in [Job, Sweep, Sandbox, Workload, Agent] { type: "name", default: "`default`", schema: name() }
    /// Short description, up to 4,096 characters. Tasks receive it in `PRISM_TASK`.
    "task" in [Job, Sweep] { type: "string", default: "none", schema: short_text(limits::TASK_TEXT_MAX) }
    /// Group to join. You can list, cancel or wait for a whole group, or name it in `after`.
    "group" in [Job, Sweep] { type: "name", default: "none", schema: name() }
    /// Up to 64 labels for filtering. A key has 1 to 63 letters, digits, `.`, `_`, `/` and `-`. A value has up to 256 bytes.
    "labels" in [Job, Sweep, Sandbox, Workload, Agent] {
        type: "map of strings", default: "none", schema: short_map(string_or_number(), limits::LABELS_MAX),
    }
};

pub(super) const ENVIRONMENT_FIELDS: &[Field] = fields! {
    /// Environment variables, up to 64 KiB of names and values. Names starting with `PRISM_` are reserved.
    "env" in [Job, Sandbox, Workload, AgentProcess] { type: "map of strings", default: "none", schema: map(string_or_number()) }
    /// Environment variables, up to 64 KiB of names and values. Names starting with `PRISM_` are reserved. `{NAME}` expands to a parameter; the
    /// variable is unset if the point lacks that parameter.
    "env" in [Sweep] { type: "map of strings", default: "none", schema: map(string_or_number()) }
    /// Root file system: `host` for the node's own `/usr` (read-only), or an OCI image such as `python:3.12-slim`.
    "image" in [Job, Sweep, Sandbox] { type: "string", default: "`host`", schema: short_text(256) }
};

pub(super) const ISOLATION_FIELDS: &[Field] = fields! {
    /// `microvm` gives each run its own kernel, as `kind: microvm` does. It needs QEMU or Cloud Hypervisor, and reserves `160Mi` plus 1/64 of
    /// `resources.memory` more.
    "isolation" in [AgentProcess] { type: "`sandbox` or `microvm`", default: "`sandbox`", schema: keyword("sandbox|microvm") }
    /// `microvm` gives each task its own kernel. `none` runs an unsandboxed process with the node's own account and network. On a server, both the
    /// node and the token need `--allow unsandboxed`.
    "isolation" in [Job, Sweep] {
        type: "`sandbox`, `microvm` or `none`", default: "`sandbox`", schema: json!({"type": "string", "enum": ["sandbox", "none", "microvm"]}),
    }
};

pub(super) const PRIORITY_FIELDS: &[Field] = fields! {
    /// Maximum number of tasks running at once. With `1`, tasks run in index order, apart from retries.
    "concurrency" in [Job] { type: "integer", default: "no limit", schema: count(1, u32::MAX) }
    /// Maximum number of beams running at once.
    "concurrency" in [Sweep] { type: "integer", default: "no limit; for `bayes: N`, N/8 within 4 to 64", schema: count(1, u32::MAX) }
    /// From -100 to 100. Higher priorities run first within a namespace. Negative priorities also yield to other namespaces.
    "priority" in [Job, Sweep] { type: "integer", default: "`0`", schema: json!({"type": "integer", "minimum": -100, "maximum": 100}) }
    /// From -100 to 100. Higher priorities are scheduled first within a namespace.
    "priority" in [Workload, AgentProcess] { type: "integer", default: "`0`", schema: json!({"type": "integer", "minimum": -100, "maximum": 100}) }
};

pub(super) const ORDER_FIELDS: &[Field] = fields! {
    /// Up to 256 job names, job IDs or groups that must complete first. `some:NAME` needs only one completed task or beam; `any:NAME` accepts any
    /// outcome. `command` and `env` can use a listed sweep's best beam, as in `{NAME.best.lr}`.
    "after" in [Job, Sweep] { type: "string or list of strings", default: "none", schema: text_or_short_list(limits::AFTER_MAX) }
    /// Uses a lease to prevent two attempts of a task from running at once during a network partition. A new job also waits for an earlier one of the
    /// same name. Requires `isolation: sandbox`.
    "single_instance" in [Job] { type: "boolean", default: "`false`", schema: boolean() }
};

pub(super) const FILE_TIME_FIELDS: &[Field] = fields! {
    /// Modification time of each entry of `files`, in Unix milliseconds. Ignored in spec files.
    "file_times" in [Job, Sweep] {
        type: "list of integers", default: "none", schema: non_empty_list(json!({"type": "integer", "minimum": 0}), limits::FILES_MAX),
    }
};

/// The spec of a job or sweep without its work and files. `noun` is the top-level field with its name.
pub(super) fn base(top: &Cursor<'_>, noun: &str) -> Result<JobSpec, SpecError> {
    let (retries, backoff) = retries(top)?;
    let isolation = isolation(top)?;
    let mut attached = super::attachments::attachments(top, isolation, None)?;
    attached.offload = Box::new(super::offload::rules(top)?);
    attached.verify = super::offload::verify(top)?;
    attached.retry_memory = super::retries::memory_step(top, retries)?;
    let env = env(top)?;
    super::models::check(top, &attached, isolation, &env)?;
    attached
        .check_offload()
        .map_err(|(field, why)| top.error_below(field, why))?;
    if isolation.is_guest() {
        check_guest(top, &resources(top)?, &attached)?;
    }
    Ok(JobSpec {
        project: Keyed(super::project::project(top, &attached)?),
        name: top.require(noun)?.name()?,
        namespace: namespace(top)?,
        group: top.get("group").map(|c| c.name()).transpose()?,
        task: task_text(top)?,
        work: Work::List { tasks: Vec::new() },
        env,
        files: Vec::new(),
        image: image(top)?,
        isolation,
        resources: resources(top)?,
        pids: pids(top)?,
        retries,
        backoff,
        timeout: top
            .get("timeout")
            .map(|c| c.duration())
            .transpose()?
            .filter(|t| t.0 > 0),
        concurrency: top
            .get("concurrency")
            .map(|c| c.count(1, u32::MAX))
            .transpose()?,
        priority: priority(top)?,
        max_failures: top
            .get("max_failures")
            .map(|c| c.count(0, u32::MAX))
            .transpose()?,
        after: after(top)?,
        labels: labels(top)?,
        single_instance: single_instance(top, isolation)?,
        grace: grace(top)?,
        file_times: file_times(top)?,
        volumes: std::mem::take(&mut attached.paths),
        attached: Keyed(attached),
        time_counts: false,
        aggregate_resources: None,
        budget: None,
        checkpoints: None,
    })
}

pub(super) fn priority(top: &Cursor<'_>) -> Result<i32, SpecError> {
    let limit = i64::from(JobSpec::PRIORITY_MAX);
    let priority = top.optional("priority", |c| c.integer(-limit, limit))?;
    Ok(i32::try_from(priority.unwrap_or(0)).expect("the range was checked"))
}

pub(super) fn namespace(top: &Cursor<'_>) -> Result<Name, SpecError> {
    match top.get("namespace") {
        Some(c) => c.name(),
        None => Ok("default".parse().expect("it is a name")),
    }
}

fn task_text(top: &Cursor<'_>) -> Result<String, SpecError> {
    let Some(c) = top.get("task") else {
        return Ok(String::new());
    };
    let text = c.text("a sentence", limits::TASK_TEXT_MAX * 4)?;
    let length = text.chars().count();
    if length > limits::TASK_TEXT_MAX {
        let limit = limits::TASK_TEXT_MAX;
        return Err(c.error(format!("{length} characters; the limit is {limit}")));
    }
    Ok(text.to_owned())
}

/// Reads `NAME: value` pairs. Numbers and booleans keep their source spelling.
pub(super) fn env(owner: &Cursor<'_>) -> Result<BTreeMap<String, String>, SpecError> {
    env_allowing(owner, &[], &[])
}

/// Like [`env()`], but names may also contain `punctuation`, or be one of `reserved`.
pub(super) fn env_allowing(
    owner: &Cursor<'_>,
    punctuation: &[char],
    reserved: &[&str],
) -> Result<BTreeMap<String, String>, SpecError> {
    let Some(table) = owner.get("env") else {
        return Ok(BTreeMap::new());
    };
    let entries = table.entries("a table of variables")?;
    let mut env = BTreeMap::new();
    let mut bytes = 0;
    for entry in entries {
        let c = table.enter(entry);
        if !is_identifier(&entry.key.replace(punctuation, "_"), 255) {
            return Err(c.error(format!(
                "{} is not a valid variable name: expected letters, digits and _, not starting with a digit",
                quoted(&entry.key)
            )));
        }
        if entry.key.starts_with("PRISM_") && !reserved.contains(&&*entry.key) {
            return Err(c.error("variables that start with PRISM_ are reserved"));
        }
        let value = c.scalar("a string or number", limits::ENV_BYTES_MAX)?;
        bytes += entry.key.len() + value.len();
        env.insert(entry.key.to_string(), value.to_owned());
    }
    if bytes > limits::ENV_BYTES_MAX {
        let limit = limits::ENV_BYTES_MAX;
        return Err(table.error(format!(
            "{bytes} bytes of names and values; the limit is {limit}"
        )));
    }
    Ok(env)
}

/// Whether `text` matches `[a-zA-Z_][a-zA-Z0-9_]*` and has at most `limit` bytes.
pub(crate) fn is_identifier(text: &str, limit: usize) -> bool {
    (1..=limit).contains(&text.len())
        && !text.starts_with(|c: char| c.is_ascii_digit())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

pub(super) fn image(top: &Cursor<'_>) -> Result<ImageRef, SpecError> {
    let Some(c) = top.get("image") else {
        return super::build::default_image(top);
    };
    let text = c.text("host or the name of an image", 256)?;
    let ok = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && !text.contains("..")
        && !text.contains("//")
        && !text.ends_with('/')
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._-/:@+".contains(&b));
    match text {
        "host" => Ok(ImageRef::Host),
        _ if ok => Ok(ImageRef::Named(text.to_owned())),
        _ => Err(c.error(format!(
            "{} is not an image: expected host, or a name such as debian:13",
            quoted(text)
        ))),
    }
}

pub(super) fn isolation(top: &Cursor<'_>) -> Result<IsolationSpec, SpecError> {
    let Some(c) = top.get("isolation") else {
        return Ok(IsolationSpec::Sandbox);
    };
    match c.text("sandbox, microvm or none", 64)? {
        "sandbox" => Ok(IsolationSpec::Sandbox),
        "microvm" => Ok(IsolationSpec::MicroVm),
        "none" => Ok(IsolationSpec::None),
        other => Err(c.error(format!(
            "expected sandbox, microvm or none, found {}",
            quoted(other)
        ))),
    }
}

pub(super) fn grace(top: &Cursor<'_>) -> Result<Option<Millis>, SpecError> {
    let Some(c) = top.get("grace") else {
        return Ok(None);
    };
    let grace = c.duration()?;
    match grace > limits::GRACE_MAX {
        true => Err(c.error(format!("must not be longer than {}", limits::GRACE_MAX))),
        false => Ok(Some(grace)),
    }
}

/// Reads the file modification times of a request. Ignored in spec files, where the times come from
/// the files themselves.
fn file_times(top: &Cursor<'_>) -> Result<Vec<TimeMs>, SpecError> {
    let mut times = Vec::new();
    let Some(list) = top.get("file_times").filter(|c| c.request) else {
        return Ok(times);
    };
    let limit = limits::FILES_MAX;
    list.for_each_item("a list of times", "an empty list", limit, |c| {
        let ms = c.integer(0, i64::MAX)?;
        times.push(TimeMs(u64::try_from(ms).unwrap_or_default()));
        Ok(())
    })?;
    Ok(times)
}

/// Reads `single_instance`. It requires isolation, because the children of an unsandboxed process can outlive it.
fn single_instance(top: &Cursor<'_>, isolation: IsolationSpec) -> Result<bool, SpecError> {
    let Some(c) = top.get("single_instance") else {
        return Ok(false);
    };
    let on = c.boolean()?;
    match isolation {
        IsolationSpec::None if on => Err(
            c.error("cannot be used with isolation: none, because children of an unsandboxed process can outlive it")
        ),
        _ => Ok(on),
    }
}

fn after(top: &Cursor<'_>) -> Result<Vec<String>, SpecError> {
    let Some(c) = top.get("after") else {
        return Ok(Vec::new());
    };
    if c.as_text().is_some() {
        return Ok(vec![dependency(&c)?]);
    }
    c.items(
        "a list of job names, job ids or group names",
        limits::AFTER_MAX,
    )?
    .map(|item| dependency(&item))
    .collect()
}

fn dependency(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("a name or id", 4_096)?;
    let name = crate::after_target(text);
    if name.starts_with("after") && name.contains(':') {
        return Err(
            c.error("write NAME instead of afterok:NAME, and any:NAME instead of afterany:NAME")
        );
    }
    if name.contains(':') {
        return Err(c.error("unknown condition; expected NAME, some:NAME or any:NAME"));
    }
    name.parse::<Name>()
        .map_err(|why| c.error(why.to_string()))?;
    Ok(text.to_owned())
}

pub(super) fn labels(top: &Cursor<'_>) -> Result<Labels, SpecError> {
    let Some(table) = top.get("labels") else {
        return Ok(Labels::new());
    };
    let entries = table.entries("a table of labels")?;
    if entries.len() > limits::LABELS_MAX {
        let limit = limits::LABELS_MAX;
        return Err(table.error(format!("{} labels; the limit is {limit}", entries.len())));
    }
    let mut labels = Labels::new();
    for entry in entries {
        let c = table.enter(entry);
        labels.insert(label_key(&c, &entry.key)?, label_value(&c)?);
    }
    Ok(labels)
}

/// Validates a label key, reporting errors at `c`.
pub(super) fn label_key(c: &Cursor<'_>, key: &str) -> Result<String, SpecError> {
    let ok = (1..=63).contains(&key.len())
        && key.starts_with(|c: char| c.is_ascii_alphanumeric())
        && key
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._/-".contains(&b));
    if !ok {
        return Err(c.error(format!(
            "{} is not a valid label key: expected 1 to 63 letters, digits, ., _, / and -",
            quoted(key)
        )));
    }
    Ok(key.to_owned())
}

pub(super) fn label_value(c: &Cursor<'_>) -> Result<String, SpecError> {
    let value = c.scalar("a string or number", limits::LABEL_VALUE_MAX)?;
    if value.chars().any(char::is_control) {
        return Err(c.error("expected plain text, found a control character"));
    }
    Ok(value.to_owned())
}
