//! Commits a step's outcome together with its files, or after them.
//!
//! The host sees when files change, but not which step changed them. If a step ends beside a
//! declared writer, its save would include that writer's partial writes. It therefore waits for the
//! writer's own save. The writer may in turn be waiting for the step, so the wait is bounded. After
//! it, the step saves anyway, and the leader no longer retries the writer without a decision.

use std::sync::Arc;
use std::time::Duration;

use prism_agents::Digest;
use prism_protocol::{HostCall, HostReply};
use prism_types::{Reason, Rejection};
use tokio::time::{Instant, timeout_at};

use crate::activity::{LocalStep, RunActivity};
use crate::run::{HostedRun, blocking};
use crate::save::{DirectoryGuard, PendingSave};

const WRITER_WAIT: Duration = Duration::from_secs(5);

/// The committed version's number, and a digest of the present files.
type Fingerprint = (u64, Digest);

#[derive(Clone, Copy, Default)]
pub(crate) struct StepFiles {
    /// Whether the step's code may be running. Set under the directory's lock.
    started: bool,
    /// Set if other steps had unsaved changes when this one started.
    at_start: Option<Fingerprint>,
    partly_saved: bool,
    /// Whether a warning says that other steps were recorded ahead of this writer's save.
    warned: bool,
}

impl StepFiles {
    /// For steps that end in one commit. One of them saves for all.
    pub fn share_save(&mut self, saves: bool) {
        self.started &= saves;
        self.at_start = None;
    }

    pub fn adopted() -> Self {
        Self {
            started: true,
            ..Self::default()
        }
    }
}

fn encloses(outer: &str, inner: &str) -> bool {
    inner
        .strip_prefix(outer)
        .is_some_and(|rest| rest.starts_with('/'))
}

impl RunActivity {
    /// Finds another step whose code may be running.
    fn beside(&self, name: &str, matches: impl Fn(&str, &LocalStep) -> bool) -> Option<String> {
        let found = self.steps.iter().find(|(other, step)| {
            *other != name && step.files.started && !step.committing && matches(other, step)
        });
        found.map(|(other, _)| other.clone())
    }

    /// The declared writer that a crash would still undo completely.
    fn unsaved_writer(&self, name: &str) -> Option<String> {
        self.beside(name, |_, step| {
            step.writes == Some(true) && !step.files.partly_saved
        })
    }

    /// The parallel writer to which a step that promised not to write leaves all changes.
    fn responsible_writer(&self, name: &str) -> Option<String> {
        let promised = self.steps.get(name)?.writes == Some(false);
        self.unsaved_writer(name)
            .filter(|writer| promised && !encloses(writer, name))
    }

    fn files_of(&self, name: &str) -> StepFiles {
        self.steps
            .get(name)
            .map(|step| step.files)
            .unwrap_or_default()
    }
}

async fn fingerprint(mut directory: DirectoryGuard) -> (DirectoryGuard, Option<Fingerprint>) {
    blocking(move || {
        let found = Some(directory.committed_number()).zip(directory.fingerprint());
        (directory, found)
    })
    .await
}

impl HostedRun {
    /// Must return before an open step's code runs.
    pub async fn watch_files(self: &Arc<Self>, name: &str) {
        if self.activity.borrow().files_of(name).started {
            return;
        }
        let (mut directory, mut at_start) = (self.enter_step(name).await, None);
        let matters =
            |other: &str, step: &LocalStep| step.writes == Some(true) || encloses(other, name);
        if self.activity.borrow().beside(name, matters).is_some() {
            (directory, at_start) = match self.check_for_changes(directory).await {
                (directory, true) => fingerprint(directory).await,
                (directory, false) => (directory, None),
            };
        }
        self.activity.send_modify(|activity| {
            if let Some(step) = activity.steps.get_mut(name) {
                step.files.started = true;
                step.files.at_start = at_start;
                activity.command_wrote |= step.command.is_some() && step.writes == Some(true);
            }
        });
        drop(directory);
    }

    async fn lock_for_step(&self, name: &str) -> DirectoryGuard {
        let mut directory = self.lock_directory().await;
        let key = self
            .activity
            .borrow()
            .steps
            .get(name)
            .and_then(|step| step.effect_key);
        if let Some(key) = key {
            directory.set_step(&key.to_string());
        }
        directory
    }

    async fn enter_step(&self, name: &str) -> DirectoryGuard {
        let mut directory = self.lock_for_step(name).await;
        let is_quick = self.has_quick_check(&directory);
        let enter = move || {
            directory.enter_step();
            directory
        };
        match is_quick {
            true => enter(),
            false => blocking(enter).await,
        }
    }

    /// Must precede the step's save, which then includes the writes of a process that has exited.
    async fn check_background_writer(&self, name: &str) {
        let may_exist = {
            let activity = self.activity.borrow();
            let is_writer = |step: &LocalStep| step.command.is_some() && step.writes == Some(true);
            activity.has_background_writer || activity.steps.get(name).is_some_and(is_writer)
        };
        if may_exist {
            let sandbox = self.config.sandbox.clone();
            let found = blocking(move || sandbox.has_background_process()).await;
            self.activity
                .send_modify(|activity| activity.has_background_writer = found);
        }
    }

