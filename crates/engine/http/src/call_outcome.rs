//! Turns a failed request into the outcome that background loops use.

use std::io;

use prism_background::CallFailure;

use crate::status::StatusError;

/// Classifies a failed request, with the delay that the server asked for.
pub fn call_failure(error: &io::Error) -> CallFailure {
    use io::ErrorKind::{InvalidData, NotFound, PermissionDenied, StorageFull};
    let delay = StatusError::of(error).and_then(|response| response.retry_after);
    match error.kind() {
        NotFound | PermissionDenied | InvalidData | StorageFull => {
            CallFailure::Refused(error.to_string())
        }
        _ => CallFailure::Later(error.to_string(), delay),
    }
}
