//! The error response body and the mapping from reasons to HTTP statuses.

use prism_spec::{SpecError, locate_field};
use prism_types::{FailureCause, Outcome, Reason, Rejection};
use serde_json::Value;

wire! {
    /// The body of every error response.
    pub struct ErrorBody {
        /// Stable code; `prismctl explain CODE` prints its page.
        pub code: String,
        /// Human-readable description of the problem and how to fix it.
        pub message: String,
        /// Machine-readable reason.
        pub reason: Reason,
        /// More specific cause, if there is one.
        pub cause: Option<FailureCause>,
        /// Whether the same request may succeed later.
        pub retryable: bool,
        /// Whether the request took effect.
        pub outcome: Outcome,
        /// Request ID, as in the `x-request-id` header and the server log.
        pub request_id: String,
        /// Object with further details, depending on the reason: `line`, `field`, `nearest` or
        /// `retry_after_ms`.
        pub details: Value,
    }
}

impl ErrorBody {
    /// Builds the response body for a rejection.
    pub fn new(rejection: &Rejection, request_id: impl Into<String>) -> Self {
        let mut details = serde_json::Map::new();
        if let Some(after) = rejection.retry_after {
            details.insert("retry_after_ms".to_owned(), after.0.into());
        }
        Self {
            code: rejection.reason.as_code().to_owned(),
            message: rejection.message.clone(),
            reason: rejection.reason,
            cause: rejection.cause,
            retryable: rejection.retryable,
            outcome: rejection.outcome,
            request_id: request_id.into(),
            details: Value::Object(details),
        }
    }

    /// Replaces the error's position in the request with the position of its field in the spec
    /// file from which the request was built. Returns `None` if the error names no field.
    pub fn locate_in(&self, file: &str, text: &[u8]) -> Option<SpecError> {
        let details = &self.details;
        let implied = (self.cause == Some(FailureCause::NodeTooSmall)).then_some("resources");
        let field = details["field"].as_str().or(implied)?;
        let position = format!("request:{}:{}: ", details["line"], details["column"]);
        let mut message = self.message.as_str();
        for prefix in [position, format!("{field}: ")] {
            message = message.strip_prefix(prefix.as_str()).unwrap_or(message);
        }
        Some(SpecError {
            file: file.to_owned(),
            position: locate_field(file, text, field),
            field: field.to_owned(),
            message: message.to_owned(),
            cause: None,
        })
    }
}

/// Returns the HTTP status for a reason.
pub const fn status_of(reason: Reason) -> u16 {
    match reason {
        Reason::Invalid => 400,
        Reason::Unauthenticated => 401,
        Reason::Forbidden => 403,
        Reason::NotFound => 404,
        Reason::Timeout => 408,
        Reason::Conflict
        | Reason::WrongState
        | Reason::Cancelled
        | Reason::EarlyStopped
        | Reason::DependencyFailed
        | Reason::TooManyFailures
        | Reason::Fenced
        | Reason::StepInProgress
        | Reason::StepCancelled
        | Reason::InputChanged
        | Reason::CircularCall
        | Reason::AdoptionConflict
        | Reason::JournalFull
        | Reason::MailboxFull
        | Reason::LimitReached => 409,
        Reason::Expired => 410,
        Reason::TooLarge => 413,
        Reason::KeyReused
        | Reason::StartFailed
        | Reason::ExitCode
        | Reason::Signal
        | Reason::OutOfMemory
        | Reason::StepFailed
        | Reason::VerificationFailed
        | Reason::DiskExceeded => 422,
        Reason::Overloaded => 429,
        Reason::Internal => 500,
        Reason::Unsupported => 501,
        Reason::NoPlacement
        | Reason::Pressure
        | Reason::Lost
        | Reason::NotLeader
        | Reason::Issuer => 503,
    }
}

/// Parses a `Retry-After` header, in seconds or as a date, into a delay.
pub fn retry_after(header: &str, now: std::time::SystemTime) -> Option<std::time::Duration> {
    let until = || {
        httpdate::parse_http_date(header)
            .ok()?
            .duration_since(now)
            .ok()
    };
    header
        .trim()
        .parse::<f32>()
        .ok()
        .map(|seconds| std::time::Duration::from_secs((seconds.ceil() as u32).into()))
        .or_else(until)
}
