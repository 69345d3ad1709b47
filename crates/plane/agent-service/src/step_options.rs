//! Converts the step options and cancellations that need data format 4.

use std::sync::atomic::Ordering;

use prism_agents::{
    Backoff, BlobRef, CancelSteps, ProgramCall, StepOptions, StepPolicy, Text, Usage,
};
use prism_api::agent::{
    Action, CancelStepsBody, OnExhausted, StepBackoff, StepCall, StepUsage, replay_unsupported,
};

use crate::calls::texts;
use crate::replays::has_replay_format;
use crate::{AgentService, Result, actions};

impl AgentService {
    /// Cached, because a read waits for the commit in progress.
    async fn supports_replay(&self) -> bool {
        if !self.replay_supported.load(Ordering::Relaxed)
            && self.control.read(has_replay_format).await
        {
            self.replay_supported.store(true, Ordering::Relaxed);
        }
        self.replay_supported.load(Ordering::Relaxed)
    }

    pub(crate) async fn step_options(&self, step: &StepCall) -> Result<StepOptions> {
        if step.has_policy() && !self.supports_replay().await {
            return Err(replay_unsupported());
        }
        let receives = matches!(step.action, Some(Action::Receive(_)));
        Ok(StepOptions {
            may_set_aside: receives && self.supports_replay().await,
            policy: StepPolicy {
                timeout: step.timeout.map(|span| span.0),
                backoff: step.backoff.as_ref().map(backoff).unwrap_or_default(),
                raise: step.on_exhausted == Some(OnExhausted::Raise),
            },
            detached: !step.wait,
            polls: false,
            peek: step.peek,
        })
    }

    pub(crate) async fn cancellation(
        &self,
        body: CancelStepsBody,
        directory: Option<BlobRef>,
    ) -> Result<ProgramCall> {
        if !self.supports_replay().await {
            return Err(replay_unsupported());
        }
        Ok(ProgramCall::CancelSteps(Box::new(CancelSteps {
            steps: texts(body.steps.unwrap_or_default()),
            fiber: body.fiber.map(Text::from),
            usage: usage(&body.usage.unwrap_or_default())?,
            directory,
        })))
    }
}

fn backoff(given: &StepBackoff) -> Backoff {
    let default = Backoff::default();
    let initial = given.initial.map_or(default.initial, |span| span.0);
    Backoff {
        initial,
        max: given.max.map_or(default.max.max(initial), |span| span.0),
        factor: given
            .factor
            .map_or(default.factor, |factor| (factor * 1_000.0).round() as u32),
    }
}

pub(crate) fn usage(reported: &StepUsage) -> Result<Usage> {
    Ok(Usage {
        tokens: reported.tokens.unwrap_or(0),
        cost: actions::millionths(reported.cost.unwrap_or(0.0))?,
        ..Usage::default()
    })
}
