//! Sends a run's calls to the leader, and resends them through leader changes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use prism_agents::BlobRef;
use prism_api::agent::{AgentCall, AgentReply, StepView};
use prism_protocol::{HostCall, HostReply, HostRequest, RunStatus};
use prism_types::{AgentId, Backoff, Outcome, Reason, Rejection};

use crate::run::HostedRun;

const RESEND_BACKOFF: Backoff = Backoff::from_millis(10, 500);

/// Resends between warnings: about 30 seconds, which is longer than an election.
const WARN_EVERY: u32 = 60;

/// Delays the resends of one call, and warns when there are many.
#[derive(Default)]
pub(crate) struct Resends {
    delay: Duration,
    resends: u32,
}

impl Resends {
    pub async fn wait(&mut self, agent: AgentId, error: String) {
        self.resends += 1;
        if self.resends.is_multiple_of(WARN_EVERY) {
            tracing::warn!(%agent, %error, "an agent is waiting for the servers");
        }
        self.delay = RESEND_BACKOFF.after(self.delay);
        tokio::time::sleep(self.delay).await;
    }
}

/// Whether the cluster, and not the call, caused the error.
pub(crate) fn is_transient(error: &Rejection) -> bool {
    match error.reason {
        Reason::NotLeader => true,
        _ if error.outcome == Outcome::Unknown => true,
        // An overload with a cause is a quota, which the program should see.
        Reason::Overloaded | Reason::Lost | Reason::Pressure => {
            error.retryable && error.cause.is_none()
        }
        _ => false,
    }
}

impl HostedRun {
    pub async fn send_once(
        &self,
        call: &HostCall,
        directory: Option<BlobRef>,
    ) -> Result<HostReply, Rejection> {
        let (ticket, exchange) = self.ticket_request(call);
        let request = HostRequest {
            ticket,
            agent: self.config.agent,
            instance: self.config.instance,
            fence: self.config.fence,
            call: call.clone(),
            directory,
            secrets: Some(self.secrets_for(call)),
            replayed: None,
        };
        let reply = self.leader.call(request).await?;
        let reply = self.learn_secrets(self.take_ticket(&exchange, reply))?;
        self.follow_turn(call, &reply);
        Ok(reply)
    }

    /// Resends until the leader answers. The run's lease bounds the wait.
    pub async fn send(&self, call: &HostCall) -> Result<HostReply, Rejection> {
        let mut backoff = Resends::default();
        loop {
            match self.send_once(call, None).await {
                Err(error) if is_transient(&error) => {
                    backoff.wait(self.config.agent, error.to_string()).await
                }
                answer => return answer,
            }
        }
    }

    /// Repeats a call while the leader holds it, has no query yet, or returns a step for which
    /// `repeat` is true.
    pub async fn long_poll(
        &self,
        call: AgentCall,
        repeat: impl Fn(&StepView) -> bool,
    ) -> Result<AgentReply, Rejection> {
        let awaits_query = matches!(&call, AgentCall::Query(query) if query.waits());
        let call = program_call(call);
        loop {
            match program_reply(self.send(&call).await?)? {
                Some(AgentReply::Step(step)) if repeat(&step) => {}
                Some(AgentReply::Query(next)) if awaits_query && next.call.is_none() => {}
                Some(reply) => return Ok(reply),
                None => {}
            }
            tokio::time::sleep(RESEND_BACKOFF.first).await;
        }
    }

    pub async fn status(&self) -> Result<RunStatus, Rejection> {
        match self.send(&HostCall::Status).await? {
            HostReply::Status(status) => {
                let keep_warm_ms = status.keep_warm.map_or(0, |time| time.0);
                self.keep_warm_ms.store(keep_warm_ms, Ordering::Relaxed);
                self.turns_supported
                    .fetch_or(status.supports_turns, Ordering::Relaxed);
                Ok(status)
            }
            _ => Err(unexpected_reply()),
        }
    }

    /// Sends a call whose answer nobody waits for.
    pub async fn notify(&self, call: HostCall) {
        if let Err(error) = self.send(&call).await
            && error.reason != Reason::Fenced
        {
            tracing::warn!(agent = %self.config.agent, ?call, %error, "the leader refused a report");
        }
    }
}

pub(crate) fn program_call(call: AgentCall) -> HostCall {
    HostCall::Program(Box::new(call))
}

/// Returns `None` if the call is held.
pub(crate) fn program_reply(reply: HostReply) -> Result<Option<AgentReply>, Rejection> {
    match reply {
        HostReply::Program(reply) => Ok(Some(*reply)),
        HostReply::Done => Ok(Some(AgentReply::Done)),
        HostReply::Held => Ok(None),
        HostReply::Status(_)
        | HostReply::Ticketed(_)
        | HostReply::Unmasked(..)
        | HostReply::Prefetched(_) => Err(unexpected_reply()),
    }
}

pub(crate) fn step_of(reply: Option<AgentReply>) -> Result<StepView, Rejection> {
    match reply {
        Some(AgentReply::Step(step)) => Ok(step),
        _ => Err(unexpected_reply()),
    }
}

fn unexpected_reply() -> Rejection {
    Rejection::new(
        Reason::Internal,
        "the leader's reply does not match the call",
    )
}
