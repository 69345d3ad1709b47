//! Decodes a sandbox spec.

use prism_types::{Bytes, Labels, Millis};

use super::{common, resources};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, FieldScope, fields, nested, top_level};
use crate::limits::{ANNOTATION_BYTES_MAX, SANDBOX_RESERVE_DEFAULT};
use crate::sandbox::{PausePolicy, SandboxSpec};
use crate::{ImageRef, MonitorChoice};

pub(super) const BOOT_FIELDS: &[Field] = fields! {
    /// ID or name of a snapshot to start from.
    "snapshot" in [Sandbox] { type: "string", default: "none", schema: text() }
    /// Strings that clients store with the sandbox, up to 16 KiB in all. Keys are written like label keys. The E2B API uses the key `e2b`.
    "annotations" in [Sandbox] { type: "map of strings", default: "none", schema: map(text()) }
    /// Boots a microVM from the disk of its `snapshot` and ignores the saved memory.
    "cold_boot" in [Sandbox] { type: "boolean", default: "`false`", schema: boolean() }
    /// The monitor of a microVM. The sandbox runs only on nodes that have it, and so do its forks. Firecracker supports neither `volumes` nor `image:
    /// host`.
    "monitor" in [Sandbox] {
        type: "`firecracker`, `cloud-hypervisor` or `qemu`", default: "the snapshot's, or the node's best",
        schema: keyword("firecracker|cloud-hypervisor|qemu"),
    }
    /// `microvm` gives the sandbox its own kernel. It reserves `160Mi` plus 1/64 of `resources.memory` more, and cannot use GPUs or devices.
    "isolation" in [Sandbox] { type: "`sandbox` or `microvm`", default: "`sandbox`", schema: keyword("sandbox|microvm") }
};

pub(super) const LIFETIME_FIELDS: &[Field] = fields! {
    /// Time until the sandbox expires, counted from creation and including time in the queue. `0` means no limit.
    "timeout" in [Sandbox] { type: "duration", default: "no limit in a file, `1h` in an API request", schema: text() }
    /// When the sandbox pauses and resumes by itself.
    "pause" in [Sandbox] { type: "object", default: "see its fields", schema: object() }
    /// Pauses the sandbox when its lifetime expires. It resumes with a lifetime of `timeout`.
    "pause.on_timeout" in [Sandbox] { type: "boolean", default: "`false`", schema: boolean() }
    /// Makes `pause.on_timeout` stop the processes and keep only the files. The sandbox then needs `start`, even with `pause.wake`.
    "pause.discard_memory" in [Sandbox] { type: "boolean", default: "`false`", schema: boolean() }
    /// Pauses the sandbox after this long without use, at least `1s`, and releases the memory that it does not hold. Implies `pause.wake`, and cannot
    /// be combined with `publish`. `0` never pauses it.
    "pause.idle" in [Sandbox] { type: "duration", default: "`0`", schema: text() }
    /// Resumes a paused sandbox for a command, a file operation or a forwarded port.
    "pause.wake" in [Sandbox] { type: "boolean", default: "`false`", schema: boolean() }
    /// Deletes the sandbox after a pause of this length. `0` keeps it.
    "pause.retention" in [Sandbox] { type: "duration", default: "`0`", schema: text() }
};

/// Default lifetime of a sandbox created by an API request: one hour. Sandboxes from spec files have no default limit.
pub(super) const DEFAULT_API_LIFETIME: Option<Millis> = Some(Millis(3_600_000));

pub(super) fn sandbox(
    top: &Cursor<'_>,
    default_timeout: Option<Millis>,
) -> Result<SandboxSpec, SpecError> {
    top.check_fields(
        "a table of sandbox fields",
        &top_level(&[FieldScope::Sandbox]),
    )?;
    let name = match (top.get("sandbox"), top.get("name")) {
        (Some(_), Some(c)) => {
            return Err(c.error("the name is set twice: use either sandbox or name"));
        }
        (Some(c), None) | (None, Some(c)) => Some(c.name()?),
        (None, None) => None,
    };
    let isolation = common::isolation(top)?;
    if !isolation.is_isolated() {
        top.reject_fields(
            &["isolation"],
            "a sandbox is always isolated; use sandbox or microvm",
        )?;
    }
    let cold_boot = top.optional("cold_boot", |c| c.boolean())?.unwrap_or(false);
    if cold_boot && top.get("snapshot").is_none() {
        top.reject_fields(&["cold_boot"], "needs a `snapshot`")?;
    }
    let mut spec = SandboxSpec {
        isolation,
        cold_boot,
        monitor: top.optional("monitor", |c| c.parse("the name of a monitor"))?,
        pause: top.optional("pause", pause_policy)?.unwrap_or_default(),
        name,
        namespace: common::namespace(top)?,
        image: common::image(top)?,
        snapshot: top.get("snapshot").map(|c| snapshot(&c)).transpose()?,
        resources: resources::resources(top)?,
        pids: resources::pids(top)?,
        env: common::env(top)?,
        timeout: match top.get_or_null("timeout") {
            None => default_timeout,
            Some(c) if c.is_null() => None,
            Some(c) => Some(c.duration()?).filter(|t| t.0 > 0),
        },
        attached: prism_types::Detached(super::attachments::attachments(top, isolation, None)?),
        labels: common::labels(top)?,
        annotations: annotations(top)?,
    };
    spec.attached.0.network_updates =
        top.optional("network_updates", |c| c.boolean())? == Some(true);
    spec.attached.0.reserve_memory = reserve_memory(top, &spec)?;
    if spec.pause.idle.is_some() && !spec.attached.publish.is_empty() {
        let why = "a published port cannot wake a sandbox; remove `pause.idle`, or use prismctl sandbox forward";
        top.reject_fields(&["publish"], why)?;
    }
    if isolation.is_guest() {
        resources::check_guest(top, &spec.resources, &spec.attached)?;
    }
    super::models::check(top, &spec.attached, isolation, &spec.env)?;
    check_monitor(top, &spec)?;
    Ok(spec)
}

