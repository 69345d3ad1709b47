//! Parses a YAML, JSON or TOML spec from bytes supplied by the caller.

use std::collections::BTreeMap;

use crate::cursor::Cursor;
use crate::decode::{self, DecodedSpec};
use crate::draft::{RequiredFile, Submission, UnresolvedJob};
use crate::error::{SpecError, TextPosition};
use crate::sandbox::SandboxSpec;
use crate::tree::{self, Language};
use crate::{limits, no_break_space};

/// What a file holds.
#[derive(Debug)]
pub enum Document {
    /// `job:`
    Job(UnresolvedJob),
    /// `sweep:`
    Sweep(UnresolvedJob),
    /// `sandbox:`
    Sandbox(SandboxSpec),
}

/// Reads a file. `name` is how the caller calls it: it leads every error, and its ending says the language (`.yaml`,
/// `.yml`, `.json`, `.toml`; otherwise the text is looked at).
///
/// # Errors
/// When it cannot be read as its language, is too large or too deep, or breaks the schema; with line, column and field.
pub fn parse_file(name: &str, bytes: &[u8]) -> Result<Document, SpecError> {
    Ok(match with_file(name, bytes, decode::document)? {
        DecodedSpec::Job(draft) => Document::Job(draft),
        DecodedSpec::Sweep(draft) => Document::Sweep(draft),
        DecodedSpec::Sandbox(spec) => Document::Sandbox(spec),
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
        let most = limits::DOCUMENT_MAX >> 20;
        let message = format!(
            "{} bytes; a spec file can be at most {most} MiB",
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
    let language = Language::of(name, text);
    let add_hint = |error| no_break_space::add_hint(error, text, language);
    let node = tree::read(name, text, language, limits::FILE_VALUES_MAX).map_err(add_hint)?;
    read(&Cursor::root(name, false, &node)).map_err(add_hint)
}

/// Finds a field such as `volumes[1].size` in a file, or else its closest parent. Returns line 0
/// if the file has neither.
pub fn locate_field(name: &str, bytes: &[u8], field: &str) -> TextPosition {
    let found = with_file(name, bytes, |top| Ok(locate(top, field)));
    found.ok().flatten().unwrap_or_default()
}

fn locate(parent: &Cursor<'_>, path: &str) -> Option<TextPosition> {
    // A key can contain dots.
    if let Some(child) = parent.get(path) {
        return Some(child.spot().place);
    }
    let (step, rest) = path.split_once(['.', '[']).unwrap_or((path, ""));
    let child = match step.strip_suffix(']') {
        Some(index) => {
            let mut items = parent.items("a list", usize::MAX).ok()?;
            items.nth(index.parse().ok()?)?
        }
        None => parent.get(step)?,
    };
    locate(&child, rest).or(Some(child.spot().place))
}

impl Document {
    /// The word at its top: `job`, `sweep` or `sandbox`.
    pub fn noun(&self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Sweep(_) => "sweep",
            Self::Sandbox(_) => "sandbox",
        }
    }

    /// The job or sweep, if it is one.
    pub fn draft(&self) -> Option<&UnresolvedJob> {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => Some(draft),
            Self::Sandbox(_) => None,
        }
    }

    /// The files that must be read before [`Document::resolve`], each once.
    pub fn wanted_files(&self) -> Vec<RequiredFile> {
        self.draft()
            .map(UnresolvedJob::wanted_files)
            .unwrap_or_default()
    }

    /// Puts the files of a folder in the place of it, wherever `files` names it.
    pub fn open_folder(&mut self, folder: &str, files: &[String]) {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => draft.open_folder(folder, files),
            Self::Sandbox(_) => {}
        }
    }

    /// Puts the contents in, by path: each wanted file's permission bits and bytes.
    ///
    /// # Errors
    /// As [`UnresolvedJob::resolve`], and when it is a sandbox, which has no files and is not submitted as work.
    pub fn resolve(
        self,
        contents: BTreeMap<String, (u32, Vec<u8>)>,
    ) -> Result<Submission, SpecError> {
        match self {
            Self::Job(draft) | Self::Sweep(draft) => draft.resolve(contents),
            Self::Sandbox(_) => Err(SpecError::new(
                "spec",
                TextPosition::default(),
                "sandbox".to_owned(),
                "expected a job or sweep; create a sandbox with `prismctl sandbox create`",
            )),
        }
    }
}
