//! Errors and warnings, each with its file and line.

use std::fmt;
use std::sync::Arc;

pub(crate) type Result<T> = std::result::Result<T, ComposeError>;

/// The position of a key or value.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    /// The path that was passed to `ProjectFiles::read`; empty if no file is involved.
    pub file: Arc<str>,
    /// The line, counted from 1; 0 means the whole file.
    pub line: u32,
}

impl SourceLocation {
    pub(crate) fn whole_file(file: &str) -> Self {
        Self {
            file: file.into(),
            line: 0,
        }
    }

    pub(crate) fn with_line(&self, line: usize) -> Self {
        Self {
            file: self.file.clone(),
            line: u32::try_from(line).unwrap_or(u32::MAX),
        }
    }

    pub(crate) fn error(&self, kind: ErrorKind, message: impl Into<String>) -> ComposeError {
        ComposeError {
            kind,
            location: self.clone(),
            message: message.into(),
        }
    }

    pub(crate) fn invalid(&self, message: impl Into<String>) -> ComposeError {
        self.error(ErrorKind::InvalidValue, message)
    }

    fn prefix(&self) -> String {
        if self.file.is_empty() {
            String::new()
        } else {
            format!("{self}: ")
        }
    }
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}", self.file),
            line => write!(f, "{}:{line}", self.file),
        }
    }
}

/// The reason that a project cannot be loaded. Displays as `FILE:LINE: MESSAGE`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{message}", location.prefix())]
pub struct ComposeError {
    /// The class of the problem.
    pub kind: ErrorKind,
    /// The position of the problem.
    pub location: SourceLocation,
    /// The problem, without its position.
    pub message: String,
}

impl ComposeError {
    /// Names the key, such as `services.web.ports`, whose value caused the error.
    pub(crate) fn in_key(mut self, path: &str) -> Self {
        self.message = format!("{path}: {}", self.message);
        self
    }
}

/// The class of a [`ComposeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// No file was named and none of the default files exists.
    NoComposeFile,
    /// A required file does not exist.
    MissingFile,
    /// `ProjectFiles::read` failed.
    Unreadable,
    /// A file is neither UTF-8 nor UTF-16.
    Encoding,
    /// YAML, an env file or a `${...}` expression is malformed.
    Syntax,
    /// A variable written as `${NAME:?}` has no value.
    MissingVariable,
    /// A key is not part of the Compose specification.
    UnknownKey,
    /// A value has the wrong type or form, or contradicts another.
    InvalidValue,
    /// A service, network, volume, secret, config or model is not defined.
    UndefinedReference,
    /// Aliases, `extends`, `include` or `depends_on` form a cycle.
    Cycle,
    /// The input exceeds a size or depth limit.
    Limit,
}

/// Valid input that probably does not mean what its author intended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ComposeWarning {
    /// The position of the input.
    pub location: SourceLocation,
    /// The class of the warning.
    pub kind: WarningKind,
    /// The warning, without its position.
    pub message: String,
}

impl fmt::Display for ComposeWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.location.prefix(), self.message)
    }
}

/// The class of a [`ComposeWarning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningKind {
    /// A variable without a value or default became an empty string.
    UnsetVariable,
    /// An interpolated variable is set only in a service's `env_file`.
    EnvFileVariable,
    /// `$name` was expanded in an env file.
    DollarExpanded,
    /// An unquoted number changed its spelling, such as `010` to `8`.
    NumberChanged,
    /// A string command ends at a shell operator.
    CommandTruncated,
    /// Merging added ports instead of replacing them.
    PortsAppended,
    /// A mount replaced another with the same target.
    MountReplaced,
    /// A key, option or file has no effect.
    Ignored,
}
