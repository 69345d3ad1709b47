//! Begins and finishes an agent's local steps, which run in its own sandbox.
//!
//! A step that declares `writes` holds the exclusive writer permit for the agent's directory, and
//! the directory is saved when the step finishes.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prism_api::agent::{Action, AgentCall, FinishBody, StepCall, StepState, StepView, StreamBody};
use prism_protocol::HostCall;
use prism_types::{Reason, Rejection};
use tokio::sync::OwnedSemaphorePermit;

use crate::activity::{LocalStep, RunActivity};
use crate::attribution::attempt_of;
use crate::command::CommandWatch;
use crate::leader::{Resends, program_call, program_reply, step_of};
use crate::run::{HostedRun, blocking, interrupted};

/// How long a call waits for one step to release the writer permit. The host cannot distinguish a
/// parallel call from a nested one, which would wait forever.
const WRITER_WAIT: Duration = Duration::from_secs(10);

const POLL_DELAY_MAX: Duration = Duration::from_secs(1);
const BEGIN_RETRY_DELAY: Duration = Duration::from_millis(25);

impl HostedRun {
    /// Begins or replays a step, and starts its command if it has one. The future may be dropped:
    /// a step does not run until this returns.
    pub async fn begin_local(
        self: &Arc<Self>,
        mut step: Box<StepCall>,
    ) -> Result<(StepView, Option<CommandWatch>), Rejection> {
        let name = step.name.clone();
        loop {
            let lock = self.lock_name(&name).await;
            let is_open = self.activity.borrow().steps.contains_key(&name);
            // The host needs an idempotency token for its own retries. The timestamp is unique for
            // this step because its name is locked.
            step.token.get_or_insert_with(|| {
                let now = SystemTime::now().duration_since(UNIX_EPOCH);
                format!("host-{}", now.unwrap_or_default().as_nanos())
            });
            let needs_permit = step.writes == Some(true) && !is_open;
            let (view, permit) = match self.begin_on_ticket(&step) {
                Some(view) => (view, None),
                None => Box::pin(self.begin_with_retries(step.clone(), needs_permit)).await?,
            };
            self.apply_deferred(&view).await?;
            if view.state != StepState::Running {
                return Ok((view, None));
            }
            let mut command = None;
            let opened = self.activity.send_if_modified(|activity| {
                if activity.cancelled_while_locked.contains(&name)
                    || activity.is_cancelling(&name, step.cleanup)
                {
                    return false;
                }
                let new = LocalStep {
                    effect_key: view.effect_key.parse().ok(),
                    attempt: attempt_of(&view),
                    writes: step.writes,
                    cleanup: step.cleanup,
                    timeout: step.timeout.map(|span| span.0),
                    permit,
                    ..LocalStep::default()
                };
                let open = activity.steps.entry(name.clone()).or_insert(new);
                if let Some(Action::Command(action)) = &step.action {
                    let start = || self.start_command(&view, action.clone());
                    command = Some(open.command.get_or_insert_with(start).clone());
                }
                true
            });
            if opened {
                if command.is_none() {
                    self.watch_files(&name).await;
                    self.start_timer(&name);
                }
                return Ok((view, command));
            }
            // The leader may have cancelled the step since it replied, so ask again.
            drop(lock);
            self.wait_until(|activity| !activity.is_cancelling(&name, step.cleanup))
                .await;
        }
    }

    /// Requests the step's start from the leader, retrying while the leader defers it. Releases the
    /// writer permit between attempts, because the step may be waiting for other writing steps to
    /// replay.
    async fn begin_with_retries(
        &self,
        mut step: Box<StepCall>,
        needs_permit: bool,
    ) -> Result<(StepView, Option<Arc<OwnedSemaphorePermit>>), Rejection> {
        // A long poll would hold the permit throughout the step's retry backoff, so use short polls.
        let (wait, polls) = (step.wait, needs_permit && step.backoff.is_some());
        step.wait &= !polls;
        let (call, mut delay) = (program_call(AgentCall::Step(step)), BEGIN_RETRY_DELAY);
        loop {
            let permit = match needs_permit {
                true => Some(Arc::new(self.writer_permit().await?)),
                false => None,
            };
            if let Some(reply) = program_reply(self.send(&call).await?)? {
                let view = step_of(Some(reply))?;
                if !wait || view.state != StepState::Retrying {
                    return Ok((view, permit));
                }
            }
            drop(permit);
            tokio::time::sleep(delay).await;
            if polls {
                delay = (delay + BEGIN_RETRY_DELAY).min(POLL_DELAY_MAX);
            }
        }
    }

