//! Decodes `project`, `python`, `environments`, `trees`, `outputs` and `repeat`.

use super::attachments::one_or_many;
use super::volumes::normalize_mount_path;
use crate::cursor::Cursor;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::{
    Attachments, LocalInputs, Outputs, Project, TASK_DIR, TreeSpec, is_digest, limits, paths,
};

pub(super) const TOOL_FIELDS: &[Field] = fields! {
    /// Python environment: a directory, a conda, pyenv or virtualenvwrapper name, or `none` for `/usr` only. By default, Prism uses the active
    /// environment if `project` is set or the command names one of its programs, then the project's `.venv` or `venv`, then the first on `PATH`. Spec
    /// files only.
    "python" in [Job, Sweep, BuiltInWorkload, AgentProcess] { type: "string", default: "detected", schema: spec_files_only() }
    /// Other tool directories, such as `~/R` or `~/.julia`, mounted read-only at the same paths. They are added to `PATH`, `NODE_PATH`, `R_LIBS` or
    /// `JULIA_DEPOT_PATH` according to their contents. Spec files only.
    "environments" in [Job, Sweep, BuiltInWorkload, AgentProcess] { type: "path or list of paths", default: "none", schema: spec_files_only() }
};

pub(super) const PROJECT_FIELDS: &[Field] = fields! {
    /// Directory to upload, up to 500,000 files. Each task gets a private copy in `/work`. The upload honours `.gitignore` and `.prismignore`. Spec
    /// files only.
    "project" in [Job, Sweep] { type: "path", default: "none", schema: spec_files_only() }
    /// Directory to upload. Each instance gets a private copy in `/work`. The upload honours `.gitignore` and `.prismignore`. Spec files only.
    "project" in [BuiltInWorkload, AgentProcess] { type: "path", default: "none", schema: spec_files_only() }
};

pub(super) const OUTPUT_FIELDS: &[Field] = fields! {
    /// Files to keep when a task completes, is stopped or times out. A path or list is short for `outputs.paths`. Download them with `prismctl job
    /// files`.
    "outputs" in [Job, Sweep] {
        type: "path, list of paths or object", default: "none",
        schema: json!({"type": ["string", "array", "object"], "items": text(), "required": [], "properties": {}}),
    }
    /// Up to 256 files, directories or glob patterns under `/work`, outside any volume. A placeholder such as `{lr}` matches like `*`.
    "outputs.paths" in [Job, Sweep] { type: "path or list of paths", default: "required", schema: list(text()) }
    /// Also keeps the outputs of failed tasks.
    "outputs.on_failure" in [Job, Sweep] { type: "boolean", default: "`false`", schema: boolean() }
};

pub(super) const TREE_FIELDS: &[Field] = fields! {
    /// Up to 32 directories whose manifests and files were uploaded to `POST /api/v1/contents`. `prismctl` sets this field when it uploads a project
    /// or an environment.
    "trees" in [Job, Sweep, BuiltInWorkload, AgentProcess] { type: "list of objects", default: "none", schema: list(object()) }
    /// SHA-256 of the manifest, in lower-case hex. The manifest is `{entries: [{path, sha256, size, executable}]}`, sorted by path.
    "trees.sha256" in [Job, Sweep, Workload, Agent] { type: "string", default: "required", schema: text() }
    /// Path at which the program sees the directory.
    "trees.at" in [Job, Sweep, Workload, Agent] { type: "path", default: "`/work`", schema: text() }
    /// SHA-256 that identifies the code version. Results from trees with the same version are comparable.
    "trees.version" in [Job, Sweep, Workload, Agent] { type: "string", default: "`sha256`", schema: text() }
    /// Like `version`, but excluding the sweep's aggregate script.
    "trees.beam_version" in [Job, Sweep, Workload, Agent] { type: "string", default: "none", schema: text() }
};

pub(super) fn project(top: &Cursor<'_>, attached: &Attachments) -> Result<Project, SpecError> {
    let output = |c: &Cursor<'_>| output(c, attached);
    let outputs = match top.get("outputs").filter(Cursor::is_table) {
        Some(c) => {
            c.check_fields(
                "a list of paths, or a table of paths and on_failure",
                nested("outputs"),
            )?;
            c.require("paths")?;
            Outputs {
                paths: one_or_many(&c, "paths", output)?,
                on_failure: c.get("on_failure").map_or(Ok(false), |c| c.boolean())?,
            }
        }
        None => Outputs {
            paths: one_or_many(top, "outputs", output)?,
            on_failure: false,
        },
    };
    let trees = one_or_many(top, "trees", tree)?;
    if trees.len() > limits::VOLUMES_MAX {
        return Err(top.require("trees")?.error(format!(
            "too many trees; the limit is {}",
            limits::VOLUMES_MAX
        )));
    }
    Ok(Project {
        trees,
        outputs,
        repeat: top
            .get("repeat")
            .map_or(Ok(0), |c| c.count(1, limits::REPEAT_MAX))?,
        ..Project::default()
    })
}

