//! The error returned when a file cannot extend a sweep.

use std::fmt;

/// The part of a spec that prevents an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecChange {
    /// A script or command.
    Command,
    /// The environment variables.
    Env,
    /// The project or its environment.
    Project,
    /// Anything else.
    Other,
}

/// Why a sweep cannot be extended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtendError {
    /// The first difference found.
    pub change: SpecChange,
    /// The explanation for users.
    pub message: String,
}

impl From<String> for ExtendError {
    fn from(message: String) -> Self {
        Self {
            change: SpecChange::Other,
            message,
        }
    }
}

impl From<&str> for ExtendError {
    fn from(message: &str) -> Self {
        Self::from(message.to_owned())
    }
}

impl fmt::Display for ExtendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ExtendError {}
