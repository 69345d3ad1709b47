//! Chooses the directory of a local run: that of the last run with the same content, or a sibling with the
//! same prefix if that one is in use.

use std::fs::{File, TryLockError};
use std::time::Duration;

use prism_types::JobState;

use crate::LocalError;
use crate::RunObserver;
use crate::directory::{Lock, RunDir};
use crate::units;

/// File locked by the process that runs the job. In contrast, `lock` is also held by readers of a finished run.
pub(crate) const RUNNING_FILE: &str = "running";
/// Interval between checks for a reader releasing the directory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A run directory that this process has locked for its run.
#[derive(Debug)]
pub struct RunClaim {
    /// The claimed directory.
    pub run_dir: RunDir,
    /// Whether this is a different directory from the last run's, in which case nothing in it may be resumed.
    pub is_spare: bool,
    _locks: (Lock, Vec<File>),
}

impl RunDir {
    /// Finds the directory for a content digest, preferring an active run, then a resumable one, then the latest.
    ///
    /// # Errors
    /// See [`RunDir::of`].
    pub fn latest_for_digest(digest: &str) -> Result<Self, LocalError> {
        let first = Self::of(digest)?;
        let all = first.with_same_content();
        let newest = all.iter().filter_map(Self::job).max();
        let last = all.into_iter().max_by_key(|run_dir| {
            let ran_at = run_dir
                .dir
                .join("job")
                .metadata()
                .and_then(|job| job.modified());
            let is_resumable =
                run_dir.is_unfinished() || run_dir.job() == newest && run_dir.has_resumable_work();
            (run_dir.is_running(), is_resumable, ran_at.ok())
        });
        Ok(last.unwrap_or(first))
    }

    fn content_name(&self) -> String {
        let name = self.dir.file_name().unwrap_or_default().to_string_lossy();
        name.split('-').next().unwrap_or_default().to_owned()
    }

    fn with_same_content(&self) -> Vec<Self> {
        let (mut all, own) = (Self::all(), self.content_name());
        all.retain(|run_dir| run_dir.content_name() == own);
        all
    }

    /// Whether a process is executing this run or waiting to start it.
    pub fn is_running(&self) -> bool {
        self.is_held(RUNNING_FILE)
    }

    /// Marks the run as active for as long as the returned file is open. Returns `None` if another
    /// process is running it.
    ///
    /// # Errors
    /// Fails if the directory is not writable.
    pub fn mark_running(&self) -> Result<Option<File>, LocalError> {
        let file = crate::dirs::create_private(&self.dir)
            .and_then(|()| File::create(self.dir.join(RUNNING_FILE)))
            .map_err(|e| self.fail("prepare", &e))?;
        if file.try_lock().is_err() {
            // Retry once, because a status check holds the lock briefly.
            std::thread::sleep(Duration::from_millis(20));
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(e)) => return Err(self.fail("prepare", &e)),
            }
        }
        // Clear the reservation and ticket of the previous run in this directory.
        for name in [
            crate::capacity::RESERVED_FILE,
            crate::capacity::NEEDED_FILE,
            crate::single_instance::TICKET_FILE,
        ] {
            let _ = std::fs::remove_file(self.dir.join(name));
        }
        self.set_wait_reason(None);
        Ok(Some(file))
    }

    /// Claims this directory, or a spare one, for a run.
    ///
    /// # Errors
    /// Fails if the same run is active and a concurrent one is not allowed, or a directory cannot be created.
    pub async fn claim(
        &self,
        new: bool,
        is_filter: bool,
        out: &impl RunObserver,
    ) -> Result<RunClaim, LocalError> {
        // A pipeline's cache is in this directory, so a spare one would lose it.
        let has_spares = !self.is_pipeline();
        let Some(running) = self.mark_running()? else {
            return match has_spares && (new || is_filter) {
                true => self.claim_spare(Vec::new()),
                false => Err(self.already_running()),
            };
        };
        let may_move = || has_spares && (new || !self.has_resumable_work());
        if self.sweep().is_none() && may_move() && self.is_full() {
            return self.claim_spare(vec![running]);
        }
        let mut polls = 0;
        loop {
            if let Some(lock) = self.try_lock()? {
                return Ok(RunClaim {
                    run_dir: self.clone(),
                    is_spare: false,
                    _locks: (lock, vec![running]),
                });
            }
            polls += 1;
            if polls > 1 && may_move() {
                return self.claim_spare(vec![running]);
            }
            if polls == 2 {
                let pid = self
                    .holder()
                    .map_or(String::new(), |pid| format!(" (pid {pid})"));
                let advice = match has_spares {
                    true => "; use --new to start a separate run",
                    false => "",
                };
                out.note(&format!(
                    "waiting for a command that is reading the previous run{pid}{advice}"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn has_resumable_work(&self) -> bool {
        let is_partial = |view: serde_json::Value| {
            view["status"] != JobState::Completed.as_str() && view["counts"]["completed"] != 0
        };
        self.is_unfinished() || self.view().is_some_and(is_partial)
    }

    /// Names an additional directory for the same content, without creating it.
    pub(crate) fn spare(&self) -> Self {
        let (now, pid) = (units::now().0, std::process::id());
        Self {
            root: self.root.clone(),
            dir: self
                .root
                .join(format!("{}-{now}-{pid}", self.content_name())),
        }
    }

    fn claim_spare(&self, mut locks: Vec<File>) -> Result<RunClaim, LocalError> {
        let mut free = self.with_same_content();
        free.retain(|run_dir| {
            run_dir.dir != self.dir
                && !run_dir.is_unfinished()
                && !run_dir.is_locked()
                && !run_dir.is_full()
        });
        free.push(self.spare());
        for run_dir in free {
            if let Some(running) = run_dir.mark_running()?
                && let Some(lock) = run_dir.try_lock()?
            {
                locks.push(running);
                return Ok(RunClaim {
                    run_dir,
                    is_spare: true,
                    _locks: (lock, locks),
                });
            }
        }
        Err(self.already_running())
    }
}
