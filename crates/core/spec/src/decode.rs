//! Decodes a document tree into a draft spec, validating fields and applying defaults. Does no I/O.

mod agent;
mod agent_type;
mod attachments;
mod build;
mod common;
mod exposure;
mod files;
mod health;
mod inputs;
mod job;
mod kind;
mod models;
mod offload;
mod options;
mod placement;
mod policy;
mod pool;
mod program;
mod project;
mod provider;
mod resources;
mod retries;
mod sandbox;
mod schedule;
mod search;
pub(crate) mod sections;
mod service;
mod space;
mod spaced;
mod sweep;
mod vm;
pub(crate) mod volumes;
mod workload;

use prism_types::nearest;

use crate::cursor::Cursor;
use crate::draft::UnresolvedJob;
use crate::error::{SpecError, quoted};
use crate::sandbox::SandboxSpec;

pub(crate) use agent::agent;
pub(crate) use pool::pool;
pub(crate) use service::host_name;
pub(crate) use volumes::container_path;
pub(crate) use workload::workload;

/// A decoded document of any supported kind.
pub(crate) enum DecodedSpec {
    Job(UnresolvedJob),
    Sweep(UnresolvedJob),
    Sandbox(SandboxSpec, Option<Box<crate::BuildSpec>>),
}

const SPEC_KINDS: [&str; 3] = ["job", "sweep", "sandbox"];

/// Decodes a document. Its top-level key determines the kind.
pub(crate) fn document(root: &Cursor<'_>) -> Result<DecodedSpec, SpecError> {
    let entries = root.entries("a table with a top-level job:, sweep: or sandbox: key")?;
    let has = |key: &str| entries.iter().any(|e| e.key == key);
    if has("workload") {
        return Err(root.error("this is a workload file; apply it with `prismctl workload apply`"));
    }
    if has("pipeline") {
        return Err(root.error(
            "this is a pipeline file; start it with `prismctl run` or `prismctl pipeline submit`",
        ));
    }
    if has("agent") {
        return Err(root.error("this is an agent file; start it with `prismctl agent run`"));
    }
    if has("pool") && !SPEC_KINDS.into_iter().any(has) {
        return Err(root.error("this is a pool file; apply it with `prismctl pool apply`"));
    }
    match SPEC_KINDS.map(has) {
        [true, false, false] => job::job(root).map(DecodedSpec::Job),
        [false, true, false] => sweep::sweep(root).map(DecodedSpec::Sweep),
        [false, false, true] => Ok(DecodedSpec::Sandbox(
            sandbox::sandbox(root, None)?,
            build::build(root)?,
        )),
        [false, false, false] => {
            let suggestion = entries
                .iter()
                .find_map(|e| nearest(&e.key, SPEC_KINDS).map(|suggestion| (&e.key, suggestion)));
            let hint = match suggestion {
                Some((key, suggestion)) => format!("; should {} be {suggestion:?}?", quoted(key)),
                None => String::new(),
            };
            Err(root.error(format!(
                "expected job:, sweep: or sandbox: at the top level, followed by a name{hint}"
            )))
        }
        _ => Err(root.error("expected only one of job:, sweep: and sandbox: at the top level")),
    }
}

/// Decodes a job from an API request.
pub(crate) fn job(root: &Cursor<'_>) -> Result<UnresolvedJob, SpecError> {
    job::job(root)
}

/// Decodes a sweep from an API request.
pub(crate) fn sweep(root: &Cursor<'_>) -> Result<UnresolvedJob, SpecError> {
    sweep::sweep(root)
}

/// Decodes a sandbox from an API request.
pub(crate) fn sandbox(root: &Cursor<'_>) -> Result<SandboxSpec, SpecError> {
    // Refuses `build`, which only files can have.
    build::build(root)?;
    sandbox::sandbox(root, sandbox::DEFAULT_API_LIFETIME)
}
