//! The body of `POST /pipelines`: the schema of a pipeline file as JSON, with the Git commit.

use std::collections::BTreeMap;

use prism_types::Name;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cursor::Cursor;
use crate::draft::Submission;
use crate::error::SpecError;
use crate::wire::with_body;

/// A validated pipeline with the file contents of its stages.
#[derive(Clone, Debug, PartialEq)]
pub struct PipelineSubmission {
    /// The pipeline's name.
    pub name: Name,
    /// The repository that the stages were read from.
    pub git: Option<GitState>,
    /// The stages, all in one namespace. Parsing puts each after the stages that it needs.
    pub stages: Vec<StageSubmission>,
}

/// One stage of a [`PipelineSubmission`].
#[derive(Clone, Debug, PartialEq)]
pub struct StageSubmission {
    /// The stage's `cache` field.
    pub cache: Option<bool>,
    /// The job or sweep. It refers to other stages by name.
    pub submission: Submission,
}

/// The state of a Git work tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitState {
    /// The commit that is checked out, as 40 or 64 hexadecimal digits.
    pub commit: String,
    /// Whether the work tree differs from that commit.
    pub dirty: bool,
}

/// Parses the body of `POST /pipelines`.
///
/// # Errors
/// As [`crate::parse_pipeline_file`] and [`crate::parse_wire`].
pub fn parse_pipeline_wire(body: &[u8]) -> Result<PipelineSubmission, SpecError> {
    let read = |top: &Cursor<'_>| Ok((super::document(top)?, top.optional("git", git)?));
    let (document, git) = with_body(body, read)?;
    let stages = document.stages.into_iter().map(|stage| {
        Ok(StageSubmission {
            cache: stage.cache,
            submission: stage.document.resolve(BTreeMap::new())?,
        })
    });
    Ok(PipelineSubmission {
        name: document.name,
        git,
        stages: stages.collect::<Result<_, SpecError>>()?,
    })
}

fn git(table: &Cursor<'_>) -> Result<GitState, SpecError> {
    table.check_fields("a table of commit and dirty", &["commit", "dirty"])?;
    let field = table.require("commit")?;
    let commit = field.text("a commit hash", 64)?;
    if ![40, 64].contains(&commit.len()) || !commit.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(field.error("expected a commit hash of 40 or 64 hexadecimal digits"));
    }
    Ok(GitState {
        commit: commit.to_ascii_lowercase(),
        dirty: table.optional("dirty", |c| c.boolean())?.unwrap_or(false),
    })
}

impl PipelineSubmission {
    /// Builds the request body. It round-trips through [`parse_pipeline_wire`].
    pub fn to_wire(&self) -> Value {
        let stages = self.stages.iter().map(|stage| {
            let mut body = stage.submission.to_wire();
            if let Some(cache) = stage.cache {
                body["cache"] = cache.into();
            }
            body
        });
        json!({
            "pipeline": self.name,
            "namespace": self.stages.first().map(|it| &it.submission.spec.namespace),
            "git": self.git,
            "stages": Value::from_iter(stages),
        })
    }

    /// A digest of the stages, which is equal for submissions that request the same work.
    pub fn digest(&self) -> String {
        crate::contents::digest(self.to_wire()["stages"].to_string().as_bytes())
    }
}
