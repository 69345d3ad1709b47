//! The failures of an order, classified for the retry schedule.

use instant_acme::Error;
use prism_types::Rejection;

use crate::schedule::FailureKind;

#[derive(Debug, thiserror::Error)]
pub(crate) enum OrderError {
    #[error("{}", describe(.0))]
    Acme(#[from] Error),
    #[error("cannot read or store the ACME account: {0}")]
    Account(String),
    #[error("cannot store the certificate: {0}")]
    Store(Rejection),
    #[error("cannot create a certificate request: {0}")]
    Request(#[from] rcgen::Error),
    #[error("the certificate authority offers no HTTP-01 challenge")]
    NoChallenge,
    #[error("validation failed: {0}; the host name must lead to port 80 of a node")]
    Validation(String),
    #[error("the certificate authority did not complete the order in time")]
    TimedOut,
}

impl OrderError {
    /// The error type of RFC 8555, section 6.7.
    pub(crate) fn problem_type(&self) -> Option<&str> {
        let Self::Acme(Error::Api(problem)) = self else {
            return None;
        };
        problem
            .r#type
            .as_deref()?
            .strip_prefix("urn:ietf:params:acme:error:")
    }

    pub(crate) fn kind(&self) -> FailureKind {
        match (self, self.problem_type()) {
            (_, Some("rateLimited")) => FailureKind::RateLimited,
            (_, Some("badNonce" | "serverInternal"))
            | (Self::Account(_) | Self::Acme(Error::Other(_)), _) => FailureKind::Transient,
            _ => FailureKind::Refused,
        }
    }
}

/// Server text is shortened, and cannot contain terminal escapes.
pub(crate) fn describe(error: &Error) -> String {
    let text = match error {
        Error::Api(problem) => problem
            .detail
            .clone()
            .unwrap_or_else(|| problem.to_string()),
        other => other.to_string(),
    };
    text.chars().filter(|c| !c.is_control()).take(500).collect()
}
