//! Parses a YAML, JSON or TOML spec from bytes supplied by the caller.

use std::collections::BTreeMap;

use crate::cursor::Cursor;
use crate::decode::{self, DecodedSpec};
use crate::draft::{RequiredFile, Submission, UnresolvedJob};
use crate::error::{SpecError, TextPosition};
use crate::sandbox::SandboxSpec;
use crate::tree::{self, Language};
use crate::{limits, no_break_space};

/// The contents of a spec file.
#[derive(Debug)]
pub enum Document {
    /// `job:`
    Job(UnresolvedJob),
    /// `sweep:`
    Sweep(UnresolvedJob),
    /// `sandbox:`, with the build of its image
    Sandbox(SandboxSpec, Option<Box<crate::BuildSpec>>),
}

/// Parses a spec file. `name` prefixes every error, and its extension selects the format (`.yaml`,
/// `.yml`, `.json` or `.toml`). Otherwise the format is detected from the text.
///
/// # Errors
/// Fails on invalid syntax, excessive size or depth, or a schema violation, with the line, column and field.
pub fn parse_file(name: &str, bytes: &[u8]) -> Result<Document, SpecError> {
    Ok(match with_file(name, bytes, decode::document)? {
        DecodedSpec::Job(draft) => Document::Job(draft),
        DecodedSpec::Sweep(draft) => Document::Sweep(draft),
        DecodedSpec::Sandbox(spec, build) => Document::Sandbox(spec, build),
    })
}

/// Converts any YAML, JSON or TOML file to JSON text, within the limits of a spec file.
///
/// # Errors
/// Returns the position of the first problem.
pub fn file_to_json(name: &str, bytes: &[u8]) -> Result<String, SpecError> {
    let mut json = String::new();
    with_file(name, bytes, |root| root.write_json(&mut json))?;
    Ok(json)
}

/// Parses a file into a document tree and decodes the tree with `read`.
pub(crate) fn with_file<T>(
    name: &str,
    bytes: &[u8],
    read: impl FnOnce(&Cursor<'_>) -> Result<T, SpecError>,
) -> Result<T, SpecError> {
    if bytes.len() > limits::DOCUMENT_MAX {
        let max_mib = limits::DOCUMENT_MAX >> 20;
        let message = format!(
            "{} bytes; a spec file can be at most {max_mib} MiB",
            bytes.len()
        );
        return Err(SpecError::new(
            name,
            TextPosition::default(),
            String::new(),
            message,
        ));
    }
    let text = tree::text_of(name, bytes)?;
    let language = Language::detect(name, text);
    let add_hint = |error| no_break_space::add_hint(error, text, language);
    let node = tree::read(name, text, language, limits::FILE_VALUES_MAX).map_err(add_hint)?;
    read(&Cursor::root(name, false, &node)).map_err(add_hint)
}

/// Finds a field such as `volumes[1].size` in a file, or else its closest parent. Returns line 0
/// if the file has neither.
pub fn locate_field(name: &str, bytes: &[u8], field: &str) -> TextPosition {
    let found = with_file(name, bytes, |top| {
        Ok(match crate::workload::view::is_view(top) {
            true => locate(top, &format!("spec.{field}")),
            false => locate(top, field),
        })
    });
    found.ok().flatten().unwrap_or_default()
}

fn locate(parent: &Cursor<'_>, path: &str) -> Option<TextPosition> {
    // A key can contain dots.
    if let Some(child) = parent.get(path) {
        return Some(child.location().position);
    }
    let (step, rest) = path.split_once(['.', '[']).unwrap_or((path, ""));
    let child = match step.strip_suffix(']') {
        Some(index) => {
            let mut items = parent.items("a list", usize::MAX).ok()?;
            items.nth(index.parse().ok()?)?
        }
        None => parent.get(step)?,
    };
    locate(&child, rest).or(Some(child.location().position))
}

impl Document {
    /// The top-level key: `job`, `sweep` or `sandbox`.
    pub fn noun(&self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Sweep(_) => "sweep",
            Self::Sandbox(..) => "sandbox",
        }
    }

    /// Returns the job or sweep, or `None` for a sandbox.
    pub fn draft(&self) -> Option<&UnresolvedJob> {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => Some(draft),
            Self::Sandbox(..) => None,
        }
    }

    /// The distinct files that the caller must read before [`Document::resolve`].
    pub fn required_files(&self) -> Vec<RequiredFile> {
        self.draft()
            .map(UnresolvedJob::required_files)
            .unwrap_or_default()
    }

    /// Replaces each `files` entry for a directory with the files in that directory.
    pub fn expand_dir(&mut self, dir: &str, files: &[String]) {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => draft.expand_dir(dir, files),
            Self::Sandbox(..) => {}
        }
    }

    /// Builds the submission from the permission bits and contents of each required file, keyed by path.
    ///
    /// # Errors
    /// See [`UnresolvedJob::resolve`]. Also fails for a sandbox, which has no files and is not submitted as a job.
    pub fn resolve(
        self,
        contents: BTreeMap<String, (u32, Vec<u8>)>,
    ) -> Result<Submission, SpecError> {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => draft.resolve(contents),
            Self::Sandbox(..) => Err(SpecError::new(
                "spec",
                TextPosition::default(),
                "sandbox".to_owned(),
                "expected a job or sweep; create a sandbox with `prismctl sandbox create`",
            )),
        }
    }
}
