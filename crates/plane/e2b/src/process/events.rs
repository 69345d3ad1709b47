//! Reads the event stream of a native exec.

use axum::body::BodyDataStream;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::BytesMut;
use futures::StreamExt;
use prism_api::ExecEvent;

use crate::error::{Error, Result};

/// The events of one exec. The gateway bounds the length of their lines.
pub(crate) struct ExecEvents {
    body: BodyDataStream,
    buffer: BytesMut,
}

impl ExecEvents {
    pub(crate) fn new(response: Response) -> Self {
        Self {
            body: response.into_body().into_data_stream(),
            buffer: BytesMut::new(),
        }
    }

    /// Cancel-safe. The caller stops at the exit event, so the end of the stream is an error.
    pub(crate) async fn next(&mut self) -> Result<ExecEvent> {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(end + 1);
                let event: ExecEvent = serde_json::from_slice(&line).map_err(Error::internal)?;
                return match event.error {
                    Some(error) => Err(Error::from_native(status, error)),
                    None => Ok(event),
                };
            }
            let Some(Ok(chunk)) = self.body.next().await else {
                return Err(Error::new(
                    status,
                    "the output stream was interrupted; the command may still be running",
                ));
            };
            self.buffer.extend_from_slice(&chunk);
        }
    }
}
