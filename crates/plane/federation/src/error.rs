//! Failures of calls to another cluster.

use prism_api::ErrorBody;
use prism_types::{Reason, Rejection};

/// Longest message that is accepted from another cluster, in characters.
const MESSAGE_MAX: usize = 2_000;

/// Why a call to another cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// No connection could be made, so nothing was sent.
    #[error("{0}")]
    Connect(String),
    /// The answer is missing or unreadable. The request may have been applied.
    #[error("{0}")]
    NoAnswer(String),
    /// The cluster answered with an error and this HTTP status.
    #[error("{}", .0.message)]
    Refused(Box<ErrorBody>, u16),
    /// This cluster could not prepare the call or store its result.
    #[error("{0}")]
    Local(String),
}

impl LinkError {
    /// The reason that the other cluster gave.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::Refused(error, _) => Some(error.reason),
            _ => None,
        }
    }

    /// Whether other calls to the cluster would probably fail too.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Connect(_) | Self::NoAnswer(_))
            || matches!(
                self.reason(),
                Some(Reason::Unauthenticated | Reason::NotLeader)
            )
    }
}

impl From<Rejection> for LinkError {
    fn from(rejection: Rejection) -> Self {
        Self::Local(rejection.message)
    }
}

/// Treats the refusals in `harmless` as success.
pub(crate) fn ignoring<T>(
    result: Result<T, LinkError>,
    harmless: &[Reason],
) -> Result<(), LinkError> {
    match result {
        Err(error) if !error.reason().is_some_and(|it| harmless.contains(&it)) => Err(error),
        _ => Ok(()),
    }
}

/// Shortens another cluster's text, which ends up in records and events.
pub(crate) fn bounded(text: &str) -> String {
    text.chars().take(MESSAGE_MAX).collect()
}
