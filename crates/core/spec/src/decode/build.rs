//! Decodes `build`.

use prism_types::EgressRule;

use super::attachments::one_or_many;
use super::common;
use crate::cursor::Cursor;
use crate::error::SpecError;
use crate::fields::{Field, fields, nested};
use crate::{BuildSpec, ImageRef, limits};

pub(super) const FIELDS: &[Field] = fields! {
    /// Builds the image from this directory's Dockerfile. `image` then names the result, by default `NAME:KIND`. Spec files only.
    "build" in [Job, Sweep, Sandbox, BuiltInWorkload, AgentProcess] { type: "path or object", default: "none", schema: spec_files_only() }
    /// Directory to upload.
    "build.context" in [Job, Sweep, Sandbox, Workload, Agent] { type: "path", default: "`.`", schema: spec_files_only() }
    /// Relative to the context.
    "build.dockerfile" in [Job, Sweep, Sandbox, Workload, Agent] { type: "path", default: "`Dockerfile`", schema: spec_files_only() }
    /// Stage to build.
    "build.target" in [Job, Sweep, Sandbox, Workload, Agent] { type: "string", default: "the last stage", schema: spec_files_only() }
    /// Values of `ARG` instructions.
    "build.args" in [Job, Sweep, Sandbox, Workload, Agent] { type: "map of strings", default: "none", schema: spec_files_only() }
    /// Secrets for secret mounts, as `NAME` or `ID=NAME`.
    "build.secrets" in [Job, Sweep, Sandbox, Workload, Agent] { type: "list of strings", default: "none", schema: spec_files_only() }
    /// Like `network`, for `RUN` steps.
    "build.network" in [Job, Sweep, Sandbox, Workload, Agent] { type: "string or list of strings", default: "`internet`", schema: spec_files_only() }
};

const EXPECTED: &str = "a directory, or a table of build settings";

/// The image of a spec without `image`. The tag keeps a workload named `redis` from hiding its own base image.
pub(super) fn default_image(top: &Cursor<'_>) -> Result<ImageRef, SpecError> {
    if top.get("build").is_none() {
        return Ok(ImageRef::Host);
    }
    let nouns = ["job", "sweep", "sandbox", "workload", "agent"];
    let noun = nouns.into_iter().find(|noun| top.get(noun).is_some());
    let name = top
        .optional(noun.unwrap_or("name"), text)?
        .unwrap_or_default();
    let root = name.split('/').next().unwrap_or_default();
    Ok(ImageRef::Named(format!(
        "{root}:{}",
        noun.unwrap_or("build")
    )))
}

pub(super) fn build(top: &Cursor<'_>) -> Result<Option<Box<BuildSpec>>, SpecError> {
    let Some(field) = top.get("build") else {
        return Ok(None);
    };
    if top.request {
        return Err(field.error("the server cannot read directories on your machine: build through /builds and put the result in `image`"));
    }
    top.reject_fields(
        &["snapshot"],
        "a snapshot has its own image; remove `build`",
    )?;
    let mut build = match field.is_table() {
        true => settings(&field)?,
        false => BuildSpec {
            context: field.scalar(EXPECTED, limits::PATH_MAX)?.to_owned(),
            ..BuildSpec::default()
        },
    };
    build.image = match common::image(top)? {
        ImageRef::Named(name) if !name.contains('@') => name,
        _ => return Err(field.error(
            "with `build`, `image` names the result; choose the base with FROM in the Dockerfile",
        )),
    };
    build.must_be_latest = top.get("workload").is_some();
    Ok(Some(Box::new(build)))
}

fn settings(table: &Cursor<'_>) -> Result<BuildSpec, SpecError> {
    table.check_fields(EXPECTED, nested("build"))?;
    let mut build = BuildSpec {
        context: table
            .optional("context", text)?
            .unwrap_or_else(|| ".".to_owned()),
        dockerfile: table.optional("dockerfile", text)?,
        target: table.optional("target", text)?,
        secrets: one_or_many(table, "secrets", text)?,
        network: one_or_many(table, "network", network_rule)?,
        ..BuildSpec::default()
    };
    if build.network.is_empty() && table.get("network").is_some() {
        build.network.push("none".to_owned());
    }
    if let Some(args) = table.get("args") {
        for entry in args.entries("a table of build arguments")? {
            build
                .args
                .insert(entry.key.to_string(), text(&args.enter(entry))?);
        }
    }
    Ok(build)
}

fn text(c: &Cursor<'_>) -> Result<String, SpecError> {
    Ok(c.scalar("a string", limits::PATH_MAX)?.to_owned())
}

fn network_rule(c: &Cursor<'_>) -> Result<String, SpecError> {
    const EXPECTED: &str = "none, internet, or a list of host names and address ranges";
    if c.as_text() != Some("none") && c.parse::<EgressRule>(EXPECTED)?.has_request_pattern() {
        return Err(c.error(crate::BuildSpec::NO_REQUEST_RULES));
    }
    text(c)
}
