//! Reads the server-sent events of a task's feed.

use axum::body::BodyDataStream;
use axum::response::Response;
use futures::StreamExt;
use prism_api::agent::{AgentTaskView, FeedEvent};
use prism_frontend::ApiError;

pub(crate) enum TaskEvent {
    View(Box<AgentTaskView>),
    Text(Box<FeedEvent>),
    Reset(Box<FeedEvent>),
}

pub(crate) struct FeedReader {
    chunks: BodyDataStream,
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that have no line break.
    scanned: usize,
    event_name: Vec<u8>,
}

impl FeedReader {
    pub fn new(response: Response) -> Self {
        Self {
            chunks: response.into_body().into_data_stream(),
            buffer: Vec::new(),
            scanned: 0,
            event_name: Vec::new(),
        }
    }

    /// Returns `None` once the feed has closed or broken off. The gateway writes each event's
    /// name first, and then its data on one line.
    pub async fn next_event(&mut self) -> Result<Option<TaskEvent>, ApiError> {
        while let Some(line) = self.next_line().await {
            if let Some(name) = line.strip_prefix(b"event:") {
                self.event_name = name.trim_ascii().to_vec();
            } else if let Some(data) = line.strip_prefix(b"data:") {
                let event = match std::mem::take(&mut self.event_name).as_slice() {
                    b"task" => serde_json::from_slice(data).map(TaskEvent::View),
                    b"text" => serde_json::from_slice(data).map(TaskEvent::Text),
                    b"reset" => serde_json::from_slice(data).map(TaskEvent::Reset),
                    _ => continue,
                };
                return event.map(Some).map_err(ApiError::unreadable);
            }
        }
        Ok(None)
    }

    async fn next_line(&mut self) -> Option<Vec<u8>> {
        loop {
            let mut unscanned = self.buffer[self.scanned..].iter();
            if let Some(at) = unscanned.position(|byte| *byte == b'\n') {
                let end = std::mem::take(&mut self.scanned) + at;
                return Some(self.buffer.drain(..=end).collect());
            }
            self.scanned = self.buffer.len();
            let chunk = self.chunks.next().await?.ok()?;
            self.buffer.extend_from_slice(&chunk);
        }
    }
}