    /// Finishes a step that declared writes.
    pub async fn save_step_and_send(
        &self,
        name: &str,
        call: &HostCall,
    ) -> Result<HostReply, Rejection> {
        self.check_background_writer(name).await;
        let save = self.capture(self.lock_for_step(name).await).await?;
        self.commit_step(name, save, call).await
    }

    /// Finishes any other step. The save may include partial writes of other such steps: their
    /// crash policy covers those, whereas a recorded step never redoes lost writes.
    pub async fn save_if_changed_and_send(
        self: &Arc<Self>,
        name: &str,
        call: &HostCall,
    ) -> Result<HostReply, Rejection> {
        self.check_background_writer(name).await;
        let (mut directory, mut unsaved) = self.may_have_written(name).await;
        let (number, deadline) = (directory.committed_number(), Instant::now() + WRITER_WAIT);
        while unsaved && Instant::now() < deadline {
            let writer = self.activity.borrow().unsaved_writer(name);
            if writer.as_ref().is_none_or(|writer| encloses(writer, name)) {
                break;
            }
            drop(directory);
            let saved = self.wait_until(|activity| activity.unsaved_writer(name) != writer);
            _ = timeout_at(deadline, saved).await;
            directory = self.lock_directory().await;
            unsaved = directory.committed_number() == number;
        }
        let save = match unsaved {
            true => self.capture(directory).await?,
            false => PendingSave {
                capture: None,
                directory,
            },
        };
        if save.capture.is_some() {
            self.report_partial_save(name).await?;
        }
        self.commit_step(name, save, call).await
    }

    async fn may_have_written(self: &Arc<Self>, name: &str) -> (DirectoryGuard, bool) {
        let directory = self.lock_for_step(name).await;
        let writer = self.activity.borrow().responsible_writer(name);
        if writer
            .as_ref()
            .is_some_and(|writer| self.activity.borrow().files_of(writer).warned)
        {
            return (directory, false);
        }
        let at_start = self.activity.borrow().files_of(name).at_start;
        let (directory, changed) = match self.check_for_changes(directory).await {
            (directory, true) if at_start.is_some() => {
                let (directory, now) = fingerprint(directory).await;
                (directory, now != at_start)
            }
            checked => checked,
        };
        match writer.filter(|_| changed) {
            Some(writer) => (
                self.warn_of_late_save(directory, name, &writer).await,
                false,
            ),
            None => (directory, changed),
        }
    }

    /// A save would cost the writer its retry, although the changes are most likely its own.
    async fn warn_of_late_save(
        &self,
        mut directory: DirectoryGuard,
        name: &str,
        writer: &str,
    ) -> DirectoryGuard {
        let (files, directory) = blocking(move || (directory.changed_files(), directory)).await;
        let mut warning = format!(
            "files changed while step {name:?} ran, and are saved only when step {writer:?} ends; remove `writes: false` from any step that writes"
        );
        if let Some(files) = files.ok().filter(|files| !files.is_empty()) {
            warning = format!("{warning} (changed: {})", files.join(", "));
        }
        self.mask().text(&mut warning);
        self.notify(HostCall::Warn {
            warnings: vec![warning],
        })
        .await;
        self.update_step(writer, |step| step.files.warned = true);
        directory
    }

    async fn report_partial_save(&self, name: &str) -> Result<(), Rejection> {
        let Some(writer) = self.activity.borrow().unsaved_writer(name) else {
            return Ok(());
        };
        let step = writer.clone();
        match self.send(&HostCall::PartlySaved { step }).await {
            Ok(_) => {}
            // Older servers do not know this call.
            Err(error) if error.reason == Reason::Invalid => {
                tracing::warn!(agent = %self.config.agent, step = %writer, "a retry of this step may find its partial writes");
            }
            Err(error) => return Err(error),
        }
        self.update_step(&writer, |step| step.files.partly_saved = true);
        Ok(())
    }

    async fn commit_step(
        &self,
        name: &str,
        mut save: PendingSave,
        call: &HostCall,
    ) -> Result<HostReply, Rejection> {
        self.update_step(name, |step| step.committing = true);
        let is_last = self.activity.borrow().beside(name, |_, _| true).is_none();
        if is_last && !self.activity.borrow().has_background_writer {
            save.directory.leave_steps();
        } else if is_last {
            save.directory.leave_steps_to_background();
        }
        let reply = self.commit(save, call).await;
        if matches!(reply, Err(_) | Ok(HostReply::Held)) {
            // The step stays open. A capture may hold the lock until this flag is cleared.
            self.update_step(name, |step| step.committing = false);
            drop(self.enter_step(name).await);
        }
        reply
    }
}
