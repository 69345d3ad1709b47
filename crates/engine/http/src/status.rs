//! The payload of an I/O error that reports an unsuccessful HTTP response.

use std::time::Duration;
use std::{fmt, io};

use ureq::http::StatusCode;

#[derive(Debug)]
pub(crate) struct StatusError {
    pub(crate) status: StatusCode,
    /// The server's explanation; may be empty.
    pub(crate) detail: String,
    pub(crate) retry_after: Option<Duration>,
}

impl StatusError {
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref::<Self>()
    }
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = format!("the server returned {}: {}", self.status, self.detail);
        f.write_str(message.trim_end_matches([':', ' ']))?;
        match self.retry_after {
            Some(delay) => write!(f, " (try again in {} s)", delay.as_secs()),
            None => Ok(()),
        }
    }
}

impl std::error::Error for StatusError {}

/// The HTTP status of an error that [`crate::success`] returned.
pub fn error_status(error: &io::Error) -> Option<u16> {
    Some(StatusError::of(error)?.status.as_u16())
}
