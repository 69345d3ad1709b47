//! Streams an exec's output and exit as lines of JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use base64::Engine as _;
use base64::engine::{Simd, general_purpose::PAD};
use bytes::Bytes;
use prism_api::{ErrorBody, ExecEvent, Stream};
use prism_protocol::{LogOf, NodeError, NodeRpc, rpc};
use prism_types::InstanceId;

use super::add_stop_reason;
use crate::api_instances::log_source::LogSource;
use crate::api_jobs::output;
use crate::app::App;
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::handler::stream::{self, ReaderGone, Sink};
use crate::handler::workload_lookup::LocatedInstance;

/// Output bytes per event. Even when escaped, they stay below 64 KiB, the line limit of Go's scanner.
pub(crate) const CHUNK_BYTES: usize = 10 << 10;
/// How long a node waits for output before it responds without any.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// The smallest output buffer that programs use.
const BLOCK: usize = 256;
/// How long to wait for the rest of a character after a write shorter than `BLOCK`.
const PARTIAL_CHAR_TIMEOUT: Duration = Duration::from_millis(50);

pub(super) fn streamed(
    app: &Arc<App>,
    instance: LocatedInstance,
    info: prism_protocol::ExecInfo,
    api_request: ApiRequest,
) -> Response<Body> {
    let streamer = Streamer {
        app: app.clone(),
        node: instance.node,
        instance: instance.id,
        exec: info.id,
        pid: info.pid,
        tail_bytes: api_request.query.number("tail_bytes"),
        bulk: api_request
            .header("accept")
            .is_some_and(|types| types.contains(prism_api::BULK_LINES)),
        stdout_offset: api_request.query.number("stdout_offset").unwrap_or(0),
        stderr_offset: api_request.query.number("stderr_offset").unwrap_or(0),
        request_id: api_request.request_id,
    };
    let stop = app.stop.clone();
    stream::response(app, "application/x-ndjson", move |sink| async move {
        tokio::select! {
            () = stop.cancelled() => sink.abort("the server is shutting down").await,
            () = sink.closed() => {}
            () = streamer.run(&sink) => {}
        }
    })
}

struct Streamer {
    app: Arc<App>,
    node: Arc<dyn NodeRpc>,
    instance: InstanceId,
    exec: String,
    /// See [`prism_api::BULK_LINES`].
    bulk: bool,
    stdout_offset: u64,
    stderr_offset: u64,
    tail_bytes: Option<u64>,
    pid: Option<u32>,
    request_id: String,
}

/// Why a stream ended early.
enum ExecStreamEnd {
    Disconnected,
    Node(NodeError),
}

impl From<ReaderGone> for ExecStreamEnd {
    fn from(_: ReaderGone) -> Self {
        Self::Disconnected
    }
}

impl From<NodeError> for ExecStreamEnd {
    fn from(error: NodeError) -> Self {
        Self::Node(error)
    }
}

impl Streamer {
    async fn run(&self, sink: &Sink) {
        match self.send_events(sink).await {
            Ok(()) | Err(ExecStreamEnd::Disconnected) => {}
            Err(ExecStreamEnd::Node(error)) => {
                let body = ErrorBody::new(&error, &self.request_id);
                let event = ExecEvent {
                    error: Some(body),
                    ..ExecEvent::empty()
                };
                // The client may have disconnected.
                let _ = sink.send(response::line(&event)).await;
            }
        }
    }

    async fn send_events(&self, sink: &Sink) -> Result<(), ExecStreamEnd> {
        // Before the first event, so that the client gets all output that it causes afterwards.
        let stdout_offset = self
            .first_offset(Stream::Stdout, self.stdout_offset)
            .await?;
        let stderr_offset = self
            .first_offset(Stream::Stderr, self.stderr_offset)
            .await?;
        let first = ExecEvent {
            exec: Some(self.exec.clone()),
            pid: self.pid,
            ..ExecEvent::empty()
        };
        sink.send(response::line(&first)).await?;
        // A reader needs both positions to resume a tail.
        if self.bulk && self.tail_bytes.is_some() {
            sink.send(line(Stream::Stdout, stdout_offset, &[], false))
                .await?;
            sink.send(line(Stream::Stderr, stderr_offset, &[], false))
                .await?;
        }
        let (out, err) = futures::join!(
            self.copy(Stream::Stdout, stdout_offset, sink),
            self.copy(Stream::Stderr, stderr_offset, sink)
        );
        out?;
        err?;
        loop {
            let info = self.node.call(rpc::ExecInfo {
                sandbox: self.instance,
                exec: self.exec.clone(),
                wait: Some(POLL_TIMEOUT),
            });
            if let Some(mut report) = info.await?.report {
                add_stop_reason(&self.app, self.instance, &mut report).await;
                let last = ExecEvent {
                    exit: Some(output::exit(&report)),
                    ..ExecEvent::empty()
                };
                sink.send(response::line(&last)).await?;
                return Ok(());
            }
        }
    }

