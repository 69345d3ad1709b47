//! Streams the start, output and end of a command to a client.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, stream};
use prism_api::{BULK_LINES, ExecEvent, ExitView, Stream, routes};
use serde_json::{Value, json};

use super::lookup::Selection;
use super::{ExecEvents, exit};
use crate::auth::Sandbox;
use crate::connect::{self, Code, ConnectError, ConnectResult, StreamRequest};
use crate::error::Error;

/// One client's view of a command. Dropping it leaves the command running.
pub(super) struct CommandOutput {
    sandbox: Sandbox,
    events: ExecEvents,
    pid: Option<u32>,
    has_terminal: bool,
    /// The next expected offsets of standard output and standard error, once known.
    offsets: [Option<u64>; 2],
    /// An exit that was read but is not yet sent.
    exit: Option<ExitView>,
}

impl CommandOutput {
    /// Reads up to the command's start, or up to its exit if it did not start.
    pub(super) async fn open(
        sandbox: Sandbox,
        response: Response,
        has_terminal: bool,
        offset: Option<u64>,
    ) -> ConnectResult<Self> {
        let events = ExecEvents::new(response);
        let mut output = Self {
            sandbox,
            events,
            pid: None,
            has_terminal,
            offsets: [offset; 2],
            exit: None,
        };
        output.pid = output.read().await?.pid;
        if output.pid.is_none() {
            output.exit = output.read().await?.exit;
        }
        Ok(output)
    }

    pub(super) fn start_failure(&self) -> Option<&ExitView> {
        self.exit.as_ref()
    }

    async fn read(&mut self) -> ConnectResult<ExecEvent> {
        match self.events.next().await {
            Ok(event) => Ok(event),
            Err(error) => Err(self.sandbox.explain(error).await.into()),
        }
    }

    fn start_event(&self) -> ConnectResult<Value> {
        self.exit.as_ref().map(exit::end_event).transpose()?;
        let pid = self.pid.ok_or_else(|| {
            ConnectError::new(
                Code::Internal,
                "the node did not report the command's PID; the command may have run",
            )
        })?;
        Ok(json!({"start": {"pid": pid}}))
    }

    fn data_event(&self, stream: Stream, base64: &str) -> Value {
        let name = match stream {
            _ if self.has_terminal => "pty",
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        };
        json!({"data": {name: base64}})
    }

    async fn next_event(&mut self) -> ConnectResult<Value> {
        loop {
            match self.exit.as_ref().map(exit::end_event) {
                Some(Err(error)) if error.code == Code::Unavailable => {
                    let error = Error::new(StatusCode::SERVICE_UNAVAILABLE, error.message);
                    return Err(self.sandbox.explain(error).await.into());
                }
                Some(end) => return end,
                None => {}
            }
            let event = self.read().await?;
            if let Some((stream, offset)) = event.stream.zip(event.offset) {
                let data = event
                    .base64
                    .unwrap_or_else(|| STANDARD.encode(event.text.unwrap_or_default()));
                let length = data.trim_end_matches('=').len() as u64 * 3 / 4;
                let expected =
                    self.offsets[usize::from(stream == Stream::Stderr)].replace(offset + length);
                if let dropped @ 1.. = offset.saturating_sub(expected.unwrap_or(offset)) {
                    let message = format!(
                        "the node dropped {dropped} bytes of output before they were read; redirect large output to a file"
                    );
                    return Err(ConnectError::new(Code::Internal, message));
                }
                return Ok(self.data_event(stream, &data));
            }
            self.exit = event.exit;
            if let Some(notice) = self.exit.as_ref().and_then(exit::limit_notice) {
                return Ok(self.data_event(Stream::Stderr, &STANDARD.encode(notice)));
            }
        }
    }
}

pub(super) fn respond(headers: &HeaderMap, output: ConnectResult<CommandOutput>) -> Response {
    let messages = output.map(|output| {
        let start = output.start_event();
        let rest = stream::unfold(Some(output), |output| async move {
            let mut output = output?;
            let event = output.next_event().await;
            let has_more = event.as_ref().is_ok_and(|event| event.get("end").is_none());
            Some((event, has_more.then_some(output)))
        });
        stream::iter([start])
            .chain(rest)
            .map(|event| event.map(|event| Value::from_iter([("event", event)])))
    });
    connect::stream(headers, json!({"event": {"keepalive": {}}}), messages)
}

/// Sends only the output that follows the request.
pub(super) async fn reconnect(
    sandbox: Sandbox,
    headers: HeaderMap,
    StreamRequest(selection): StreamRequest<Selection>,
) -> Response {
    let output = async {
        let exec = selection.process.find(&sandbox).await?;
        let request = routes::ExecEvents
            .at(&sandbox.id)
            .at(&exec.id)
            .query("tail_bytes", 0)
            .header("accept", BULK_LINES);
        let response = sandbox.api.open(request).await?;
        CommandOutput::open(sandbox, response, exec.terminal.is_some(), None).await
    };
    respond(&headers, output.await)
}