    /// Records a step's outcome. After an error, the step stays open.
    pub async fn finish_local(
        self: &Arc<Self>,
        finish: Box<FinishBody>,
        envelope: fn(Box<AgentCall>) -> HostCall,
    ) -> Result<StepView, Rejection> {
        let name = finish.name.clone();
        let _name_guard = self.lock_name(&name).await;
        let open = self
            .activity
            .borrow()
            .steps
            .get(&name)
            .map(|step| (step.writes, step.streamed));
        // A step that is not open has already finished. Do not save the directory, which may have changed since.
        let (writes, streamed) = open.unwrap_or((Some(false), false));
        if streamed {
            self.flush_stream(name.clone(), finish.attempt, finish.error.is_none())
                .await;
        }
        let call = envelope(Box::new(AgentCall::Finish(finish)));
        let reply = match writes {
            Some(true) => self.save_step_and_send(&name, &call).await,
            _ if open.is_none() => self.send(&call).await,
            _ => self.save_if_changed_and_send(&name, &call).await,
        };
        self.watch_tickets();
        let view = reply.and_then(program_reply).and_then(step_of);
        if matches!(&view, Ok(view) if view.state != StepState::Running) {
            self.activity
                .send_modify(|activity| drop(activity.steps.remove(&name)));
        } else {
            self.update_step(&name, |step| step.committing = false);
        }
        view.map(|view| with_sent_result(view, call))
    }

    /// Restores the open turn and steps that began before the daemon restarted.
    pub async fn adopt_steps(&self) {
        let mut backoff = Resends::default();
        let mut settled = None;
        let status = loop {
            match self.status().await {
                Ok(status) => match status.ticket.filter(|it| Some(*it) != settled) {
                    Some(number) => self.adopt_ticket(*settled.insert(number)).await,
                    None => break status,
                },
                Err(error) if matches!(error.reason, Reason::Fenced | Reason::NotFound) => return,
                Err(error) => backoff.wait(self.config.agent, error.to_string()).await,
            }
        };
        *self.turn.lock() = status.turn;
        let permit = self.writer.clone().try_acquire_owned().ok().map(Arc::new);
        let steps = status.open_steps.into_iter().map(|open| {
            let step = LocalStep {
                attempt: open.attempt,
                writes: open.writes,
                cleanup: open.cleanup,
                timeout: open.timeout,
                permit: permit.clone().filter(|_| open.writes == Some(true)),
                streamed: true,
                files: crate::step_files::StepFiles::adopted(),
                ..LocalStep::default()
            };
            (open.name, step)
        });
        self.activity
            .send_modify(|activity| activity.steps.extend(steps));
    }

    /// Acquires the writer permit. Fails if one step holds it for all of [`WRITER_WAIT`].
    pub async fn writer_permit(&self) -> Result<OwnedSemaphorePermit, Rejection> {
        let mut acquire = pin!(self.writer.clone().acquire_owned());
        loop {
            let before = self.activity.borrow().writer();
            if let Ok(permit) = tokio::time::timeout(WRITER_WAIT, &mut acquire).await {
                return permit.map_err(|_| interrupted());
            }
            let after = self.activity.borrow().writer();
            if before == after
                && let Some(writer) = after
            {
                let message = format!(
                    "step {writer:?} is still writing to the agent's directory; resend this call if it runs in parallel, or move it out of that step"
                );
                return Err(Rejection::retryable(Reason::StepInProgress, message));
            }
        }
    }

    /// Applies `update` to the step if it is open, and returns whether it is.
    pub fn update_step(&self, name: &str, update: impl FnOnce(&mut LocalStep)) -> bool {
        self.activity
            .send_if_modified(|activity| activity.steps.get_mut(name).map(update).is_some())
    }

    /// Serialises the calls for one step, so that a retry cannot overtake the original.
    pub async fn lock_name<'a>(&'a self, name: &'a str) -> impl Send + 'a {
        let lock = |activity: &mut RunActivity| activity.locked_names.insert(name.to_owned());
        while !self.activity.send_if_modified(lock) {
            self.wait_until(|activity| !activity.locked_names.contains(name))
                .await;
        }
        self.on_drop(move |activity| {
            activity.locked_names.remove(name);
            activity.cancelled_while_locked.remove(name);
        })
    }

    pub async fn append_stream(self: &Arc<Self>, body: StreamBody) -> Result<(), Rejection> {
        let mut effect_key = None;
        let is_open = self.update_step(&body.step, |step| {
            step.streamed = true;
            effect_key = step.effect_key;
        });
        if !is_open {
            let message =
                "only a running step can stream; call `stream` between `step` and `finish`";
            return Err(Rejection::new(Reason::WrongState, message));
        }
        let (run, streams) = (self.clone(), self.streams.clone().lock_owned().await);
        blocking(move || streams.append(&body, effect_key, &run.mask())).await
    }

    pub async fn flush_stream(
        self: &Arc<Self>,
        step: String,
        attempt: Option<u32>,
        succeeded: bool,
    ) {
        let (run, streams) = (self.clone(), self.streams.clone().lock_owned().await);
        if let Err(error) =
            blocking(move || streams.flush(&step, attempt, succeeded, &run.mask())).await
        {
            tracing::warn!(agent = %self.config.agent, %error, "cannot flush a step's stream");
        }
    }
}

/// The leader omits a result that equals the one it was sent, which the program may not have seen.
fn with_sent_result(mut step: StepView, call: HostCall) -> StepView {
    if let HostCall::Program(call) = call
        && let AgentCall::Finish(finish) = *call
        && step.state == StepState::Completed
    {
        step.result
            .get_or_insert_with(|| finish.result.unwrap_or_default());
    }
    step
}
