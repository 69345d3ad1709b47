//! Decodes a pool file, except its provider's section.

use prism_types::{Millis, Resources};

use super::attachments::one_or_many;
use super::{common, files, provider};
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::{PoolSpec, PoolWorkerSpec, ProviderSpec, limits};

const FIELDS: &[&str] = &[
    "pool",
    "provider",
    "machine",
    "labels",
    "max",
    "idle_timeout",
    "max_lifetime",
    "join_timeout",
    "listing_delay",
    "namespaces",
    "secret_namespace",
    "worker",
    "slurm",
    "ec2",
    "command",
];
const WORKER_FIELDS: &[&str] = &[
    "program",
    "join",
    "args",
    "setup",
    "disconnect_timeout",
    "directory",
    "shutdown",
];

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
/// Also the longest life of a join token.
const DURATION_MAX: Millis = Millis(30 * 24 * HOUR);
/// EC2 limits user data, which includes these scripts, to 16 KiB.
const SCRIPT_MAX: usize = 8 << 10;

pub(crate) fn pool(top: &Cursor<'_>) -> Result<PoolSpec, SpecError> {
    top.check_fields("a table with a top-level pool: key", FIELDS)?;
    let name = top.require("pool")?.name()?;
    let provider = provider::provider(top)?;
    // A Slurm job can wait in the queue for hours, and is listed at once.
    let (join_timeout, listing_delay) = match provider {
        ProviderSpec::Slurm(_) => (12 * HOUR, 5 * SECOND),
        ProviderSpec::Ec2(_) => (10 * MINUTE, 5 * MINUTE),
        ProviderSpec::Command(_) => (10 * MINUTE, MINUTE),
    };
    Ok(PoolSpec {
        name,
        provider,
        machine: machine(&top.require("machine")?)?,
        labels: common::labels(top)?,
        max: top.require("max")?.count(0, PoolSpec::MACHINES_MAX)?,
        idle_timeout: duration(top, "idle_timeout", 5 * MINUTE)?,
        max_lifetime: duration(top, "max_lifetime", 12 * HOUR)?,
        join_timeout: duration(top, "join_timeout", join_timeout)?,
        listing_delay: duration(top, "listing_delay", listing_delay)?,
        namespaces: one_or_many(top, "namespaces", |c| c.name())?,
        secret_namespace: match top.get("secret_namespace") {
            Some(c) => c.name()?,
            None => "default".parse().expect("it is a valid name"),
        },
        worker: top
            .optional("worker", worker)?
            .unwrap_or_else(default_worker),
    })
}

fn machine(table: &Cursor<'_>) -> Result<Resources, SpecError> {
    table.check_fields("a table of cpu, memory and gpu", &["cpu", "memory", "gpu"])?;
    let machine = common::resource_table(table, Resources::default())?;
    table.require("cpu")?;
    table.require("memory")?;
    if !machine.gpu.0.is_multiple_of(prism_types::MilliGpu::ONE.0) {
        return Err(table.require("gpu")?.error("expected whole GPUs"));
    }
    Ok(machine)
}

fn duration(owner: &Cursor<'_>, field: &str, default: u64) -> Result<Millis, SpecError> {
    let Some(c) = owner.get(field) else {
        return Ok(Millis(default));
    };
    let value = c.duration()?;
    if !(Millis(SECOND)..=DURATION_MAX).contains(&value) {
        return Err(c.error(format!("expected 1s to 30d, found {value}")));
    }
    Ok(value)
}

fn default_worker() -> PoolWorkerSpec {
    PoolWorkerSpec {
        program: "prismd".to_owned(),
        join: Vec::new(),
        args: Vec::new(),
        setup: None,
        disconnect_timeout: Millis(10 * MINUTE),
        directory: None,
        shutdown: None,
    }
}

fn worker(table: &Cursor<'_>) -> Result<PoolWorkerSpec, SpecError> {
    table.check_fields("a table of worker settings", WORKER_FIELDS)?;
    let default = default_worker();
    let script = |c: &Cursor<'_>| Ok(c.scalar("shell commands", SCRIPT_MAX)?.to_owned());
    Ok(PoolWorkerSpec {
        program: table.optional("program", line)?.unwrap_or(default.program),
        join: one_or_many(table, "join", address)?,
        args: table
            .optional("args", files::arguments)?
            .unwrap_or_default(),
        setup: table.optional("setup", script)?,
        disconnect_timeout: duration(table, "disconnect_timeout", default.disconnect_timeout.0)?,
        directory: table.optional("directory", line)?,
        shutdown: table.optional("shutdown", script)?,
    })
}

fn address(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = line(c)?;
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty()
                && !host.contains(['/', ',', ' '])
                && port.parse::<u16>().is_ok() =>
        {
            Ok(text)
        }
        _ => Err(c.error("expected HOST:PORT, the --serf address of a server")),
    }
}

/// One line of text that is not empty.
pub(super) fn line(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = c.scalar("a string", limits::PATH_MAX)?;
    if text.trim().is_empty() || text.contains(char::is_control) {
        return Err(c.error("expected one line of text that is not empty"));
    }
    Ok(text.to_owned())
}
