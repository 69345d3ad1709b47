//! Buffers a request's body, within a limit for each request and one for all of them.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::HeaderMap;
use hyper::body::Body;
use prism_model_wire::ErrorReply;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::BoxedBody;
use crate::decoder::Decoder;

/// The largest request, before and after decompression.
pub const REQUEST_BYTES_MAX: usize = 64 << 20;
/// The total of a run's requests that have not been sent yet.
const BUFFERED_BYTES_MAX: usize = 256 << 20;
/// How long a request may wait for buffer space, and for each chunk of its body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Lets the edit that asks for usage fit without a copy of the body.
const SPARE_BYTES: usize = 64;

pub(crate) struct RequestBuffers(Arc<Semaphore>);

/// A decoded body. Dropping it frees its share of the buffers.
pub(crate) struct BufferedBody {
    pub data: Vec<u8>,
    share: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BufferedBody {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl RequestBuffers {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(BUFFERED_BYTES_MAX)))
    }

    pub(crate) async fn read(
        &self,
        headers: &HeaderMap,
        body: &mut BoxedBody,
    ) -> Result<BufferedBody, ErrorReply> {
        let decoder = Decoder::for_headers(headers, REQUEST_BYTES_MAX).map_err(|_| {
            let message = "the request's Content-Encoding is not supported; use gzip, zstd or none";
            ErrorReply::new(415, "unsupported_encoding", message)
        })?;
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        let share = self.0.clone().acquire_many_owned(permits(announced)?);
        let share = timeout(READ_TIMEOUT, share).await.ok().and_then(Result::ok);
        let mut buffered = BufferedBody {
            share: share.ok_or_else(buffers_full)?,
            data: Vec::with_capacity(announced + SPARE_BYTES),
        };
        while let Some(frame) = timeout(READ_TIMEOUT, body.frame())
            .await
            .map_err(|_| incomplete())?
        {
            if let Ok(chunk) = frame.map_err(|_| incomplete())?.into_data() {
                self.cover(&mut buffered.share, buffered.data.len() + chunk.len())?;
                buffered.data.extend_from_slice(&chunk);
            }
        }
        if let Some(decoder) = decoder {
            buffered.data = decoder.decode_whole(&buffered.data).map_err(|error| {
                if error.kind() == ErrorKind::FileTooLarge {
                    return too_large();
                }
                let message =
                    format!("the request cannot be decompressed ({error}); send it uncompressed");
                ErrorReply::new(400, "invalid_request", message)
            })?;
            self.cover(&mut buffered.share, buffered.data.len())?;
        }
        Ok(buffered)
    }

    /// Grows a share without waiting, because requests that each hold a part would deadlock.
    fn cover(&self, share: &mut OwnedSemaphorePermit, len: usize) -> Result<(), ErrorReply> {
        let missing = permits(len)?.saturating_sub(share.num_permits() as u32);
        let more = self.0.clone().try_acquire_many_owned(missing);
        share.merge(more.map_err(|_| buffers_full())?);
        Ok(())
    }
}

/// Reads the rest of a refused request in the background. Many clients read no response until they
/// have sent the whole request, and closing the connection would hide the error from them.
pub(crate) fn discard(mut body: BoxedBody) {
    if !body.is_end_stream() {
        tokio::task::spawn_local(timeout(DISCARD_TIMEOUT, async move {
            while let Some(Ok(_)) = body.frame().await {
                tokio::task::yield_now().await;
            }
        }));
    }
}

fn permits(len: usize) -> Result<u32, ErrorReply> {
    (len <= REQUEST_BYTES_MAX)
        .then_some(len as u32)
        .ok_or_else(too_large)
}

fn too_large() -> ErrorReply {
    let limit = REQUEST_BYTES_MAX >> 20;
    let message = format!("the request is larger than {limit} MiB; send less input in one call");
    ErrorReply::new(413, "request_too_large", message)
}

fn buffers_full() -> ErrorReply {
    let limit = BUFFERED_BYTES_MAX >> 20;
    let message =
        format!("this run's unsent model requests exceed {limit} MiB; send fewer at a time");
    ErrorReply::new(503, "unavailable", message)
}

fn incomplete() -> ErrorReply {
    let message = "the request's body did not arrive completely; send the request again";
    ErrorReply::new(408, "incomplete_request", message)
}