    fn log_source(&self, stream: Stream) -> LogSource {
        LogSource {
            node: self.node.clone(),
            of: LogOf::Exec(self.instance, self.exec.clone()),
            stream: output::link_stream(stream),
        }
    }

    async fn first_offset(&self, stream: Stream, offset: u64) -> Result<u64, NodeError> {
        match self.tail_bytes {
            Some(bytes) => self.log_source(stream).tail_offset(offset, bytes).await,
            None => Ok(offset),
        }
    }

    /// Sends one output stream until it closes or the exec finishes.
    async fn copy(&self, stream: Stream, offset: u64, sink: &Sink) -> Result<(), ExecStreamEnd> {
        let log_source = self.log_source(stream);
        // `held` is an incomplete character that ends at the offset `next`.
        let (mut next, mut held) = (offset, Bytes::new());
        let mut timeout = POLL_TIMEOUT;
        loop {
            let max_bytes = if self.bulk {
                sink.chunk_size()
            } else {
                CHUNK_BYTES.min(sink.chunk_size())
            };
            let chunk = log_source.read(next, max_bytes, Some(timeout)).await?;
            let dropped = chunk.offset > next;
            let (mut data, mut start) = (chunk.data.clone(), chunk.offset);
            if !held.is_empty() && dropped {
                let line = line(stream, next - held.len() as u64, &held, false);
                log_source.send(sink, line, next).await?;
            } else if !held.is_empty() {
                start = next - held.len() as u64;
                data = [&held[..], &data[..]].concat().into();
            }
            next = chunk.offset + chunk.data.len() as u64;
            let whole = if chunk.end {
                data.len()
            } else {
                whole_characters(&data)
            };
            held = data.split_off(whole);
            // Programs split characters when their buffer fills. A short write may instead be
            // binary data that awaits a reply.
            timeout = if held.is_empty() || whole >= BLOCK {
                POLL_TIMEOUT
            } else {
                PARTIAL_CHAR_TIMEOUT
            };
            if dropped || !data.is_empty() {
                let line = line(stream, start, &data, self.bulk && data.len() >= CHUNK_BYTES);
                log_source.send(sink, line, next).await?;
            }
            if chunk.end {
                return Ok(());
            }
        }
    }
}

/// The length of `data` without a trailing incomplete UTF-8 character. Binary data is kept whole.
pub fn whole_characters(data: &[u8]) -> usize {
    match std::str::from_utf8(data) {
        Err(e) if e.error_len().is_none() && e.valid_up_to() > 0 => e.valid_up_to(),
        _ => data.len(),
    }
}

/// Encodes a chunk of output as one event line.
pub(crate) fn line(stream: Stream, offset: u64, data: &[u8], as_bytes: bool) -> Bytes {
    let text = Some(data)
        .filter(|_| !as_bytes)
        .and_then(|data| str::from_utf8(data).ok());
    let line = response::line(&ExecEvent {
        stream: Some(stream),
        offset: Some(offset),
        text: text.map(str::to_owned),
        ..ExecEvent::empty()
    });
    if text.is_some() {
        return line;
    }
    // Splice the base64 in directly. It needs no escaping, and scanning it would take longer than
    // everything else here.
    let (fields, end) = line.split_at(line.len() - "}\n".len());
    let encoded = Simd::standard(PAD).encode(data);
    [fields, b",\"base64\":\"", encoded.as_bytes(), b"\"", end]
        .concat()
        .into()
}
