//! Carries out a session's handshake and catch-up steps.

use std::time::Duration;

use prism_protocol::resume::{InventoryDiff, compare};
use prism_protocol::{ControlEnd, ToControl, ToWorker};
use prism_state::{Command, State};
use prism_types::{JobId, NodeId, Reason, Rejection};
use tokio::sync::mpsc;

use crate::Control;
use crate::steps::{CatchUpStep, Handshake, HandshakeStep, WorkerState, job_messages};

/// How long a worker may take to respond to a comparison.
const ANSWER_WAIT: Duration = Duration::from_secs(30);

impl Control {
    pub(super) async fn run_handshake(
        &self,
        handshake: &mut Handshake,
        end: &mut ControlEnd,
    ) -> Result<(), Rejection> {
        let node = handshake.hello().node;
        // Until the session exists, a lease check would otherwise mark the node offline.
        self.record_contact(node);
        loop {
            let step = self.read(|s| handshake.step(s, self.now())).await;
            match step {
                HandshakeStep::Register(command) => {
                    self.record_contact(node);
                    self.propose(*command, None).await?;
                }
                HandshakeStep::Commit(commands) => self.propose_together(commands).await?,
                HandshakeStep::Compare(summary, items) => {
                    let Some((question, comparison)) = handshake.compared(compare(summary, items))
                    else {
                        continue;
                    };
                    let diff = ask(end, question).await?;
                    tracing::debug!(%node, buckets = diff.buckets.len(), "the work on a node differs from the cluster state");
                    handshake
                        .answered(comparison, &diff)
                        .map_err(|why| invalid(&why.to_string()))?;
                }
                HandshakeStep::Done => return Ok(()),
            }
        }
    }

    /// Queues all commands before waiting, so that they share commits.
    async fn propose_together(&self, commands: Vec<Command>) -> Result<(), Rejection> {
        let mut answers = Vec::new();
        for command in commands {
            answers.push(self.send(command.into()).await?);
        }
        for answer in answers {
            answer
                .await
                .map_err(|_| crate::handle::stopped_in_flight())??;
        }
        Ok(())
    }

    /// Brings a worker up to date, slowly enough that its outbox never fills.
    pub(super) async fn catch_up(
        &self,
        node: NodeId,
        held: &WorkerState,
        to: &mpsc::Sender<ToWorker>,
    ) {
        for step in self.read(|s| held.catch_up(s, node)).await {
            // Only waits for capacity: the permits are released at once.
            if to.reserve_many(to.max_capacity() / 2).await.is_err() {
                return;
            }
            match step {
                CatchUpStep::FinishedJobs(jobs) => {
                    if !self.forget_jobs(node, jobs) {
                        return;
                    }
                }
                CatchUpStep::ActiveJobs(jobs) => {
                    for job in &jobs {
                        self.send_job(node, *job).await;
                    }
                    self.send_current(node, |s| job_messages(s, node, &jobs))
                        .await;
                }
                CatchUpStep::Instances => {
                    self.send_current(node, |s| held.instances.messages(s, node))
                        .await;
                }
            }
        }
    }

    /// Sends under the state lock, so that no later round's messages can overtake these.
    async fn send_current(&self, node: NodeId, messages: impl FnOnce(&State) -> Vec<ToWorker>) {
        let guard = self.shared.state.read(&*self.shared.store).await;
        for message in messages(&guard.state) {
            self.send_to_worker(node, message);
        }
    }

    /// Returns false if the session has ended.
    fn forget_jobs(&self, node: NodeId, jobs: Vec<JobId>) -> bool {
        // Removed and sent under one lock, so that a later assignment resends the spec after this.
        let mut sessions = self.sessions();
        let Some(session) = sessions.get_mut(&node) else {
            return false;
        };
        for job in jobs {
            let message = ToWorker::JobOver(job);
            if session.remove_job(job) && session.link.outbox.try_send(message).is_err() {
                drop(sessions);
                self.end_session(node);
                return false;
            }
        }
        true
    }
}

async fn ask(end: &mut ControlEnd, question: ToWorker) -> Result<InventoryDiff, Rejection> {
    let gone = || {
        Rejection::retryable(
            Reason::Lost,
            "the worker disconnected during the session handshake",
        )
    };
    end.to_worker.send(question).await.map_err(|_| gone())?;
    match tokio::time::timeout(ANSWER_WAIT, end.from_worker.recv()).await {
        Ok(Some(ToControl::Held(diff))) => Ok(*diff),
        Ok(None) => Err(gone()),
        Ok(Some(_)) => Err(invalid("it sent an unexpected message")),
        Err(_) => Err(invalid("it did not respond in time")),
    }
}

fn invalid(what: &str) -> Rejection {
    let what = format!("cannot start a session: the worker was asked to list its work, but {what}");
    Rejection::new(Reason::Invalid, what)
}
