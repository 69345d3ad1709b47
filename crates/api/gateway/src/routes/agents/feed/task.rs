//! Follows one task: its view after each change of state, and the text of its turn's steps.
//!
//! A task's feed has no position. Each connection starts with the view, and sends all text again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use prism_agent_service::{TaskDetail, TaskSnapshot, views};
use prism_agents::{StepRecord, StepState, TaskContent, TaskStage};
use prism_api::agent::AgentBlocked;
use prism_control::StepTap;
use prism_state::State;
use prism_types::{Id, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::follower::{PASS_INTERVAL, POLL_MAX};
use super::source::TextSource;
use super::text;
use super::writer::FeedWriter;
use crate::app::App;
use crate::handler::accept::EVENTS;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::sse;
use crate::handler::stream::{self, Sink, StreamAbort};
use crate::routes::agents::missing;
use crate::routes::agents::tasks::access::TaskCaller;
use crate::routes::agents::tasks::address::TaskAddress;

pub(crate) async fn get(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let caller = TaskCaller::of(app, request).await?;
    let (address, first) = caller.find(app, request).await?;
    let (tap, held) = (super::tap(app, &first.agent)?, app.clone());
    Ok(stream::response(app, EVENTS, move |sink| async move {
        let follower = TaskFollower {
            app: held.clone(),
            out: FeedWriter::new(sink.clone(), &first.agent, None),
            source: TextSource::new(held.clone()),
            sink: sink.clone(),
            caller,
            address,
            tap,
            sent: None,
            needs_journal: true,
        };
        let serve = async {
            if let Err(StreamAbort::Failed(error)) = Box::pin(follower.run()).await {
                sink.abort(&error.rejection.message).await;
            }
        };
        tokio::select! {
            () = sink.closed() => {}
            () = held.stop.cancelled() => {}
            () = serve => {}
        }
    }))
}

/// Whether a step runs in the task's turn and can have text.
fn streams_for(snapshot: &TaskSnapshot, step: &StepRecord) -> bool {
    let last = snapshot.agent.turns.as_ref().map_or(0, |turns| turns.last);
    step.kind.is_local()
        && match (&snapshot.task.content, snapshot.task.stage) {
            (TaskContent::Turn(turn), _) => step.turn == turn.number,
            (_, TaskStage::Working | TaskStage::InputRequired) => step.turn > last,
            _ => false,
        }
}

/// The parts of a view whose change is an event.
#[derive(PartialEq)]
struct TaskStatus(TaskStage, Vec<Id>, Option<u64>, Option<AgentBlocked>);

struct TaskFollower {
    app: Arc<App>,
    caller: TaskCaller,
    address: TaskAddress,
    sink: Sink,
    out: FeedWriter,
    source: TextSource,
    tap: StepTap,
    sent: Option<TaskStatus>,
    /// Whether the reader may lack steps that the tap does not have.
    needs_journal: bool,
}

impl TaskFollower {
    async fn run(mut self) -> Result<(), StreamAbort> {
        let waiter = self.app.control.await_change(self.out.cursor.agent.0);
        let mut last_activity = Instant::now();
        loop {
            let change = waiter.change();
            let found = self.app.control.read(|s| self.read(s)).await;
            let (now, node, open) = found.ok_or_else(|| missing("task", &self.address.id()))?;
            let (stage, is_first) = (now.task.stage, self.sent.is_none());
            // The text follows the start of the work, and precedes a question or the end.
            if is_first || stage == TaskStage::Working {
                self.send_status(&now).await?;
            }
            if is_first && stage.is_finished() {
                return Ok(());
            }
            self.source.move_to(node);
            self.send_finished_text(&now).await?;
            if text::send_live(&mut self.out, &mut self.source, &open).await? {
                last_activity = Instant::now();
            }
            self.send_status(&now).await?;
            if stage.is_finished() {
                return Ok(());
            }
            let delay = match open.iter().any(|it| it.state == StepState::Running) {
                true => (last_activity.elapsed() / 8).min(POLL_MAX),
                false => Duration::MAX,
            };
            sleep(PASS_INTERVAL).await;
            if timeout(delay, change).await.is_ok() {
                last_activity = Instant::now();
            }
        }
    }

    /// The task, the node that has its text, and its unfinished local steps.
    fn read(&self, state: &State) -> Option<(TaskSnapshot, Option<NodeId>, Vec<Arc<StepRecord>>)> {
        let now = self.caller.read(state, &self.address)?;
        // The context may have been deleted and created again.
        if now.agent.id != self.out.cursor.agent {
            return None;
        }
        let open = state.agents().open_steps(now.agent.id);
        let open = open.filter(|it| streams_for(&now, it) && !it.state.is_finished());
        let open = Vec::from_iter(open.cloned());
        let node = now.agent.last_node.and_then(|no| state.node_id(no));
        Some((now, node, open))
    }

    async fn send_status(&mut self, now: &TaskSnapshot) -> Result<(), StreamAbort> {
        let approvals = now.approvals.iter().map(|step| step.effect_key).collect();
        let status = Some(TaskStatus(
            now.task.stage,
            approvals,
            now.behind,
            views::blocked(&now.agent),
        ));
        if status != self.sent {
            let view = self
                .caller
                .view(&self.app, &self.address, now, TaskDetail::Whole);
            let event = sse::event("", "task", &view.await?);
            self.sink.send(event).await?;
            self.sent = status;
        }
        Ok(())
    }

    async fn send_finished_text(&mut self, now: &TaskSnapshot) -> Result<(), StreamAbort> {
        let (after, through) = (self.out.cursor.sequence, now.agent.sequence);
        let tapped = self.tap.finished(through);
        let needs_journal = std::mem::take(&mut self.needs_journal) || tapped.is_none();
        let mut steps = tapped.unwrap_or_default();
        if needs_journal && now.task.stage != TaskStage::Queued {
            let journal = self.app.agents().steps(now.agent.id).await;
            steps.extend(journal.map_err(ApiError::from)?);
        }
        steps.retain(|it| {
            streams_for(now, it) && it.sequence > Some(after) && it.sequence <= Some(through)
        });
        let steps = BTreeMap::from_iter(steps.into_iter().map(|it| (it.sequence, it)));
        for step in steps.into_values() {
            text::send_rest(&mut self.out, &mut self.source, &step).await?;
            self.out.cursor.texts.remove(&step.effect_key);
        }
        self.out.cursor.sequence = through;
        self.tap.advance(through);
        Ok(())
    }
}
