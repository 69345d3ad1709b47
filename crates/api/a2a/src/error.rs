//! JSON-RPC errors, and their translation from the API's.

use std::collections::HashMap;

use a2a::{A2AError, TypedDetail, error_code};
use axum::http::StatusCode;
use prism_frontend::ApiError;
use prism_types::Reason;

pub(crate) type RpcResult<T> = Result<T, RpcError>;

/// An error with its HTTP status. JSON-RPC reports the protocol's own errors with status 200.
#[derive(Debug)]
pub(crate) struct RpcError {
    pub status: StatusCode,
    pub error: A2AError,
}

impl RpcError {
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        A2AError::new(code, message).into()
    }

    pub fn invalid_params(message: impl Into<String>) -> Self {
        A2AError::invalid_params(message).into()
    }

    pub fn unsupported(message: impl Into<String>) -> Self {
        A2AError::unsupported_operation(message).into()
    }

    /// Creates the error for a request that is refused at the level of HTTP.
    pub fn refused(status: StatusCode, message: impl Into<String>) -> Self {
        let error = A2AError::invalid_request(message);
        Self { status, error }
    }

    /// Translates the error of a request for one task.
    pub fn of_task(error: ApiError, task: &str) -> Self {
        match reason(&error) {
            Some(Reason::NotFound) => A2AError::task_not_found(&format!("{task:.256}")).into(),
            _ => error.into(),
        }
    }

    /// Names the task that the caller has stopped following. The task itself is not affected.
    pub fn while_following(mut self, task: &str) -> Self {
        if self.error.code == error_code::TASK_NOT_FOUND {
            return self;
        }
        let cause = &self.error.message;
        self.error.message =
            format!("cannot follow task {task}: {cause}. The task continues; use GetTask");
        self.with_metadata("taskId", task)
    }

    /// Adds an entry to the metadata of the error's `ErrorInfo`.
    fn with_metadata(mut self, name: &str, value: &str) -> Self {
        let metadata = HashMap::from([(name.to_owned(), value.to_owned())]);
        let reason = a2a::error_reason(self.error.code);
        let info = TypedDetail::error_info(reason, a2a::PROTOCOL_DOMAIN, Some(metadata));
        self.error.details.get_or_insert_default().push(info);
        self
    }
}

impl From<A2AError> for RpcError {
    fn from(error: A2AError) -> Self {
        let status = StatusCode::OK;
        Self { status, error }
    }
}

impl From<ApiError> for RpcError {
    fn from(cause: ApiError) -> Self {
        let is_retryable = cause.body.as_ref().is_some_and(|body| body.retryable);
        let (status, code) = match cause.status.as_u16() {
            401 | 403 | 404 | 413 => (cause.status, error_code::INVALID_REQUEST),
            429 | 502..=504 => (cause.status, error_code::INTERNAL_ERROR),
            _ if is_retryable => (StatusCode::SERVICE_UNAVAILABLE, error_code::INTERNAL_ERROR),
            400 | 422 => (StatusCode::OK, error_code::INVALID_PARAMS),
            409 | 501 => (StatusCode::OK, error_code::UNSUPPORTED_OPERATION),
            _ => (cause.status, error_code::INTERNAL_ERROR),
        };
        let error = A2AError::new(code, cause.message);
        let error = Self { status, error };
        match cause.body {
            Some(body) => error
                .with_metadata("code", &body.code)
                .with_metadata("requestId", &body.request_id),
            None => error,
        }
    }
}

pub(crate) fn reason(error: &ApiError) -> Option<Reason> {
    error.body.as_ref().map(|body| body.reason)
}
