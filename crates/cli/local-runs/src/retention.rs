//! Retention of finished local runs: keeps the newest within a size limit. Removals are recorded so that
//! later lookups can report them.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use prism_types::Reason;

use crate::LocalError;
use crate::RunObserver;
use crate::backend;
use crate::directory::{RunDir, open_lock};
use crate::units;

/// Maximum total disk usage of finished runs, in bytes.
const RETAINED_BYTES_MAX: u64 = 1 << 30;
const RETENTION_PERIOD: Duration = Duration::from_secs(90 * 24 * 3_600);
/// Free bytes needed to start a run: a 16 MiB reserve for data that it must store, plus headroom.
const START_FREE_BYTES: u64 = 24 << 20;
/// Below this many free bytes, running work waits for disk space.
const DISK_FULL_BYTES: u64 = 1 << 20;
/// Poll interval of the full-disk check.
const DISK_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The removal log is truncated once it exceeds this many bytes.
const REMOVAL_LOG_MAX: u64 = 1 << 20;

impl RunDir {
    /// Removes finished runs that exceed the age or size limit. If a removal fails, a later run retries it.
    pub fn prune(&self) {
        // This run's cached size is stale.
        let _ = std::fs::remove_file(self.dir.join("size"));
        let mut bytes = 0;
        for (n, (used, dir)) in self.finished().into_iter().enumerate() {
            bytes += cached_size(&dir);
            let is_old = used.elapsed().is_ok_and(|age| age > RETENTION_PERIOD);
            if n > 0 && (is_old || bytes > RETAINED_BYTES_MAX) {
                self.remove(&dir);
            }
        }
        for entry in std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten()
        {
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            let path = entry.path();
            // A group file this old refers to runs that have been removed.
            if path.extension() == Some(crate::group::EXTENSION.as_ref())
                && age() > Some(RETENTION_PERIOD)
            {
                let _ = std::fs::remove_file(path);
            }
        }
    }

    /// Whether the next run of this content needs a new directory, because all runs in one
    /// directory are pruned together.
    pub(crate) fn is_full(&self) -> bool {
        self.job().is_some()
            && !self.is_unfinished()
            && cached_size(&self.dir) > RETAINED_BYTES_MAX / 16
    }

    /// Whether this directory alone exceeded the limit of all finished runs when it was last measured.
    pub(crate) fn is_over_limit(&self) -> bool {
        cached_size(&self.dir) > RETAINED_BYTES_MAX
    }

    /// Whether an interrupted run is unlikely to be resumed, because a newer run has its name.
    fn is_abandoned(&self, newest: &BTreeMap<String, String>) -> bool {
        let is_superseded = self
            .job()
            .is_some_and(|(id, name)| newest.get(&name) > Some(&id));
        is_superseded && !self.is_locked() && !backend::has_running_work(&self.data())
    }

    /// Free bytes on the file system that stores the runs.
    fn free(&self) -> Option<u64> {
        let places = [&self.dir, &self.root];
        let backend = backend::get()?;
        places
            .into_iter()
            .find_map(|place| backend.free_bytes(place))
    }

    /// Checks the free space before a run, which would otherwise wait for space silently.
    ///
    /// # Errors
    /// Fails if there is less than a run needs.
    pub fn check_free_space(&self) -> Result<(), LocalError> {
        match self.free().filter(|free| *free < START_FREE_BYTES) {
            None => Ok(()),
            Some(free) => {
                let (free, needed) = (units::size(free), units::size(START_FREE_BYTES));
                let place = self.root.display();
                let text =
                    format!("the disk is full: {place} has {free} left, and a run needs {needed}");
                Err(LocalError::file(text)
                    .next("free some disk space, or set XDG_STATE_HOME to another directory"))
            }
        }
    }

    /// Reports each time the disk fills up or has space again during a run. Never returns.
    pub async fn report_disk_full(&self, out: &impl RunObserver) {
        let mut was_full = false;
        loop {
            tokio::time::sleep(DISK_POLL_INTERVAL).await;
            let is_full = self.free().is_some_and(|free| free < DISK_FULL_BYTES);
            match (was_full, is_full) {
                (false, true) => out.note(&format!(
                    "the disk is full: waiting for free space in {}",
                    self.root.display()
                )),
                (true, false) => out.note("disk space is available again"),
                _ => {}
            }
            was_full = is_full;
        }
    }

