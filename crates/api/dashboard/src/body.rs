//! Reads and bounds request bodies. Pages read them before the API's own limits apply.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use multer::{Constraints, Multipart, SizeLimit};
use prism_api::BODY_MAX;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{PageError, PageResult};

const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Bounds the number of uploads in memory.
pub(crate) fn reserve_upload() -> PageResult<SemaphorePermit<'static>> {
    static SLOTS: Semaphore = Semaphore::const_new(8);
    SLOTS.try_acquire().map_err(|_| PageError {
        status: StatusCode::TOO_MANY_REQUESTS,
        ..PageError::invalid("too many uploads are in progress; reload to try again")
    })
}

/// Stops a stalled client from holding memory and a connection.
pub(crate) async fn with_timeout<T>(read: impl Future<Output = PageResult<T>>) -> PageResult<T> {
    tokio::time::timeout(READ_TIMEOUT, read)
        .await
        .map_err(|_| PageError::invalid("the upload timed out; nothing was changed"))?
}

/// Reads a body that contains no files.
pub(crate) async fn read(body: Body) -> PageResult<Bytes> {
    with_timeout(async move {
        to_bytes(body, BODY_MAX).await.map_err(|error| {
            PageError::invalid(format!(
                "cannot read the request (at most {BODY_MAX} bytes): {error}"
            ))
        })
    })
    .await
}

/// Starts reading a form with files, of at most `max_bytes`.
pub(crate) fn multipart(request: Request, max_bytes: u64) -> multer::Result<Multipart<'static>> {
    let (head, body) = request.into_parts();
    let content_type = head.headers.get(CONTENT_TYPE);
    let content_type = content_type.and_then(|value| value.to_str().ok());
    let boundary = multer::parse_boundary(content_type.unwrap_or_default())?;
    let limit = Constraints::new().size_limit(SizeLimit::new().whole_stream(max_bytes));
    Ok(Multipart::with_constraints(
        body.into_data_stream(),
        boundary,
        limit,
    ))
}

/// The name of an uploaded file, or `None` for a file input without a selection.
pub(crate) fn file_name(field: &multer::Field<'_>) -> Option<String> {
    let name = field.file_name().filter(|name| !name.is_empty())?;
    // Browsers escape only these three characters, and not the percent sign itself.
    Some(
        name.replace("%22", "\"")
            .replace("%0D", "\r")
            .replace("%0A", "\n"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_browsers_escapes_are_decoded_in_a_file_name() {
        let body = Body::from(concat!(
            "--x\r\nContent-Disposition: form-data; name=\"file\"; ",
            "filename=\"a%22b%0D%0A%20%2F.txt\"\r\n\r\ntext\r\n--x--\r\n"
        ));
        let mut form = multer::Multipart::new(body.into_data_stream(), "x");
        let field = form.next_field().await.unwrap().unwrap();
        assert_eq!(file_name(&field).unwrap(), "a\"b\r\n%20%2F.txt");
    }

    #[tokio::test]
    async fn a_body_over_the_limit_is_refused() {
        assert!(read(Body::from(vec![0_u8; BODY_MAX])).await.is_ok());
        assert!(read(Body::from(vec![0_u8; BODY_MAX + 1])).await.is_err());
    }
}
