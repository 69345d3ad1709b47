//! The loop of one feed. It sleeps until a commit changes the agent, and polls the node only
//! while a local step is running.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prism_agent_service::TurnSelector;
use prism_agents::{AgentRecord, StepRecord, StepState, StepWait};
use prism_api::agent::{FeedEvent, TurnView};
use prism_control::StepTap;
use prism_state::State;
use prism_types::{AgentId, Id, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::source::TextSource;
use super::text;
use super::writer::{EndReason, FeedWriter, ResetReason, about};
use crate::app::App;
use crate::handler::api_error::ApiError;
use crate::handler::stream::StreamAbort;

/// The shortest time between two passes, which also batches a busy agent's commits.
pub(super) const PASS_INTERVAL: Duration = Duration::from_millis(40);
/// The longest time between two reads of a running step that writes nothing.
pub(super) const POLL_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct FeedOptions {
    pub follows: bool,
    pub shows_details: bool,
}

/// The agent as of one commit.
struct AgentSnapshot {
    agent: Arc<AgentRecord>,
    node: Option<NodeId>,
    /// Unfinished local steps.
    local: Vec<Arc<StepRecord>>,
    approvals: Vec<Arc<StepRecord>>,
}

impl AgentSnapshot {
    fn read(state: &State, id: AgentId) -> Option<Self> {
        let agent = state.agents().agent(id)?.clone();
        let open = || state.agents().open_steps(id);
        let local = open().filter(|it| it.kind.is_local() && !it.state.is_finished());
        let approvals =
            open().filter(|it| matches!(it.wait.as_deref(), Some(StepWait::Approval { .. })));
        Some(Self {
            node: agent.last_node.and_then(|no| state.node_id(no)),
            local: local.cloned().collect(),
            approvals: approvals.cloned().collect(),
            agent,
        })
    }
}

pub(super) struct FeedFollower {
    app: Arc<App>,
    out: FeedWriter,
    source: TextSource,
    tap: StepTap,
    options: FeedOptions,
    /// Whether the reader may lack outcomes that are older than the tap's.
    is_behind: bool,
    sent_state: Option<FeedEvent>,
    sent_approvals: BTreeSet<Id>,
}

impl FeedFollower {
    pub fn new(app: Arc<App>, out: FeedWriter, tap: StepTap, options: FeedOptions) -> Self {
        Self {
            source: TextSource::new(app.clone()),
            app,
            out,
            tap,
            options,
            is_behind: true,
            sent_state: None,
            sent_approvals: BTreeSet::new(),
        }
    }

    pub async fn run(mut self) -> Result<(), StreamAbort> {
        let id = self.out.cursor.agent;
        let waiter = self.app.control.await_change(id.0);
        let mut last_activity = Instant::now();
        loop {
            let change = waiter.change();
            let Some(now) = self.app.control.read(|s| AgentSnapshot::read(s, id)).await else {
                return Ok(self.out.end(EndReason::Deleted).await?);
            };
            self.source.move_to(now.node);
            if !self.send_outcomes(&now.agent).await? {
                continue;
            }
            if text::send_live(&mut self.out, &mut self.source, &now.local).await? {
                last_activity = Instant::now();
            }
            self.send_status(&now).await?;
            if now.agent.is_finished() && !now.agent.cascade {
                return Ok(self.out.end(EndReason::Finished).await?);
            }
            if !self.options.follows {
                return Ok(());
            }
            let may_stream = now.local.iter().any(|it| it.state == StepState::Running);
            let delay = match may_stream && now.node.is_some() {
                true => (last_activity.elapsed() / 8).min(POLL_MAX),
                false => Duration::MAX,
            };
            sleep(PASS_INTERVAL).await;
            if timeout(delay, change).await.is_ok() {
                last_activity = Instant::now();
            }
        }
    }

    /// Sends finished steps. Returns whether the reader has all that `agent` counts.
    async fn send_outcomes(&mut self, agent: &AgentRecord) -> Result<bool, StreamAbort> {
        let steps = match self.is_behind {
            true => self.read_journal(agent).await?,
            false => self.tap.finished(agent.sequence),
        };
        // The next snapshot is newer than the tap's restart, so the two leave no gap.
        let Some(steps) = steps else {
            self.is_behind = true;
            return Ok(false);
        };
        self.is_behind &= steps.len() == StepTap::STEPS_MAX;
        let mut turns = self.unsent_turns(agent).await?;
        for step in steps {
            while let Some(turn) = turns.pop_if(|turn| Some(turn.sequence) < step.sequence) {
                self.out.turn(&turn).await?;
            }
            let stream = match step.kind.is_local() && !agent.external {
                true => Some(text::send_rest(&mut self.out, &mut self.source, &step).await?),
                false => None,
            };
            self.out.outcome(&step, stream).await?;
        }
        if !self.is_behind {
            while let Some(turn) = turns.pop() {
                self.out.turn(&turn).await?;
            }
            self.out.cursor.sequence = agent.sequence;
        }
        self.tap.advance(self.out.cursor.sequence);
        Ok(!self.is_behind)
    }

    /// The turns that `agent` counts and the reader lacks, newest first.
    async fn unsent_turns(&self, agent: &AgentRecord) -> Result<Vec<TurnView>, ApiError> {
        if agent.turns.is_none() {
            return Ok(Vec::new());
        }
        let since = TurnSelector::Since(self.out.cursor.sequence);
        let mut turns = self.app.agents().turns(agent.id, since, usize::MAX).await?;
        turns.retain(|turn| turn.sequence <= agent.sequence);
        Ok(turns)
    }

    /// The next finished steps. `None` if a stash may have dropped one of them meanwhile.
    async fn read_journal(
        &mut self,
        agent: &AgentRecord,
    ) -> Result<Option<Vec<Arc<StepRecord>>>, StreamAbort> {
        // A cursor is ahead of the agent after a restore from a backup.
        let is_servable = (agent.dropped..=agent.sequence).contains(&self.out.cursor.sequence);
        let expired = (!is_servable).then_some(ResetReason::Expired);
        if let Some(reason) = self.out.owed_reset.take().or(expired) {
            self.sent_state = None;
            self.sent_approvals.clear();
            self.out.restart(agent, reason).await?;
        }
        let (after, agents) = (self.out.cursor.sequence, self.app.agents());
        if after == agent.sequence {
            return Ok(Some(Vec::new()));
        }
        let mut steps = agents.steps(agent.id).await.map_err(ApiError::from)?;
        let latest = agents.agent(agent.id).await.map_err(ApiError::from)?;
        steps.retain(|step| step.sequence > Some(after) && step.sequence <= Some(agent.sequence));
        steps.sort_by_key(|step| step.sequence);
        steps.truncate(StepTap::STEPS_MAX);
        Ok((latest.dropped <= after).then_some(steps))
    }

    async fn send_status(&mut self, now: &AgentSnapshot) -> Result<(), StreamAbort> {
        let store = self.app.agents().payloads(&now.agent.namespace);
        for step in &now.approvals {
            if let Some(StepWait::Approval { prompt, details }) = step.wait.as_deref()
                && !self.sent_approvals.contains(&step.effect_key)
            {
                let details = details.as_ref().filter(|_| self.options.shows_details);
                let data = FeedEvent {
                    prompt: Some(prompt.to_string()),
                    details: store.load_optional(details).await.map_err(ApiError::from)?,
                    expires: step.due,
                    ..about(step)
                };
                self.out.send("approval", &data).await?;
            }
        }
        self.sent_approvals = now.approvals.iter().map(|step| step.effect_key).collect();
        let state = FeedEvent {
            state: Some(now.agent.state().to_string()),
            reason: now.agent.cause().map(|cause| cause.reason.to_string()),
            ..FeedEvent::default()
        };
        if self.sent_state.as_ref() != Some(&state) {
            self.out.send("state", &state).await?;
            self.sent_state = Some(state);
        }
        Ok(())
    }
}