    /// Removes finished runs, oldest first, until a new run has enough space. Removes none if all
    /// of them would not free enough. Returns the number removed.
    pub fn reclaim_space(&self) -> u64 {
        let shortfall = || START_FREE_BYTES.saturating_sub(self.free().unwrap_or(START_FREE_BYTES));
        if shortfall() == 0 {
            return 0;
        }
        let others = self.finished().into_iter().rev().map(|(_, dir)| dir);
        let others: Vec<PathBuf> = others.filter(|dir| *dir != self.dir).collect();
        if others.iter().map(|dir| disk_usage(dir)).sum::<u64>() < shortfall() {
            return 0;
        }
        let mut removed = 0;
        for dir in others.iter().take_while(|_| shortfall() > 0) {
            removed += u64::from(self.remove(dir));
        }
        removed
    }

    /// Lists finished and abandoned runs with the time that each last ran, newest first.
    fn finished(&self) -> Vec<(SystemTime, PathBuf)> {
        let entries = std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten();
        let all: Vec<Self> = entries
            .map(|entry| Self {
                root: self.root.clone(),
                dir: entry.path(),
            })
            .collect();
        let newest = LazyCell::new(|| {
            let mut jobs: Vec<_> = all.iter().filter_map(Self::job).collect();
            jobs.sort();
            jobs.into_iter()
                .map(|(id, name)| (name, id))
                .collect::<BTreeMap<_, _>>()
        });
        let mut finished: Vec<_> = all
            .iter()
            .filter_map(|run_dir| {
                let lock = std::fs::symlink_metadata(run_dir.dir.join("lock")).ok()?;
                let is_removable =
                    !run_dir.dir.join("unfinished").exists() || run_dir.is_abandoned(&newest);
                // Reading a run also updates its lock's mtime, so use the earlier of the two times.
                let (used, ran) = (
                    lock.modified().ok()?,
                    run_dir
                        .dir
                        .join("job")
                        .metadata()
                        .and_then(|job| job.modified()),
                );
                is_removable.then_some((ran.map_or(used, |ran| ran.min(used)), run_dir.dir.clone()))
            })
            .collect();
        finished.sort();
        finished.reverse();
        finished
    }

    /// Deletes a run and records its removal. Returns false if it is locked or cannot be deleted.
    pub(crate) fn remove(&self, dir: &Path) -> bool {
        // Hold the lock during removal, so that no run starts in a directory being deleted.
        let Ok(lock) = open_lock(dir) else {
            return false;
        };
        if lock.try_lock().is_err() {
            return false;
        }
        let job = std::fs::read_to_string(dir.join("job")).unwrap_or_default();
        if std::fs::remove_dir_all(dir).is_err() {
            return false;
        }
        let log = self.root.join("removed");
        let is_long = std::fs::metadata(&log).is_ok_and(|meta| meta.len() > REMOVAL_LOG_MAX);
        let mut options = OpenOptions::new();
        options.create(true).mode(0o600);
        match is_long {
            true => options.write(true).truncate(true),
            false => options.append(true),
        };
        // If this fails, later lookups only lose the explanation.
        let _ = options
            .open(log)
            .and_then(|mut file| file.write_all(job.as_bytes()));
        true
    }
}

/// Whether the job shares its directory with other runs of the same content.
pub fn shares_directory(id: &str) -> bool {
    RunDir::of_job(id)
        .is_some_and(|run_dir| run_dir.has_earlier_job(id) || !run_dir.earlier_views().is_empty())
}

/// Removes a run in a shared directory from the listings, after its node has deleted it.
///
/// # Errors
/// Fails if the directory cannot be modified.
pub fn forget(id: &str) -> Result<(), LocalError> {
    RunDir::of_job(id).map_or(Ok(()), |run_dir| {
        run_dir.forget(id).map_err(|e| run_dir.fail("change", &e))
    })
}

