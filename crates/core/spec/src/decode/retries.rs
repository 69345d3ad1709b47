//! Decodes `retries`, `backoff` and `retry_memory`.

use prism_types::{Bytes, Millis};

use crate::MemoryStep;
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{Field, fields, nested};
use crate::job::{Backoff, JobSpec};

pub(super) const FIELDS: &[Field] = fields! {
    /// Wall-clock limit for each attempt, after which it fails with `timeout`. `0` means no limit.
    "timeout" in [Job, Sweep] { type: "duration", default: "no limit", schema: string_or_number() }
    /// Time between SIGTERM and SIGKILL when a task is stopped, up to one day. At most 8 seconds apply if the node shuts down without a drain.
    "grace" in [Job, Sweep] { type: "duration", default: "`5s`", schema: string_or_number() }
    /// Number of times to retry a failed task, up to 100. Attempts lost with their node do not count. The object form also overrides `backoff`.
    "retries" in [Job, Sweep] { type: "integer or object", default: "`0`", schema: or_object(count(0, JobSpec::RETRIES_MAX)) }
    /// Number of retries, 0 to 100.
    "retries.max" in [Job, Sweep] { type: "integer", default: "required", schema: count(0, JobSpec::RETRIES_MAX) }
    /// Exponential backoff between attempts.
    "backoff" in [Job, Sweep] { type: "object", default: "see its fields", schema: object() }
    /// Delay before the first retry.
    "backoff.initial", "retries.initial" in [Job, Sweep] { type: "duration", default: "`1s`", schema: string_or_number() }
    /// Multiplier for each later delay, 1 to 10.
    "backoff.factor", "retries.factor" in [Job, Sweep] {
        type: "number", default: "`2`", schema: json!({"type": "number", "minimum": 1, "maximum": 10}),
    }
    /// Maximum delay.
    "backoff.max", "retries.max_delay" in [Job, Sweep] { type: "duration", default: "`60s`, or `initial` if longer", schema: string_or_number() }
    /// Random variation as a fraction of the delay, 0 to 1.
    "backoff.jitter", "retries.jitter" in [Job, Sweep] {
        type: "number", default: "`0.2`", schema: json!({"type": "number", "minimum": 0, "maximum": 1}),
    }
    /// Raises `resources.memory` for the retries of tasks that were killed for memory. Those retries start after the job's other tasks have finished.
    /// Needs `retries`.
    "retry_memory" in [Job] { type: "object", default: "none", schema: object() }
    /// Multiplier for the memory limit of each retry, 1.1 to 10.
    "retry_memory.factor" in [Job] { type: "number", default: "`2`", schema: json!({"type": "number", "minimum": 1.1, "maximum": 10}) }
    /// Highest memory limit. The limit also stops at the size of the largest node and at the namespace's quota.
    "retry_memory.max" in [Job] { type: "size", default: "required", schema: string_or_number() }
    /// Fails the job and cancels its remaining tasks when more than this many tasks have failed after all retries.
    "max_failures" in [Job, Sweep] { type: "integer", default: "no limit", schema: count(0, u32::MAX) }
};

/// `retries: N` with `backoff: {…}`, or both in one table.
pub(super) fn retries(top: &Cursor<'_>) -> Result<(u32, Backoff), SpecError> {
    let mut backoff = Backoff::default();
    if let Some(c) = top.get("backoff") {
        c.check_fields(
            "a table of initial, factor, max and jitter",
            nested("backoff"),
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
        nested("retries"),
    )?;
    read_backoff(&c, "max_delay", &mut backoff)?;
    Ok((c.require("max")?.count(0, JobSpec::RETRIES_MAX)?, backoff))
}

pub(super) fn memory_step(top: &Cursor<'_>, retries: u32) -> Result<Option<MemoryStep>, SpecError> {
    let Some(table) = top.get("retry_memory") else {
        return Ok(None);
    };
    table.check_fields("a table of factor and max", nested("retry_memory"))?;
    let factor = table.optional("factor", |c| c.number(1.1, 10.0))?;
    let written = table.require("max")?;
    let max: Bytes = written.parse("a size such as 16Gi")?;
    let first = super::resources::resources(top)?.memory;
    if max < first {
        return Err(written.error(format!(
            "{max} is less than `resources.memory`: expected at least {first}"
        )));
    }
    if retries == 0 {
        return Err(table.error("the job has no retries: add `retries`, such as `retries: 3`"));
    }
    Ok(Some(MemoryStep {
        percent: (factor.unwrap_or(2.0) * 100.0).round() as u32,
        max,
    }))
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
