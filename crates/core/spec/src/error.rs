//! The crate's error type: source position, field and expected value.

use std::fmt;
use std::sync::Arc;

/// A 1-based line and column. Line 0 refers to the whole text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TextPosition {
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

impl TextPosition {
    pub(crate) fn new(line: usize, column: usize) -> Self {
        Self {
            line: u32::try_from(line).unwrap_or(u32::MAX),
            column: u32::try_from(column).unwrap_or(u32::MAX),
        }
    }

    /// Converts a byte offset to a position. Scans from the start of the text, so use it only for errors.
    pub(crate) fn at_offset(text: &str, byte: usize) -> Self {
        let mut byte = byte.min(text.len());
        while !text.is_char_boundary(byte) {
            byte -= 1;
        }
        let before = &text[..byte];
        let line = before.bytes().filter(|b| *b == b'\n').count() + 1;
        let start = before.rfind('\n').map_or(0, |at| at + 1);
        Self::new(line, before[start..].chars().count() + 1)
    }
}

/// Causes of a [`SpecError`] that callers handle specially.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecCause {
    /// The list to map over has no lines.
    EmptyList,
    /// `/dev/stdin` was given where a file is required.
    StdinPath,
}

/// Why a spec file or request was refused. Prints as `sweep.yaml:7:3: field: message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpecError {
    /// The file as the caller named it, or `request` for a request body.
    pub file: String,
    /// Position in the file.
    pub position: TextPosition,
    /// Path of the field, such as `tasks[3].env`; empty for the whole document.
    pub field: String,
    /// What is wrong, and what was expected.
    pub message: String,
    /// The specific cause, if there is one.
    pub cause: Option<SpecCause>,
}

impl SpecError {
    pub(crate) fn new(
        file: &str,
        position: TextPosition,
        field: String,
        message: impl Into<String>,
    ) -> Self {
        Self {
            file: file.to_owned(),
            position,
            field,
            message: message.into(),
            cause: None,
        }
    }

    pub(crate) fn with_cause(mut self, cause: Option<SpecCause>) -> Self {
        self.cause = cause;
        self
    }
}

/// A value's location, for errors detected after the document has been dropped.
#[derive(Clone, Debug)]
pub(crate) struct FieldLocation {
    pub(crate) file: Arc<str>,
    pub(crate) position: TextPosition,
    pub(crate) field: String,
}

impl FieldLocation {
    pub(crate) fn error(&self, message: impl Into<String>) -> SpecError {
        SpecError::new(&self.file, self.position, self.field.clone(), message)
    }
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if self.position.line > 0 {
            write!(f, ":{}:{}", self.position.line, self.position.column)?;
        }
        if !self.field.is_empty() {
            write!(f, ": {}", self.field)?;
        }
        write!(f, ": {}", self.message)
    }
}

impl std::error::Error for SpecError {}

/// Quotes and escapes untrusted text for a message, truncated to 60 characters.
pub(crate) fn quoted(text: &str) -> String {
    let mut short: String = text.chars().take(60).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    format!("{short:?}")
}
