//! Client errors and their suggested fixes.

use prism_api::ErrorBody;
use prism_types::{FailureCause, Outcome, Reason};

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The server said no.
    #[error("{}", .body.message)]
    Api {
        /// HTTP status.
        status: u16,
        /// What it said.
        body: Box<ErrorBody>,
    },
    /// No connection could be made; nothing was sent.
    #[error("cannot reach {address}: {why}; nothing was sent. Is prismd running there?")]
    Unreachable {
        /// Where.
        address: String,
        /// What the system said.
        why: String,
    },
    /// The connection broke, or time ran out, after the request was sent.
    #[error(
        "the connection to {address} was lost before the response arrived ({why}); the request may have been applied. Retrying with the same idempotency key is safe{}",
        .key.as_ref().map(|k| format!(": {k}")).unwrap_or_default()
    )]
    Lost {
        /// Where.
        address: String,
        /// What happened.
        why: String,
        /// The key it was sent with.
        key: Option<String>,
    },
    /// Whoever answers there is not the server that is meant.
    #[error(
        "cannot verify the identity of the server at {address}: {why}; nothing was sent to it. Either its root certificate changed or the connection is being intercepted: ask an administrator for the pin shown by prismctl ca status"
    )]
    NotTheServer {
        /// Where.
        address: String,
        /// What was found.
        why: String,
    },
    /// The server does not take the certificate that was shown.
    #[error(
        "the server at {address} rejected the client certificate ({why}); nothing was changed. Get a new one with prismctl ca issue"
    )]
    NotTheClient {
        /// Where.
        address: String,
        /// What it said.
        why: String,
    },
    /// The address is not one this client can use.
    #[error(
        "{address:?} is not a valid API address: expected http://host:port or https://host:port ({why})"
    )]
    Address {
        /// As given.
        address: String,
        /// Why not.
        why: String,
    },
    /// The server speaks TLS, and the client lacks what that needs.
    #[error("the server at {address} requires TLS: {why}")]
    Tls {
        /// As given.
        address: String,
        /// What is missing.
        why: String,
    },
    /// The answer is not what the API promises.
    #[error(
        "the response from {address} is not from the prism API ({why}); check the address in your context"
    )]
    Protocol {
        /// Where.
        address: String,
        /// What was wrong.
        why: String,
    },
}

impl ClientError {
    /// The server's reason, if the server answered.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::Api { body, .. } => Some(body.reason),
            Self::Unreachable { .. }
            | Self::Lost { .. }
            | Self::NotTheServer { .. }
            | Self::NotTheClient { .. }
            | Self::Address { .. }
            | Self::Tls { .. }
            | Self::Protocol { .. } => None,
        }
    }

    /// Whether a node is still pulling the workload's image. A pull can outlast any request timeout,
    /// so the caller decides how long to repeat the request.
    pub fn is_image_pulling(&self) -> bool {
        matches!(self, Self::Api { body, .. } if body.cause == Some(FailureCause::ImagePulling))
    }

    /// Whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Api { body, .. } => body.retryable,
            Self::Unreachable { .. } | Self::Lost { .. } => true,
            Self::NotTheServer { .. }
            | Self::NotTheClient { .. }
            | Self::Address { .. }
            | Self::Tls { .. }
            | Self::Protocol { .. } => false,
        }
    }

    /// Whether the call was carried out, as far as is known.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Api { body, .. } => body.outcome,
            Self::Unreachable { .. }
            | Self::NotTheServer { .. }
            | Self::NotTheClient { .. }
            | Self::Address { .. }
            | Self::Tls { .. } => Outcome::NotApplied,
            Self::Lost { .. } | Self::Protocol { .. } => Outcome::Unknown,
        }
    }
}
