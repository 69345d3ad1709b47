//! Decodes a workload's `replicas`, `spread`, `priority`, `update` and `scale`.

use super::attachments::one_or_many;
use super::{common, exposure, files, health};
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::limits::{DRAIN_MAX, REPLICAS_MAX};
use crate::{QueueTarget, ScalePolicy, UpdateOrder, UpdatePolicy, WorkloadPolicy};

pub(super) const UPDATE_FIELDS: &[Field] = fields! {
    /// How a new revision replaces the running one. Changing only these settings restarts nothing.
    "update" in [Workload] { type: "object", default: "see its fields", schema: object() }
    /// Command that runs once before a new revision starts, with the new image and without its `ENTRYPOINT`. A non-zero exit fails the rollout.
    /// Rollbacks skip it, and so do restarts once it has succeeded.
    "update.before" in [Workload] { type: "command", default: "none", schema: reference("Command") }
    /// Maximum number of replicas that a rollout may leave unready. If omitted and no extra instance fits, Prism replaces one at a time while others
    /// still serve.
    "update.max_unavailable" in [Workload] {
        type: "integer", default: "`0`; `1` for `stop-first`; all with a shared writable volume", schema: count(0, REPLICAS_MAX),
    }
    /// Maximum number of extra instances during a rollout.
    "update.max_surge" in [Workload] { type: "integer", default: "`1`", schema: count(0, REPLICAS_MAX) }
    /// Whether a replacement starts before or after the old instance stops. `start-first` lets two revisions write to a shared volume at once.
    "update.order" in [Workload] {
        type: "`start-first` or `stop-first`", default: "`stop-first` if instances cannot overlap, as with a writable volume",
        schema: keyword("start-first|stop-first"),
    }
    /// Time for which a new instance must stay ready before the rollout continues.
    "update.min_healthy" in [Workload] { type: "duration", default: "`1s`", schema: string_or_number() }
    /// Time without progress after which the rollout fails. Must be longer than `min_healthy`.
    "update.deadline" in [Workload] { type: "duration", default: "`10m`", schema: string_or_number() }
    /// Longest wait for open requests before an instance gets its stop signal, up to `1d`.
    "update.drain" in [Workload] { type: "duration", default: "`30s` for HTTP requests, `5s` for other connections", schema: string_or_number() }
    /// Returns to the stable revision when a rollout fails.
    "update.rollback" in [Workload] { type: "boolean", default: "`true`", schema: boolean() }
};

pub(super) const SCALE_FIELDS: &[Field] = fields! {
    /// Adjusts the number of replicas to the load. Set at least one of `cpu`, `requests` and `queue`, unless the range is 0 to 1. Cannot be combined
    /// with `replicas: per_node`.
    "scale" in [Workload] { type: "object", default: "none", schema: object() }
    /// Minimum number of replicas. `0` requires `queue`, `ports`, `publish` or `routes`. A request wakes the workload and waits for it.
    "scale.min" in [Workload] { type: "integer", default: "`1`", schema: count(0, REPLICAS_MAX) }
    /// Maximum number of replicas.
    "scale.max" in [Workload] { type: "integer", default: "required", schema: count(1, REPLICAS_MAX) }
    /// Target average CPU use, from 1 to 100 percent of each instance's CPU limit.
    "scale.cpu" in [Workload] { type: "integer", default: "none", schema: count(1, 100) }
    /// Target number of open requests for each replica. A connection that is not HTTP counts as one request.
    "scale.requests" in [Workload] { type: "integer", default: "none", schema: count(1, u32::MAX) }
    /// Time without requests after which the workload scales to zero. Requires `min: 0`.
    "scale.idle" in [Workload] { type: "duration", default: "`cooldown`", schema: string_or_number() }
    /// Scales by the number of unfinished tasks of a job or group.
    "scale.queue" in [Workload] { type: "object", default: "none", schema: object() }
    /// Job or group in the workload's namespace.
    "scale.queue.job" in [Workload] { type: "name", default: "required", schema: name() }
    /// Target number of unfinished tasks for each replica.
    "scale.queue.per_replica" in [Workload] { type: "integer", default: "`1`", schema: count(1, u32::MAX) }
    /// Minimum time between automatic changes. Scaling down also waits until the load has been lower for this long.
    "scale.cooldown" in [Workload] { type: "duration", default: "`1m`", schema: string_or_number() }
};

pub(super) const SPREAD_FIELDS: &[Field] = fields! {
    /// Distributes replicas evenly over the values of this node label, such as `zone`, or over nodes with `node`. Cannot be combined with `replicas:
    /// per_node`.
    "spread" in [Workload] { type: "string", default: "none", schema: text() }
    /// Runs all workloads of the namespace that have this value on one node. Cannot be combined with `spread` or `replicas: per_node`.
    "colocate" in [Workload] { type: "name", default: "none", schema: name() }
};

