//! Dispatches the calls of a program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use prism_api::agent::{Action, AgentCall, AgentReply, Span, StepView, WaitBody};
use prism_protocol::HostCall;
use prism_types::{Millis, Reason, Rejection};

use crate::leader::{program_call, program_reply};
use crate::run::HostedRun;

/// Each repeat of a held call copies the directory again, and the run is usually about to stop.
pub(crate) const HELD_SAVE_DELAY: Duration = Duration::from_secs(5);

/// Whether a call must run to its end if the client disconnects. Otherwise the host would not know
/// which steps are open and which directory version is committed.
pub(crate) fn outlives_client(call: &AgentCall) -> bool {
    match call {
        AgentCall::Step(step) => matches!(step.action, Some(Action::Fork(_) | Action::Adopt(_))),
        AgentCall::Start(_) | AgentCall::Wait(_) | AgentCall::Stream(_) | AgentCall::Query(_) => {
            false
        }
        _ => true,
    }
}

impl HostedRun {
    /// Answers a call whose texts are already masked.
    pub async fn answer(self: &Arc<Self>, call: AgentCall) -> Result<AgentReply, Rejection> {
        let mut id = 0;
        self.activity
            .send_modify(|activity| id = activity.begin_call(&call));
        let is_answered = AtomicBool::new(false);
        let _in_progress = self.on_drop(|activity| {
            activity.end_call(id);
            if !is_answered.load(Ordering::Relaxed) {
                activity.last_disconnect = activity.epoch;
            }
        });
        let answer = self.dispatch(call).await;
        is_answered.store(true, Ordering::Relaxed);
        let fenced = matches!(&answer, Err(error) if error.reason == Reason::Fenced);
        if fenced && self.suspending.load(Ordering::SeqCst) {
            // A suspension must not run the program's error handlers.
            self.exited.cancelled().await;
        }
        answer
    }

    async fn dispatch(self: &Arc<Self>, call: AgentCall) -> Result<AgentReply, Rejection> {
        if matches!(call, AgentCall::Complete(_) | AgentCall::Fail(_)) {
            self.report_cpu(self.cpu_time().await).await;
            self.warn_of_unsaved_files().await;
        }
        if matches!(&call, AgentCall::Step(step) if step.has_policy()) {
            self.require_replay().await?;
        }
        match call {
            AgentCall::Step(step) => match step.action {
                None => self
                    .begin_local(step)
                    .await
                    .map(|(step, _)| AgentReply::Step(step)),
                Some(Action::Command(_)) => self.command_step(step).await.map(AgentReply::Step),
                Some(Action::Fork(_) | Action::Adopt(_)) => {
                    // The leader copies or compares the committed directory, which must have the present files.
                    self.save_with(AgentCall::Checkpoint).await?;
                    self.long_poll(AgentCall::Step(step), |_| false).await
                }
                Some(_) => {
                    let wait = step.wait;
                    let repeat = move |step: &StepView| wait && !step.state.is_finished();
                    self.long_poll(AgentCall::Step(step), repeat).await
                }
            },
            AgentCall::Finish(finish) => {
                self.refuse_command(&finish.name)?;
                self.finish_local(finish, HostCall::Program)
                    .await
                    .map(AgentReply::Step)
            }
            AgentCall::CancelSteps(cancel) => self.cancel_steps(cancel).await,
            AgentCall::Wait(wait) => self.wait_for_first(wait).await,
            AgentCall::Stream(body) => self.append_stream(body).await.map(|()| AgentReply::Done),
            AgentCall::Start(_) | AgentCall::Fail(_) | AgentCall::Query(_) => {
                self.long_poll(call, |_| false).await
            }
            AgentCall::Stash(_) | AgentCall::Checkpoint | AgentCall::Complete(_) => {
                self.save_with(call).await
            }
        }
    }

    async fn wait_for_first(&self, mut wait: WaitBody) -> Result<AgentReply, Rejection> {
        let Some(Span(timeout)) = wait.timeout else {
            return self
                .long_poll(AgentCall::Wait(wait), |step| !step.state.is_finished())
                .await;
        };
        let started = Instant::now();
        loop {
            let call = program_call(AgentCall::Wait(wait.clone()));
            let reply = program_reply(self.send(&call).await?)?;
            let left = timeout
                .0
                .saturating_sub(started.elapsed().as_millis() as u64);
            match reply {
                Some(AgentReply::Step(step)) if left == 0 || step.state.is_finished() => {
                    return Ok(AgentReply::Step(step));
                }
                _ if left == 0 => {
                    let message = format!("no step finished within {timeout}");
                    return Err(Rejection::new(Reason::Timeout, message));
                }
                _ => wait.timeout = Some(Span(Millis(left))),
            }
        }
    }

    async fn save_with(self: &Arc<Self>, call: AgentCall) -> Result<AgentReply, Rejection> {
        let call = program_call(call);
        loop {
            let permit = self.writer_permit().await?;
            if let Some(reply) = program_reply(self.save_and_send(&call).await?)? {
                return Ok(reply);
            }
            drop(permit);
            tokio::time::sleep(HELD_SAVE_DELAY).await;
        }
    }
}
