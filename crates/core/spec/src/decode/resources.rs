//! Decodes `resources` and `pids`.

use prism_types::{Bytes, MilliCpu, MilliGpu, Resources};

use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{Field, fields, nested};
use crate::{Attachments, JobSpec, limits};

pub(super) const FIELDS: &[Field] = fields! {
    /// Resources for each task or sandbox.
    "resources" in [Job, Sweep, Sandbox] { type: "object", default: "see its fields", schema: reference("ResourceRequest") }
    /// Resources for each instance.
    "resources" in [Workload] { type: "object", default: "see its fields", schema: reference("ResourceRequest") }
    /// Resources of the agent's process. A waiting agent releases them when other work needs them.
    "resources" in [AgentProcess] { type: "object", default: "see its fields", schema: reference("ResourceRequest") }
    /// CPU reservation and limit in cores (`2`, `0.5`) or millicores (`500m`).
    "resources.cpu" in [Workload, Agent] { type: "number or string", default: "a limit of `1`, not reserved", schema: string_or_number() }
    /// Memory reservation and limit for all processes together, at least `1Mi`. A VM or microVM needs `64Mi`, and reserves `160Mi` plus 1/64 more for
    /// its monitor. A VM defaults to `1Gi`.
    "resources.memory" in [Workload] { type: "size", default: "`256Mi`", schema: string_or_number() }
    /// Memory reservation and limit for the program and its commands, at least `1Mi`.
    "resources.memory" in [Agent] { type: "size", default: "`256Mi`", schema: string_or_number() }
    /// Disk reservation and limit for the instance's files. `0` reserves nothing and allows up to `10Gi`. Under a disk quota, `0` becomes a tenth of
    /// the quota, up to `10Gi`. Sizes a VM's root disk (default `10Gi`).
    "resources.disk" in [Workload] { type: "size", default: "`0`", schema: string_or_number() }
    /// Disk reservation and limit for a run's temporary files. `0` reserves nothing and allows up to `10Gi`.
    "resources.disk" in [Agent] { type: "size", default: "`0`", schema: string_or_number() }
    /// CPU cores (`2`, `0.5`) or millicores (`500m`), up to 4,096 cores. Reserved for a task, and enforced where cgroups are available. Also sets a
    /// task's default `OMP_NUM_THREADS` and similar variables.
    "resources.cpu" in [Job, Sweep] { type: "number or string", default: "`1`", schema: string_or_number() }
    /// CPU limit in cores (`2`, `0.5`) or millicores (`500m`). CPU is not reserved, so idle sandboxes do not block other work.
    "resources.cpu" in [Sandbox] { type: "number or string", default: "`1`", schema: string_or_number() }
    /// Memory reservation and limit, at least `1Mi`. A task that exceeds it fails with `out_of_memory`.
    "resources.memory" in [Job, Sweep] { type: "size", default: "`256Mi`", schema: string_or_number() }
    /// Memory limit for all processes together, at least `1Mi`, without swap. A value that you set is also reserved, unless you set `reserve`.
    "resources.memory" in [Sandbox] { type: "size", default: "`256Mi`", schema: string_or_number() }
    /// Disk space for written files. A task that exceeds it fails with `disk_exceeded`. With `0`, a task's files count as memory; with `outputs` or
    /// without cgroups, they go to disk, up to `10Gi`.
    "resources.disk" in [Job, Sweep] { type: "size", default: "`0`", schema: string_or_number() }
    /// Disk reservation and limit for the sandbox's files. `0` reserves nothing and allows up to `10Gi`.
    "resources.disk" in [Sandbox] { type: "size", default: "`0`", schema: string_or_number() }
    /// Number of NVIDIA or AMD GPUs, or a fraction of one such as `0.25`. Memory use on a shared GPU is not limited.
    "resources.gpu" in [Job, Sweep, Sandbox, Workload, Agent] { type: "number", default: "`0`", schema: string_or_number() }
};

pub(super) const PROCESS_FIELDS: &[Field] = fields! {
    /// Maximum number of processes and threads, 1 to 100,000.
    "pids" in [BuiltInWorkload, AgentProcess] { type: "integer", default: "`4096`", schema: count(1, limits::PIDS_MAX) }
    /// Maximum number of processes and threads, 1 to 100,000.
    "pids" in [Job, Sweep, Sandbox] { type: "integer", default: "`256`", schema: count(1, limits::PIDS_MAX) }
    /// Relative CPU weight, 2 to 262,144, as in `docker run --cpu-shares`. Only for `kind: docker`.
    "cpu_shares" in [DockerWorkload] { type: "integer", default: "none", schema: count(2, 262_144) }
};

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
    table.check_fields("a table of cpu, memory, disk and gpu", nested("resources"))?;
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