pub(super) fn policy(top: &Cursor<'_>) -> Result<WorkloadPolicy, SpecError> {
    let per_node = top.get("replicas").and_then(|c| c.as_text()) == Some("per_node");
    if per_node {
        top.reject_fields(
            &["spread", "scale", "colocate"],
            "cannot be combined with replicas: per_node",
        )?;
    }
    if top.get("colocate").is_some() {
        top.reject_fields(
            &["spread"],
            "cannot spread replicas that must share one node; remove `spread`",
        )?;
    }
    Ok(WorkloadPolicy {
        per_node,
        spread: top.optional("spread", |c| {
            common::label_key(c, c.text("node or a label key", 4_096)?)
        })?,
        priority: common::priority(top)?,
        update: top.optional("update", update)?.unwrap_or_default(),
        scale: top.optional("scale", scale)?,
        publish: exposure::publish(top)?,
        proxy_protocol: one_or_many(top, "proxy_protocol", health::port)?,
        routes: exposure::routes(top)?,
        allow_namespaces: one_or_many(top, "allow_namespaces", |c| c.name())?,
        colocate: top.optional("colocate", |c| c.name())?,
        one_shot: false,
        one_off: false,
    })
}

pub(super) fn replicas(
    top: &Cursor<'_>,
    policy: &WorkloadPolicy,
) -> Result<Option<u32>, SpecError> {
    let Some(c) = top.get("replicas").filter(|_| !policy.per_node) else {
        return Ok(None);
    };
    if let Some(text) = c.as_text() {
        return Err(c.error(format!(
            "expected a number or per_node, found the text {}",
            quoted(text)
        )));
    }
    let count = c.count(0, REPLICAS_MAX)?;
    if let Some(scale) = &policy.scale
        && !(scale.min..=scale.max).contains(&count)
    {
        return Err(c.error(format!(
            "{count} is outside the `scale` range of {} to {}; remove `replicas`",
            scale.min, scale.max
        )));
    }
    Ok(Some(count))
}

fn update(table: &Cursor<'_>) -> Result<UpdatePolicy, SpecError> {
    table.check_fields("a table of update settings", nested("update"))?;
    let defaults = UpdatePolicy::default();
    let count = |field: &str| table.optional(field, |c| c.count(0, REPLICAS_MAX));
    let duration = |field: &str| table.optional(field, |c| c.duration());
    let update = UpdatePolicy {
        before: table.optional("before", files::command)?,
        max_unavailable: count("max_unavailable")?,
        max_surge: count("max_surge")?.unwrap_or(defaults.max_surge),
        order: table.optional("order", order)?,
        min_healthy: duration("min_healthy")?.unwrap_or(defaults.min_healthy),
        deadline: duration("deadline")?.unwrap_or(defaults.deadline),
        rollback: table
            .optional("rollback", |c| c.boolean())?
            .unwrap_or(defaults.rollback),
        drain: duration("drain")?,
    };
    if update.drain > Some(DRAIN_MAX) {
        return Err(table
            .require("drain")?
            .error(format!("must not be longer than {DRAIN_MAX}")));
    }
    if update.max_surge == 0 && update.order == Some(UpdateOrder::StartFirst) {
        return Err(table
            .require("max_surge")?
            .error("must be at least 1 with order: start-first"));
    }
    if update.deadline <= update.min_healthy {
        let message = format!(
            "deadline ({}) must be longer than min_healthy ({})",
            update.deadline, update.min_healthy
        );
        return Err(table.get("deadline").unwrap_or(*table).error(message));
    }
    Ok(update)
}

fn order(c: &Cursor<'_>) -> Result<UpdateOrder, SpecError> {
    const ORDERS: &str = "start-first or stop-first";
    match c.text(ORDERS, 64)? {
        "start-first" => Ok(UpdateOrder::StartFirst),
        "stop-first" => Ok(UpdateOrder::StopFirst),
        other => Err(c.error(format!("expected {ORDERS}, found {}", quoted(other)))),
    }
}

fn scale(table: &Cursor<'_>) -> Result<ScalePolicy, SpecError> {
    table.check_fields(
        "a table with max, and cpu, requests or queue",
        nested("scale"),
    )?;
    let min = table
        .optional("min", |c| c.count(0, REPLICAS_MAX))?
        .unwrap_or(1);
    let cooldown = table
        .optional("cooldown", |c| c.duration())?
        .unwrap_or(ScalePolicy::DEFAULT_COOLDOWN);
    let scale = ScalePolicy {
        min,
        cpu: table.optional("cpu", |c| c.count(1, 100))?,
        queue: table.optional("queue", queue)?,
        max: table.require("max")?.count(min.max(1), REPLICAS_MAX)?,
        cooldown,
        requests: table.optional("requests", |c| c.count(1, u32::MAX))?,
        idle: table
            .optional("idle", |c| c.duration())?
            .unwrap_or(cooldown),
    };
    let has_target = scale.cpu.is_some() || scale.requests.is_some() || scale.queue.is_some();
    if !has_target && (min, scale.max) != (0, 1) {
        return Err(table.error("expected a target to scale by: add `cpu`, `requests` or `queue`"));
    }
    if min > 0 {
        table.reject_fields(&["idle"], "applies only to scaling to zero; set min: 0")?;
    }
    Ok(scale)
}

fn queue(table: &Cursor<'_>) -> Result<QueueTarget, SpecError> {
    table.check_fields("a table of job and per_replica", nested("scale.queue"))?;
    Ok(QueueTarget {
        job: table.require("job")?.name()?,
        per_replica: table
            .optional("per_replica", |c| c.count(1, u32::MAX))?
            .unwrap_or(1),
    })
}
