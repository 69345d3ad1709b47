//! Follows a task as A2A stream events: a snapshot, and then each change.

use std::collections::VecDeque;
use std::time::Duration;

use a2a::{
    Artifact, Part, StreamResponse, Task, TaskArtifactUpdateEvent, TaskState, TaskStatus,
    TaskStatusUpdateEvent,
};
use prism_api::agent::AgentTaskView;
use tokio::time::sleep;

use crate::client::TaskClient;
use crate::draft::{DraftText, TextChange};
use crate::error::RpcResult;
use crate::feed::{FeedReader, TaskEvent};
use crate::output::{RESULT_ID, result_artifact};
use crate::task::{TaskHistory, a2a_task};

const REOPEN_DELAY: Duration = Duration::from_millis(200);
/// Even with escapes, this stays below the 4 MiB that the JavaScript client allows an event.
const CHUNK_MAX: usize = 512 << 10;

/// When a stream closes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum StreamEnd {
    Finished,
    /// A sender must get control back to answer.
    FinishedOrInterrupted,
}

pub(crate) struct TaskUpdates {
    client: TaskClient,
    task_id: String,
    context_id: String,
    end: StreamEnd,
    /// The latest status that was queued.
    status: TaskStatus,
    /// Whether the task is queued behind one that needs input.
    is_behind: bool,
    draft: DraftText,
    feed: Option<FeedReader>,
    queue: VecDeque<StreamResponse>,
}

impl TaskUpdates {
    pub fn new(client: TaskClient, snapshot: Task, end: StreamEnd) -> Self {
        Self {
            client,
            task_id: snapshot.id.clone(),
            context_id: snapshot.context_id.clone(),
            end,
            status: snapshot.status.clone(),
            is_behind: false,
            draft: DraftText::default(),
            feed: None,
            queue: VecDeque::from([StreamResponse::Task(snapshot)]),
        }
    }

    pub async fn next_event(&mut self) -> RpcResult<Option<StreamResponse>> {
        while self.queue.is_empty() && !self.has_ended() {
            let read = self.read_feed().await;
            read.map_err(|error| error.while_following(&self.task_id))?;
        }
        Ok(self.queue.pop_front())
    }

    fn has_ended(&self) -> bool {
        let is_interrupted = self.status.state == TaskState::InputRequired || self.is_behind;
        self.status.state.is_terminal()
            || is_interrupted && self.end == StreamEnd::FinishedOrInterrupted
    }

    async fn read_feed(&mut self) -> RpcResult<()> {
        let mut feed = match self.feed.take() {
            Some(feed) => feed,
            None => FeedReader::new(self.client.open_feed(&self.task_id).await?),
        };
        let Some(event) = feed.next_event().await? else {
            // A feed closes without a cause. Reading the task reports any cause that lasts.
            sleep(REOPEN_DELAY).await;
            let view = self.client.get(&self.task_id).await?;
            self.queue_view(&view);
            return Ok(());
        };
        self.feed = Some(feed);
        let change = match event {
            TaskEvent::View(view) => {
                self.queue_view(&view);
                None
            }
            TaskEvent::Text(event) => self.draft.push(&event),
            TaskEvent::Reset(event) => self.draft.reset(&event),
        };
        if let Some(change) = change {
            self.queue_text(&change, false);
        }
        Ok(())
    }

    fn queue_view(&mut self, view: &AgentTaskView) {
        let Task {
            status, artifacts, ..
        } = a2a_task(view, TaskHistory::Omitted);
        self.is_behind = view.behind.is_some();
        if status.state == self.status.state && status.message == self.status.message {
            return;
        }
        if status.state.is_terminal() {
            self.queue_results(artifacts.unwrap_or_default());
        }
        self.status = status.clone();
        let update = TaskStatusUpdateEvent {
            task_id: self.task_id.clone(),
            context_id: self.context_id.clone(),
            status,
            metadata: None,
        };
        self.queue.push_back(StreamResponse::StatusUpdate(update));
    }

    fn queue_results(&mut self, artifacts: Vec<Artifact>) {
        // A2A cannot remove an artifact, so a draft without a result is emptied.
        if self.draft.was_sent && !artifacts.iter().any(|it| it.artifact_id == RESULT_ID) {
            self.queue_artifact(result_artifact(Part::text("")), false, true);
        }
        for artifact in artifacts {
            let text = artifact.parts.first().and_then(Part::as_text);
            let plain = text.filter(|text| artifact == result_artifact(Part::text(*text)));
            // The result replaces even an equal draft, because some clients keep only the last chunk.
            let whole = plain.map(|text| TextChange {
                text: text.to_owned(),
                appends: false,
            });
            match whole {
                Some(change) => self.queue_text(&change, true),
                None => self.queue_artifact(artifact, false, true),
            }
        }
    }

    fn queue_text(&mut self, change: &TextChange, is_last: bool) {
        let (mut text, mut appends) = (change.text.as_str(), change.appends);
        loop {
            let (chunk, rest) = text.split_at(text.floor_char_boundary(CHUNK_MAX));
            let artifact = result_artifact(Part::text(chunk));
            self.queue_artifact(artifact, appends, is_last && rest.is_empty());
            if rest.is_empty() {
                return;
            }
            (text, appends) = (rest, true);
        }
    }

    fn queue_artifact(&mut self, artifact: Artifact, appends: bool, is_last: bool) {
        let update = TaskArtifactUpdateEvent {
            task_id: self.task_id.clone(),
            context_id: self.context_id.clone(),
            artifact,
            append: Some(appends),
            last_chunk: Some(is_last),
            metadata: None,
        };
        self.queue.push_back(StreamResponse::ArtifactUpdate(update));
    }
}