/// Returns `None` if the whole limit is reserved.
fn reserve_memory(top: &Cursor<'_>, spec: &SandboxSpec) -> Result<Option<Bytes>, SpecError> {
    let (is_guest, limit) = (spec.isolation.is_guest(), spec.resources.memory);
    let states_memory = top
        .get("resources")
        .is_some_and(|table| table.get("memory").is_some());
    let reserved = match top.get("reserve") {
        Some(table) => super::workload::reserved_memory(&table, is_guest, limit)?,
        None if is_guest || states_memory => limit,
        None => SANDBOX_RESERVE_DEFAULT,
    };
    Ok((reserved < limit).then_some(reserved))
}

fn check_monitor(top: &Cursor<'_>, spec: &SandboxSpec) -> Result<(), SpecError> {
    // A snapshot can supply both the isolation and the image.
    let is_complete = spec.snapshot.is_none();
    if is_complete && !spec.isolation.is_guest() {
        top.reject_fields(&["monitor"], "needs `isolation: microvm`")?;
    }
    let uses_host = is_complete && spec.image == ImageRef::Host;
    let has_volumes = !spec.attached.volumes.is_empty() || !spec.attached.paths.is_empty();
    if spec.monitor == Some(MonitorChoice::Firecracker) && (uses_host || has_volumes) {
        top.reject_fields(&["monitor"], super::kind::NO_VIRTIOFS)?;
    }
    Ok(())
}

fn annotations(top: &Cursor<'_>) -> Result<Labels, SpecError> {
    let (mut annotations, mut bytes) = (Labels::new(), 0);
    let Some(table) = top.get("annotations") else {
        return Ok(annotations);
    };
    for entry in table.entries("a table of annotations")? {
        let c = table.enter(entry);
        let (key, value) = (
            common::label_key(&c, &entry.key)?,
            c.text("a string", ANNOTATION_BYTES_MAX)?,
        );
        bytes += key.len() + value.len();
        if bytes > ANNOTATION_BYTES_MAX {
            return Err(table.error(format!(
                "the annotations exceed {ANNOTATION_BYTES_MAX} bytes"
            )));
        }
        annotations.insert(key, value.to_owned());
    }
    Ok(annotations)
}

fn pause_policy(c: &Cursor<'_>) -> Result<PausePolicy, SpecError> {
    c.check_fields("a table of pause settings", nested("pause"))?;
    let idle = c.optional("idle", idle_time)?.filter(|time| time.0 > 0);
    let wake = c.optional("wake", |c| c.boolean())?;
    if idle.is_some() && wake == Some(false) {
        c.reject_fields(
            &["wake"],
            "a sandbox with `pause.idle` always wakes; remove this field",
        )?;
    }
    Ok(PausePolicy {
        idle,
        on_timeout: c.optional("on_timeout", |c| c.boolean())?.unwrap_or(false),
        discard_memory: c
            .optional("discard_memory", |c| c.boolean())?
            .unwrap_or(false),
        wake: wake.unwrap_or(idle.is_some()),
        retention: c
            .optional("retention", |c| c.duration())?
            .filter(|time| time.0 > 0),
    })
}

fn idle_time(c: &Cursor<'_>) -> Result<Millis, SpecError> {
    match c.duration()? {
        Millis(1..1_000) => Err(c.error("the idle time is too short: expected at least 1s")),
        time => Ok(time),
    }
}

fn snapshot(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.text("the id of a snapshot", 128)?;
    let ok = !text.is_empty()
        && !text.starts_with('.')
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    if ok {
        Ok(text.to_owned())
    } else {
        Err(c.error(format!(
            "{} is not a snapshot: expected letters, digits, ., _ and -",
            quoted(text)
        )))
    }
}
