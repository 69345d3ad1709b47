//! Errors with the line that caused them.

use std::fmt;

pub(crate) type Result<T> = std::result::Result<T, DockerfileError>;

/// The reason that a Dockerfile or an ignore file is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerfileError {
    /// The line, counted from 1; 0 means the whole file.
    pub line: u32,
    /// The class of the problem.
    pub kind: ErrorKind,
    /// The problem, without its line.
    pub message: String,
}

/// The class of a [`DockerfileError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The input is wrong.
    Invalid,
    /// The input needs a missing feature or exceeds a limit. Docker may be able to build it.
    Unsupported,
}

impl DockerfileError {
    pub(crate) fn at(self, line: u32) -> Self {
        Self { line, ..self }
    }
}

impl fmt::Display for DockerfileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.message),
            line => write!(f, "line {line}: {}", self.message),
        }
    }
}

impl std::error::Error for DockerfileError {}

pub(crate) fn invalid(message: impl AsRef<str>) -> DockerfileError {
    DockerfileError {
        line: 0,
        kind: ErrorKind::Invalid,
        message: one_line(message.as_ref(), 500),
    }
}

pub(crate) fn unsupported(message: impl AsRef<str>) -> DockerfileError {
    DockerfileError {
        kind: ErrorKind::Unsupported,
        ..invalid(message)
    }
}

/// Shortens text to `limit` characters and removes control characters, for display.
pub(crate) fn one_line(text: &str, limit: usize) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).take(limit).collect();
    let line = words.join(" ");
    let cut = line.char_indices().nth(limit);
    match cut {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}
