//! The payload of an I/O error that reports an unsuccessful HTTP response.

use std::{fmt, io};

use ureq::http::StatusCode;

#[derive(Debug)]
pub(crate) struct StatusError {
    pub(crate) status: StatusCode,
    /// The server's explanation; may be empty.
    pub(crate) detail: String,
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = format!("the server returned {}: {}", self.status, self.detail);
        f.write_str(message.trim_end_matches([':', ' ']))
    }
}

impl std::error::Error for StatusError {}

/// The HTTP status of an error that [`crate::success`] returned.
pub fn error_status(error: &io::Error) -> Option<u16> {
    let inner = error.get_ref()?.downcast_ref::<StatusError>()?;
    Some(inner.status.as_u16())
}
