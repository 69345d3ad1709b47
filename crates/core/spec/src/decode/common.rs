//! Decodes the fields shared by jobs, sweeps and sandboxes.

use std::collections::BTreeMap;

use prism_types::{Bytes, Keyed, Labels, MilliCpu, MilliGpu, Millis, Name, Resources, TimeMs};

use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::job::{Backoff, ImageRef, IsolationSpec, JobSpec, Work};
use crate::{Attachments, limits};

/// The spec of a job or sweep without its work and files. `noun` is the top-level field with its name.
pub(super) fn base(top: &Cursor<'_>, noun: &str) -> Result<JobSpec, SpecError> {
    let (retries, backoff) = retries(top)?;
    let isolation = isolation(top)?;
    let mut attached = super::attachments::attachments(top, isolation, None)?;
    attached.offload = Box::new(super::offload::rules(top)?);
    attached.verify = super::offload::verify(top)?;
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
        env: env(top)?,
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

/// Cores, memory and disk, with their defaults of 1 core and 256 MiB.
pub(super) fn resources(top: &Cursor<'_>) -> Result<Resources, SpecError> {
    let defaults = Resources {
        cpu: MilliCpu(1_000),
        memory: limits::MEMORY_DEFAULT,
        ..Resources::default()
    };
    resources_or(top, defaults)
}

/// Reads the `resources` table, taking omitted fields from `defaults`.
pub(super) fn resources_or(top: &Cursor<'_>, defaults: Resources) -> Result<Resources, SpecError> {
    match top.get("resources") {
        Some(table) => resource_table(&table, defaults),
        None => Ok(defaults),
    }
}

/// Replaces the fields of `resources` that `table` sets.
pub(super) fn resource_table(
    table: &Cursor<'_>,
    mut resources: Resources,
) -> Result<Resources, SpecError> {
    table.check_fields(
        "a table of cpu, memory, disk and gpu",
        &["cpu", "memory", "disk", "gpu"],
    )?;
    if let Some(c) = table.get("cpu") {
        resources.cpu = c.parse("an amount of cpu such as 2, 0.5 or 500m")?;
        if resources.cpu.0 == 0 {
            return Err(c.error("cpu cannot be zero: expected at least 1m"));
        }
        if resources.cpu > limits::CPU_MAX {
            let limit = limits::CPU_MAX;
            let message = format!("cpu request is too large: expected up to {limit} cores");
            return Err(c.error(message));
        }
    }
    if let Some(c) = table.get("memory") {
        resources.memory = c.parse("a size such as 256Mi, 1G or 4096")?;
        if resources.memory < Bytes::mib(1) {
            return Err(c.error("memory request is too small: expected at least 1Mi; a number without a unit is bytes"));
        }
    }
    if let Some(c) = table.get("disk") {
        resources.disk = c.parse("a size such as 256Mi, 1G or 4096")?;
    }
    if let Some(c) = table.get("gpu") {
        resources.gpu = c.parse("a number of GPUs such as 1, or a share of one such as 0.25")?;
        if resources.gpu > MilliGpu::ONE && !resources.gpu.0.is_multiple_of(MilliGpu::ONE.0) {
            return Err(c.error("expected whole GPUs, or a share of one such as 0.25"));
        }
    }
    Ok(resources)
}

pub(super) fn aggregate_resources(
    aggregate: &Cursor<'_>,
    sweep: &JobSpec,
) -> Result<Resources, SpecError> {
    let resources = resources_or(aggregate, sweep.resources)?;
    if sweep.isolation.is_guest() {
        check_guest(aggregate, &resources, &sweep.attached)?;
    }
    Ok(resources)
}

pub(super) fn check_guest(
    top: &Cursor<'_>,
    resources: &Resources,
    attached: &Attachments,
) -> Result<(), SpecError> {
    crate::check_guest(resources, attached).map_err(|(field, why)| top.error_below(field, why))
}

pub(super) fn pids(top: &Cursor<'_>) -> Result<u32, SpecError> {
    top.get("pids")
        .map_or(Ok(256), |c| c.count(1, limits::PIDS_MAX))
}

/// `retries: N` with `backoff: {…}`, or both in one table.
fn retries(top: &Cursor<'_>) -> Result<(u32, Backoff), SpecError> {
    let mut backoff = Backoff::default();
    if let Some(c) = top.get("backoff") {
        c.check_fields(
            "a table of initial, factor, max and jitter",
            &["initial", "factor", "max", "jitter"],
        )?;
        read_backoff(&c, "max", &mut backoff)?;
    }
    let Some(c) = top.get("retries") else {
        return Ok((0, backoff));
    };
    if !c.is_table() {
        return Ok((c.count(0, JobSpec::RETRIES_MAX)?, backoff));
    }
    c.check_fields(
        "a number, or a table of max, initial, factor, max_delay and jitter",
        &["max", "initial", "factor", "max_delay", "jitter"],
    )?;
    read_backoff(&c, "max_delay", &mut backoff)?;
    Ok((c.require("max")?.count(0, JobSpec::RETRIES_MAX)?, backoff))
}

fn read_backoff(table: &Cursor<'_>, max_key: &str, backoff: &mut Backoff) -> Result<(), SpecError> {
    if let Some(c) = table.get("initial") {
        backoff.initial = c.duration()?;
        backoff.max = Millis(backoff.max.0.max(backoff.initial.0));
    }
    if let Some(c) = table.get("factor") {
        backoff.factor = c.number(1.0, 10.0)?;
    }
    if let Some(c) = table.get(max_key) {
        backoff.max = c.duration()?;
        if backoff.max < backoff.initial {
            return Err(c.error(format!(
                "must not be shorter than the initial delay of {}",
                backoff.initial
            )));
        }
    }
    if let Some(c) = table.get("jitter") {
        backoff.jitter = c.number(0.0, 1.0)?;
    }
    Ok(())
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