/// Removes a run that is the only one in its directory.
///
/// # Errors
/// Fails if the run is active or its files cannot be deleted.
pub fn remove(id: &str) -> Result<(), LocalError> {
    let reject = |why: String| LocalError::file(why).because(Reason::WrongState);
    let run_dir = RunDir::of_job(id).ok_or_else(|| reject(format!("run {id} no longer exists")))?;
    // Hold the lock during removal, so that no run starts in a directory being deleted.
    let lock = open_lock(&run_dir.dir)
        .ok()
        .filter(|lock| lock.try_lock().is_ok());
    if lock.is_none() || backend::has_running_work(&run_dir.data()) {
        return Err(
            reject(format!("run {id} is still active")).next(format!("prismctl job cancel {id}"))
        );
    }
    std::fs::remove_dir_all(&run_dir.dir)
        .map_err(|e| LocalError::file(format!("cannot remove {}: {e}", run_dir.dir.display())))
}

/// Whether retention removed the run with this job name or ID.
pub fn was_removed(job: &str) -> bool {
    let log = crate::dirs::state().map(|state| state.join("run/removed"));
    let log = log.and_then(|path| std::fs::read_to_string(path).ok());
    let mut lines = log.iter().flat_map(|text| text.lines());
    lines.any(|line| {
        line.split_once(' ')
            .is_some_and(|(id, name)| job == id || job == name)
    })
}

/// A run's disk usage, cached in its directory because there may be thousands of runs.
fn cached_size(dir: &Path) -> u64 {
    let cache_file = dir.join("size");
    let cached = std::fs::read_to_string(&cache_file).ok();
    cached
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or_else(|| {
            let size = disk_usage(dir);
            let _ = std::fs::write(cache_file, size.to_string());
            size
        })
}

/// A directory's recursive disk usage, in bytes.
fn disk_usage(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => disk_usage(&entry.path()),
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_run_does_not_count_as_removed() {
        let root = tempfile::tempdir().unwrap();
        let run = RunDir::under(root.path().to_owned(), "0000000000000000");
        let _lock = run.lock().unwrap();
        assert!(!run.remove(&run.dir));
        assert!(run.dir.exists() && !root.path().join("removed").exists());
    }

    #[test]
    fn pruning_removes_only_unused_runs_over_the_age_or_size_limit() {
        let dir = tempfile::tempdir().unwrap();
        let run_dirs: Vec<RunDir> = (0..40)
            .map(|i| RunDir::under(dir.path().to_owned(), &format!("{i:064x}")[48..]))
            .collect();
        let mut held = None;
        for (i, run_dir) in run_dirs.iter().enumerate() {
            let lock = run_dir.lock().unwrap();
            run_dir.record_job(&format!("job-{i}").parse().unwrap(), "1");
            let age = Duration::from_secs(3 * 24 * 3_600 * (39 - i as u64));
            let at = SystemTime::now() - age;
            open_lock(&run_dir.dir).unwrap().set_modified(at).unwrap();
            if i == 0 {
                held = Some(lock);
            }
            if i == 1 {
                run_dir.mark_unfinished("x").unwrap();
            }
        }
        let left = || (0..40).filter(|i| run_dirs[*i].dir.exists());
        run_dirs[39].prune();
        assert!(left().eq([0, 1].into_iter().chain(10..40)), "too old");
        std::fs::write(
            run_dirs[20].dir.join("size"),
            RETAINED_BYTES_MAX.to_string(),
        )
        .unwrap();
        run_dirs[39].prune();
        assert!(left().eq([0, 1].into_iter().chain(21..40)), "too large");
        let log = std::fs::read_to_string(dir.path().join("removed")).unwrap();
        assert!(log.contains("1 job-2\n"), "{log}");
        run_dirs[38].record_job(&"job-1".parse().unwrap(), "2");
        run_dirs[39].prune();
        assert!(
            !run_dirs[1].dir.exists(),
            "interrupted, and passed by a later one"
        );
        drop(held);
    }
}
