//! Pipelines: several jobs and sweeps in one document. Each stage is decoded as an ordinary job or
//! sweep, and the references between the stages form a graph without cycles.

mod defaults;
mod graph;
mod needs;
mod references;
mod request;

use prism_types::Name;

use crate::cursor::Cursor;
use crate::document::{Document, with_file};
use crate::draft::UnresolvedJob;
use crate::error::SpecError;
use crate::{decode, limits};
use references::StageOutline;

pub use needs::StageNeed;
pub use request::{GitState, PipelineSubmission, StageSubmission, parse_pipeline_wire};

/// The label that gives a stage's job the name of its pipeline.
pub const PIPELINE_LABEL: &str = "prism.pipeline";

/// The contents of a pipeline file.
#[derive(Debug)]
pub struct PipelineDocument {
    /// The pipeline's name.
    pub name: Name,
    /// The stages in the order of the file, except that each follows the stages that it needs.
    pub stages: Vec<StageDocument>,
}

/// One stage of a pipeline file.
#[derive(Debug)]
pub struct StageDocument {
    /// The name of the stage and of its job.
    pub name: Name,
    /// The stage's `cache` field.
    pub cache: Option<bool>,
    /// The job or sweep, with the pipeline's defaults.
    pub document: Document,
}

/// Whether a spec file has a top-level `pipeline` key.
pub fn is_pipeline_file(name: &str, bytes: &[u8]) -> bool {
    // Most files can be ruled out without parsing them.
    bytes.windows(8).any(|word| word == b"pipeline")
        && with_file(name, bytes, |top| Ok(top.get_or_null("pipeline").is_some())) == Ok(true)
}

/// Parses a pipeline file. `name` is used as in [`crate::parse_file`].
///
/// # Errors
/// Fails with the line of an invalid field, a repeated or unknown stage, a cycle, or an input that
/// its stage cannot provide.
pub fn parse_pipeline_file(name: &str, bytes: &[u8]) -> Result<PipelineDocument, SpecError> {
    with_file(name, bytes, document)
}

fn document(top: &Cursor<'_>) -> Result<PipelineDocument, SpecError> {
    defaults::check_fields(top)?;
    let name = top.require("pipeline")?.name()?;
    let (mut stages, mut outlines) = (Vec::new(), Vec::new());
    top.require("stages")?.for_each_item(
        "a list of jobs and sweeps",
        "the pipeline has no stages",
        limits::STAGES_MAX,
        |written| {
            let (stage, outline) = stage(top, written)?;
            stages.push(Some(stage));
            outlines.push(outline);
            Ok(())
        },
    )?;
    let order = graph::dependency_order(&outlines)?;
    let stages = order.into_iter().filter_map(|index| stages[index].take());
    Ok(PipelineDocument {
        name,
        stages: stages.collect(),
    })
}

fn stage(
    top: &Cursor<'_>,
    written: &Cursor<'_>,
) -> Result<(StageDocument, StageOutline), SpecError> {
    written.entries("a job or sweep")?;
    let noun = match (written.get("job"), written.get("sweep")) {
        (Some(_), None) => "job",
        (None, Some(_)) => "sweep",
        _ => return Err(written.error("expected either job: NAME or sweep: NAME")),
    };
    written.reject_fields(&["schedule"], "a stage cannot have a schedule")?;
    let cache = match written.optional("cache", |c| c.boolean())? {
        None => top.optional("cache", |c| c.boolean())?,
        own => own,
    };
    let (merged, file) = (defaults::merge(top, written, noun)?, top.location().file);
    let root = Cursor::root(&file, top.request, &merged);
    let (draft, outline) = decode_merged(&root, noun).map_err(|mut error| {
        // A request often has a single line, so its errors name the stage.
        if top.request {
            let field = format!("{written}.{}", error.field);
            field.trim_end_matches('.').clone_into(&mut error.field);
        }
        error
    })?;
    let stage = StageDocument {
        name: draft.spec.name.clone(),
        cache,
        document: match noun {
            "sweep" => Document::Sweep(draft),
            _ => Document::Job(draft),
        },
    };
    Ok((stage, outline))
}

fn decode_merged(
    root: &Cursor<'_>,
    noun: &str,
) -> Result<(UnresolvedJob, StageOutline), SpecError> {
    let draft = match noun {
        "sweep" => decode::sweep(root)?,
        _ => decode::job(root)?,
    };
    let outline = StageOutline::new(root, noun, &draft)?;
    Ok((draft, outline))
}
