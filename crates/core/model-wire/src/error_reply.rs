//! The errors that a program gets from Prism, in the format that its client expects.

use prism_types::model::{CallRefusal, ModelProvider, RefusalCause};
use serde_json::json;

/// Why a request is not sent, whatever the limits are.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A server might resolve the path to one outside the API.
    #[error(
        "the path has an empty or dot segment, or a character that servers read differently; send it in its normal form"
    )]
    Path,
    /// The endpoint manages the account or issues credentials.
    #[error(
        "`model_apis` does not cover account administration or endpoints that issue credentials; call this endpoint outside Prism"
    )]
    Administration,
    /// The body cannot be parsed.
    #[error("the request's body is not a JSON object ({0}); send valid JSON")]
    NotJson(String),
    /// The server might use another value than the meter.
    #[error("the request has `{0}` twice, or in another spelling or place; send it once")]
    Ambiguous(&'static str),
    /// A field that decides the cost has an unexpected value.
    #[error("the request's `{0}` is invalid; send {1}")]
    Invalid(&'static str, &'static str),
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReply {
    /// The HTTP status.
    pub status: u16,
    /// Names the cause for programs.
    pub code: &'static str,
    /// Names the problem and one fix.
    pub message: String,
}

impl ErrorReply {
    /// An error with these fields.
    pub fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self.status, 408 | 429 | 500..)
    }

    /// The JSON body.
    pub fn body(&self, provider: ModelProvider) -> String {
        let message = format!("prism: {}", self.message);
        let (openai, anthropic, gemini) = match self.status {
            402 => ("insufficient_quota", "billing_error", "FAILED_PRECONDITION"),
            403 => ("permission_error", "permission_error", "PERMISSION_DENIED"),
            413 => (
                "invalid_request_error",
                "request_too_large",
                "INVALID_ARGUMENT",
            ),
            429 => ("rate_limit_error", "rate_limit_error", "RESOURCE_EXHAUSTED"),
            500.. => ("server_error", "api_error", "UNAVAILABLE"),
            _ => (
                "invalid_request_error",
                "invalid_request_error",
                "INVALID_ARGUMENT",
            ),
        };
        let body = match provider {
            ModelProvider::OpenAi => json!({
                "error": {"message": message, "type": openai, "param": null, "code": self.code}
            }),
            ModelProvider::Anthropic => json!({
                "type": "error", "error": {"type": anthropic, "message": message}
            }),
            ModelProvider::Gemini => json!({
                "error": {"code": self.status, "message": message, "status": gemini}
            }),
        };
        body.to_string()
    }
}

impl From<RequestError> for ErrorReply {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Administration => Self::new(403, "not_a_model_api", error.to_string()),
            _ => Self::new(400, "invalid_request", error.to_string()),
        }
    }
}

impl From<CallRefusal> for ErrorReply {
    fn from(refusal: CallRefusal) -> Self {
        let status = match refusal.cause {
            // Not 429, which clients would retry without end.
            RefusalCause::BudgetSpent | RefusalCause::Unpriced | RefusalCause::Unmetered => 402,
            RefusalCause::BudgetReserved | RefusalCause::RateLimited => 429,
            RefusalCause::Unavailable => 503,
        };
        Self::new(status, refusal.cause.as_str(), refusal.message)
    }
}