fn output(c: &Cursor<'_>, attached: &Attachments) -> Result<String, SpecError> {
    let path = match c.scalar("a path or pattern", limits::PATH_MAX)? {
        "." | "./" => "*".to_owned(),
        text => {
            paths::clean(text.strip_prefix("/work/").unwrap_or(text)).map_err(|why| c.error(why))?
        }
    };
    let path = with_wildcards(&path).map_err(|why| c.error(why))?;
    let absolute = format!("{TASK_DIR}/{path}/");
    let mut inputs = attached.job_inputs.iter();
    if let Some(input) = inputs.find(|input| paths::is_within(&absolute, &input.at)) {
        return Err(c.error(format!(
            "{} is in the read-only input at {}: write it elsewhere, or give the input a different `at`",
            quoted(&path),
            input.at
        )));
    }
    let mut scratch = attached
        .volumes
        .iter()
        .filter(|v| v.size.is_some() && !v.keep);
    if let Some(volume) = scratch.find(|v| v.at.starts_with(&absolute)) {
        return Err(c.error(format!(
            "files in the volume at {} would not be saved as outputs: mount the volume outside this path",
            volume.at
        )));
    }
    let mut mount_points = attached
        .paths
        .iter()
        .map(|v| &v.at)
        .chain(attached.volumes.iter().map(|v| &v.at));
    match mount_points.find(|at| absolute.starts_with(&format!("{at}/"))) {
        Some(at) => Err(c.error(format!("{} is in the shared volume at {at}, which already stores it: remove either the output or the volume", quoted(&path)))),
        None => Ok(path),
    }
}

/// Converts `model_{lr}.pt` to `model_*.pt`. This is safe because each task's directory contains only its own outputs.
fn with_wildcards(mut rest: &str) -> Result<String, &'static str> {
    let mut path = String::new();
    while let Some((before, (name, after))) = rest
        .split_once('{')
        .and_then(|(before, rest)| Some((before, rest.split_once('}')?)))
    {
        if name.contains(',') {
            return Err("patterns do not support {a,b}: list each path separately");
        }
        path += before;
        if !path.ends_with('*') {
            path.push('*');
        }
        rest = after.trim_start_matches('*');
    }
    Ok(path + rest)
}

fn tree(c: &Cursor<'_>) -> Result<TreeSpec, SpecError> {
    c.check_fields("a table of at, sha256 and version", nested("trees"))?;
    let digest = |c: Cursor<'_>| match c.text("a SHA-256", 64)? {
        text if is_digest(text) => Ok(text.to_owned()),
        _ => Err(c.error("expected a SHA-256: 64 hexadecimal digits in lower case")),
    };
    let sha256 = digest(c.require("sha256")?)?;
    let at = match c
        .get("at")
        .map(|at| at.text("a path", limits::PATH_MAX))
        .transpose()?
    {
        None | Some(TASK_DIR) => TASK_DIR.to_owned(),
        Some(at) => normalize_mount_path(at).map_err(|why| c.error(why))?,
    };
    Ok(TreeSpec {
        at,
        beam_version: c.get("beam_version").map(digest).transpose()?,
        version: c
            .get("version")
            .map_or_else(|| Ok(sha256.clone()), digest)?,
        sha256,
    })
}

pub(super) fn local(top: &Cursor<'_>) -> Result<LocalInputs, SpecError> {
    let dir = |c: &Cursor<'_>| {
        match c.request {
        true => Err(c.error("the server cannot read directories on your machine: upload their files to /contents and list them in `trees`")),
        false => Ok(c.scalar("a directory", limits::PATH_MAX)?.to_owned()),
    }
    };
    Ok(LocalInputs {
        build: super::build::build(top)?,
        project: top.get("project").map(|c| dir(&c)).transpose()?,
        python: top.get("python").map(|c| dir(&c)).transpose()?,
        environments: one_or_many(top, "environments", dir)?,
        ..LocalInputs::default()
    })
}
