//! Restores the agent's directory, and saves it together with a call.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use prism_agent_files::{AgentDirectory, Capture, CheckpointError};
use prism_api::agent::{AgentCall, CompleteBody, StepState, StepView};
use prism_protocol::{HostCall, HostReply};
use prism_types::{Reason, Rejection};
use tokio::sync::OwnedMutexGuard;

use crate::leader::{Resends, is_transient, program_call};
use crate::run::{HostedRun, blocking};

/// Tries for an interrupted freeze, and for an upload that a new leader does not have.
const TRIES: u32 = 3;

pub(crate) type DirectoryGuard = OwnedMutexGuard<AgentDirectory>;

/// A captured directory that has yet to be committed.
pub(crate) struct PendingSave {
    /// `None` if the committed version is current.
    pub capture: Option<Capture>,
    pub directory: DirectoryGuard,
}

impl HostedRun {
    pub async fn restore(&self) -> Result<(), Rejection> {
        let status = self.status().await?;
        let version = status.directory;
        let mut backoff = Resends::default();
        let error = loop {
            let mut directory = self.lock_directory().await;
            let (options, blobs) = (self.directory_options.clone(), self.config.blobs.clone());
            let (ignore, root) = (status.ignore.clone(), self.config.root.clone());
            let restore = move || {
                *directory = AgentDirectory::restore(options, version, &blobs)?;
                directory.select(ignore, root)
            };
            match blocking(restore).await {
                Ok(warnings) => {
                    self.warn(warnings).await;
                    return Ok(());
                }
                Err(error) if error.is_retryable() => {
                    backoff.wait(self.config.agent, error.to_string()).await
                }
                Err(error) => break error,
            }
        };
        let message = format!("cannot restore the agent's directory: {error}");
        if error.is_lost() {
            let message = message.clone();
            self.notify(HostCall::DataLost { message }).await;
        }
        Err(Rejection::new(Reason::StartFailed, message))
    }

    /// Restores what a step changed in the files of setup code, which has now run again.
    pub async fn apply_deferred(&self, step: &StepView) -> Result<(), Rejection> {
        if !self.may_have_deferred.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut directory = self.lock_directory().await;
        if !directory.has_deferred() {
            self.may_have_deferred.store(false, Ordering::Relaxed);
            return Ok(());
        }
        let (key, will_run) = (step.effect_key.clone(), step.state == StepState::Running);
        let sandbox = self.config.sandbox.clone();
        blocking(move || {
            let mut has_applied = false;
            let root = || {
                has_applied = true;
                sandbox.root()
            };
            if let Err(error) = directory.apply_deferred(&key, will_run, root) {
                let message = format!("cannot restore the files of the working directory: {error}");
                return Err(Rejection::new(Reason::Internal, message));
            }
            match has_applied {
                true => sandbox.refresh_workdir(),
                false => Ok(()),
            }
        })
        .await
    }

    pub async fn save_and_send(&self, call: &HostCall) -> Result<HostReply, Rejection> {
        let save = self.capture(self.lock_directory().await).await?;
        self.commit(save, call).await
    }

    /// Ignores the writer permit, because a step that is still open can no longer finish.
    pub async fn complete_after_exit(&self) {
        self.warn_of_unsaved_files().await;
        let call = program_call(AgentCall::Complete(CompleteBody::default()));
        loop {
            match self.save_and_send(&call).await {
                // The leader has waited for the replay, and will park the agent.
                Ok(HostReply::Held) => {}
                Ok(_) => return,
                Err(error) => return self.park_after_failed_save(error).await,
            }
        }
    }

    /// For failures that the program cannot handle. A run that is ending anyway is left alone.
    pub async fn park_after_failed_save(&self, error: Rejection) {
        if !matches!(
            error.reason,
            Reason::Fenced | Reason::Cancelled | Reason::WrongState | Reason::NotFound
        ) {
            let mut message = error.message;
            self.mask().text(&mut message);
            self.notify(HostCall::SaveFailed { message }).await;
        }
    }

    /// Uploads do not name their agent, so the leader cannot tell whose save they block.
    async fn report_blocked_save(&self, error: &Rejection) {
        if is_transient(error) {
            let mut message = error.message.clone();
            self.mask().text(&mut message);
            _ = self
                .send_once(&HostCall::SaveBlocked { message }, None)
                .await;
        }
    }

