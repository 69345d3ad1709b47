//! Decodes `inputs`.

use super::attachments::one_or_many;
use super::volumes::normalize_mount_path;
use crate::cursor::Cursor;
use crate::draft::UnresolvedJob;
use crate::error::{SpecError, quoted};
use crate::fields::{Field, fields, nested};
use crate::paths::{basename, is_within};
use crate::{
    Attachments, BucketInput, InputPart, IsolationSpec, JobInput, TASK_DIR, is_object_key, limits,
};

pub(super) const FIELDS: &[Field] = fields! {
    /// Files to mount read-only: the outputs of another job or sweep, or objects from the cluster's bucket. Each entry has one of `job`, `sweep` and `key`.
    /// A string is short for `inputs.key`.
    "inputs" in [Job, Sweep] {
        type: "list of keys or objects", default: "none", schema: json!({"type": ["string", "array"], "items": or_object(text())}),
    }
    /// Name or ID of a job in the same namespace. This job waits for it to complete, and reads its `outputs`. Those of several tasks are in one
    /// directory per task index.
    "inputs.job" in [Job, Sweep] { type: "string", default: "none", schema: text() }
    /// Like `inputs.job`, for a sweep.
    "inputs.sweep" in [Job, Sweep] { type: "string", default: "none", schema: text() }
    /// With `sweep`, reads only the outputs of the best beam. The sweep needs an `objective`.
    "inputs.best" in [Job, Sweep] { type: "boolean", default: "`false`", schema: boolean() }
    /// Key relative to `inputs/NAMESPACE/` under the bucket's prefix. A key that ends in `/` selects every object with that prefix. Needs `prismd --bucket`.
    "inputs.key" in [Job, Sweep] { type: "string", default: "none", schema: text() }
    /// Mount path, absolute or relative to `/work`.
    "inputs.at" in [Job, Sweep] { type: "path", default: "the job's or sweep's name, or the last part of the key", schema: text() }
};

const EXPECTED: &str = "a key, or a table with job, sweep or key";

enum InputEntry {
    Bucket(BucketInput),
    Job(JobInput),
}

/// Adds the inputs to `attached`, whose volumes are already decoded.
pub(super) fn add_inputs(
    top: &Cursor<'_>,
    isolation: IsolationSpec,
    attached: &mut Attachments,
) -> Result<(), SpecError> {
    let paths = attached.paths.iter().map(|volume| &volume.at);
    let volumes = attached.volumes.iter().map(|volume| &volume.at);
    let mut mounts: Vec<String> = paths.chain(volumes).cloned().collect();
    for entry in one_or_many(top, "inputs", |c| entry(c, isolation))? {
        let (InputEntry::Bucket(BucketInput { at, .. }) | InputEntry::Job(JobInput { at, .. })) =
            &entry;
        if let Some(other) = mounts
            .iter()
            .find(|other| is_within(at, other) || is_within(other, at))
        {
            let message = format!("the mount paths {at} and {other} overlap: set a different `at`");
            return Err(top.require("inputs")?.error(message));
        }
        if mounts.len() >= limits::VOLUMES_MAX {
            return Err(top.require("inputs")?.error(format!(
                "more than {} inputs and volumes: select several objects with a key that ends in /",
                limits::VOLUMES_MAX
            )));
        }
        mounts.push(at.clone());
        match entry {
            InputEntry::Bucket(input) => attached.inputs.push(input),
            InputEntry::Job(input) => attached.job_inputs.push(input),
        }
    }
    Ok(())
}

/// Refuses a listed file that the outputs of another job would hide.
pub(super) fn check_uploads(job: &UnresolvedJob) -> Result<(), SpecError> {
    for input in &job.spec.attached.job_inputs {
        let mut files = job.files.iter().chain(&job.program.script);
        if let Some(file) = files.find(|file| input.hides(&file.path)) {
            return Err(file.at.error(format!(
                "the outputs of {} are mounted at {}, which would hide {}: give that input a different `at`",
                input.source,
                input.at,
                quoted(&file.path)
            )));
        }
    }
    Ok(())
}

fn entry(c: &Cursor<'_>, isolation: IsolationSpec) -> Result<InputEntry, SpecError> {
    if !c.is_table() {
        return bucket_input(c, c.scalar(EXPECTED, limits::PATH_MAX)?);
    }
    c.check_fields(EXPECTED, nested("inputs"))?;
    let is_best = c.optional("best", |best| best.boolean())? == Some(true);
    if is_best && c.get("sweep").is_none() {
        return Err(c.error("`best` selects a beam of a sweep: write {sweep: NAME, best: true}"));
    }
    let (source, part) = match (c.get("key"), c.get("job"), c.get("sweep")) {
        (Some(key), None, None) => return bucket_input(c, key.scalar("a key", limits::PATH_MAX)?),
        (None, Some(job), None) => (job.name()?, InputPart::Job),
        (None, None, Some(sweep)) if is_best => (sweep.name()?, InputPart::Best),
        (None, None, Some(sweep)) => (sweep.name()?, InputPart::Sweep),
        _ => return Err(c.error("expected exactly one of job, sweep and key")),
    };
    let at = mount_path(c, source.as_str())?;
    if !isolation.is_isolated() && !is_within(&at, TASK_DIR) {
        return Err(c.error(format!(
            "cannot mount an input at {at} for an unsandboxed process: use a relative path"
        )));
    }
    let source = source.to_string();
    Ok(InputEntry::Job(JobInput { source, part, at }))
}

fn bucket_input(c: &Cursor<'_>, key: &str) -> Result<InputEntry, SpecError> {
    let name = key.strip_suffix('/').unwrap_or(key);
    if !is_object_key(name) {
        return Err(c.error(format!(
            "{} is not a valid key: expected a path relative to inputs/NAMESPACE/ in the bucket, such as data/train.csv",
            quoted(key)
        )));
    }
    Ok(InputEntry::Bucket(BucketInput {
        key: key.to_owned(),
        at: mount_path(c, basename(name))?,
    }))
}

fn mount_path(c: &Cursor<'_>, default: &str) -> Result<String, SpecError> {
    let at = c
        .get("at")
        .map(|at| at.text("a path", limits::PATH_MAX))
        .transpose()?;
    normalize_mount_path(at.unwrap_or(default)).map_err(|why| c.error(why))
}
