//! Chooses the directory of a local run: that of the last run with the same content, or a sibling with the
//! same prefix if that one is in use.

use std::fs::{File, TryLockError};
use std::time::Duration;

use prism_types::JobState;

use crate::LocalError;
use crate::RunObserver;
use crate::directory::{Lock, RunDir};
use crate::units;

/// Locked by the process that runs the job. `lock` is held by whoever only reads a finished run too.
pub(crate) const RUNNING: &str = "running";
/// How often it is looked whether a reader is gone.
const LOOK: Duration = Duration::from_millis(200);

/// A directory that this process runs in.
#[derive(Debug)]
pub struct RunClaim {
    /// The directory.
    pub home: RunDir,
    /// Whether it is another than that of the last run, so that nothing in it is to be gone on with.
    pub is_spare: bool,
    _locks: (Lock, Vec<File>),
}

impl RunDir {
    /// That of the run of this content which goes on, or was interrupted, or was the last.
    ///
    /// # Errors
    /// As [`RunDir::of`].
    pub fn last_of(digest: &str) -> Result<Self, LocalError> {
        let first = Self::of(digest)?;
        let all = first.of_same_content();
        let newest = all.iter().filter_map(Self::job).max();
        let last = all.into_iter().max_by_key(|home| {
            let ran = home
                .dir
                .join("job")
                .metadata()
                .and_then(|job| job.modified());
            let is_open = home.is_unfinished() || home.job() == newest && home.has_work_to_keep();
            (home.is_running(), is_open, ran.ok())
        });
        Ok(last.unwrap_or(first))
    }

    fn content_name(&self) -> String {
        let name = self.dir.file_name().unwrap_or_default().to_string_lossy();
        name.split('-').next().unwrap_or_default().to_owned()
    }

    fn of_same_content(&self) -> Vec<Self> {
        let (mut all, own) = (Self::all(), self.content_name());
        all.retain(|home| home.content_name() == own);
        all
    }

    /// Whether a process runs it, or waits to.
    pub fn is_running(&self) -> bool {
        self.is_held(RUNNING)
    }

    /// Says that this process runs it, as long as the file is open; `None` when another does.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn mark_running(&self) -> Result<Option<File>, LocalError> {
        let file = crate::dirs::create_private(&self.dir)
            .and_then(|()| File::create(self.dir.join(RUNNING)))
            .map_err(|e| self.fail("prepare", &e))?;
        if file.try_lock().is_err() {
            // Whoever only looks has it for a moment.
            std::thread::sleep(Duration::from_millis(20));
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(e)) => return Err(self.fail("prepare", &e)),
            }
        }
        // What an earlier run here took is not this one's.
        for name in [
            crate::capacity::TAKEN,
            crate::capacity::NEEDS,
            crate::single_instance::TICKET,
        ] {
            let _ = std::fs::remove_file(self.dir.join(name));
        }
        self.note_wait(None);
        Ok(Some(file))
    }

    /// Takes this directory or another for a run.
    ///
    /// # Errors
    /// When the same runs already and none is to run beside it, or a directory cannot be made.
    pub async fn claim(
        &self,
        new: bool,
        is_filter: bool,
        out: &impl RunObserver,
    ) -> Result<RunClaim, LocalError> {
        let Some(running) = self.mark_running()? else {
            return match new || is_filter {
                true => self.claim_spare(Vec::new()),
                false => Err(self.already_running()),
            };
        };
        if self.sweep().is_none() && (new || !self.has_work_to_keep()) && self.is_full() {
            return self.claim_spare(vec![running]);
        }
        let mut looks = 0;
        loop {
            if let Some(lock) = self.try_lock()? {
                return Ok(RunClaim {
                    home: self.clone(),
                    is_spare: false,
                    _locks: (lock, vec![running]),
                });
            }
            looks += 1;
            if looks > 1 && (new || !self.has_work_to_keep()) {
                return self.claim_spare(vec![running]);
            }
            if looks == 2 {
                let pid = self
                    .holder()
                    .map_or(String::new(), |pid| format!(" (pid {pid})"));
                out.note(&format!("waiting for a command that is reading the previous run{pid}; use --new to start a separate run"));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    fn has_work_to_keep(&self) -> bool {
        let is_partial = |view: serde_json::Value| {
            view["status"] != JobState::Completed.as_str() && view["counts"]["completed"] != 0
        };
        self.is_unfinished() || self.view().is_some_and(is_partial)
    }

    /// A further directory for the same content; not made yet.
    pub(crate) fn spare(&self) -> Self {
        let (now, pid) = (units::now().0, std::process::id());
        Self {
            root: self.root.clone(),
            dir: self
                .root
                .join(format!("{}-{now}-{pid}", self.content_name())),
        }
    }

    fn claim_spare(&self, mut held: Vec<File>) -> Result<RunClaim, LocalError> {
        let mut free = self.of_same_content();
        free.retain(|home| {
            home.dir != self.dir && !home.is_unfinished() && !home.is_locked() && !home.is_full()
        });
        free.push(self.spare());
        for home in free {
            if let Some(running) = home.mark_running()?
                && let Some(lock) = home.try_lock()?
            {
                held.push(running);
                return Ok(RunClaim {
                    home,
                    is_spare: true,
                    _locks: (lock, held),
                });
            }
        }
        Err(self.already_running())
    }
}