    pub async fn lock_directory(&self) -> DirectoryGuard {
        self.directory.clone().lock_owned().await
    }

    pub async fn capture(&self, mut directory: DirectoryGuard) -> Result<PendingSave, Rejection> {
        // A step's writes must not be committed before its outcome.
        self.wait_until(|activity| !activity.has_pending_commit())
            .await;
        if self.turns_supported.load(Ordering::Relaxed) {
            directory.allow_pages();
        }
        let sandbox = self.config.sandbox.clone();
        blocking(move || {
            let mut tries = 1;
            loop {
                let captured = sandbox.freeze().and_then(|()| {
                    let captured = directory.capture().map_err(save_error);
                    let thawed = sandbox.thaw();
                    captured.and_then(|capture| thawed.map(|()| capture))
                });
                match captured {
                    Err(error) if error.retryable && tries < TRIES => tries += 1,
                    result => break result.map(|capture| PendingSave { capture, directory }),
                }
            }
        })
        .await
    }

    pub async fn commit(&self, save: PendingSave, call: &HostCall) -> Result<HostReply, Rejection> {
        let PendingSave {
            capture,
            mut directory,
        } = save;
        let Some(mut capture) = capture else {
            drop(directory);
            return self.send(call).await;
        };
        let (mut backoff, mut tries) = (Resends::default(), 1);
        loop {
            // Each resend uploads again, since only the previous leader may have the pieces.
            let blobs = self.config.blobs.clone();
            let uploaded = blocking(move || (capture.upload(&blobs), capture)).await;
            capture = uploaded.1;
            let answer = match uploaded.0.map_err(save_error) {
                Ok(version) => self.send_once(call, Some(version)).await,
                Err(error) => {
                    self.report_blocked_save(&error).await;
                    Err(error)
                }
            };
            match answer {
                Err(error) if is_transient(&error) => {
                    backoff.wait(self.config.agent, error.to_string()).await
                }
                Err(error) if error.reason == Reason::Lost && tries < TRIES => tries += 1,
                Err(_) | Ok(HostReply::Held) => return answer,
                Ok(reply) => {
                    directory.committed(capture);
                    // The first check after a save reads the changed files again.
                    self.check_speed.forget();
                    return Ok(reply);
                }
            }
        }
    }

    pub async fn check_for_changes(
        self: &Arc<Self>,
        mut directory: DirectoryGuard,
    ) -> (DirectoryGuard, bool) {
        let (run, is_quick) = (self.clone(), self.has_quick_check(&directory));
        let check = move || {
            let started = Instant::now();
            let changed = directory.has_changed();
            match changed {
                true => run.check_speed.forget(),
                false => run.check_speed.record(started.elapsed()),
            }
            (directory, changed)
        };
        let (directory, changed) = match is_quick {
            true => check(),
            false => blocking(check).await,
        };
        match !changed && directory.is_worth_a_capture() {
            true => (self.watch_opened_files(directory).await, false),
            false => (directory, changed),
        }
    }

    /// Whether a look at the files may run on an async thread.
    pub fn has_quick_check(&self, directory: &AgentDirectory) -> bool {
        self.check_speed.is_quick() && !directory.has_many_events()
    }

    /// Makes later checks cheaper. A change that this capture finds is left to the next check.
    async fn watch_opened_files(&self, mut directory: DirectoryGuard) -> DirectoryGuard {
        let sandbox = self.config.sandbox.clone();
        blocking(move || {
            let thawed = sandbox.freeze().and_then(|()| {
                drop(directory.capture());
                sandbox.thaw()
            });
            if let Err(error) = thawed {
                tracing::debug!(%error, "cannot watch the files that an agent has opened");
            }
            directory
        })
        .await
    }
}

fn save_error(error: CheckpointError) -> Rejection {
    let message = format!("cannot save the agent's directory: {error}");
    match error {
        CheckpointError::Limit(_) => Rejection::new(Reason::LimitReached, message),
        _ if error.is_retryable() => Rejection::retryable(Reason::NotLeader, message),
        _ => Rejection::new(Reason::Internal, message),
    }
}
