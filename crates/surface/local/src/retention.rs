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
use crate::directory::{RunDir, open_lock};
use crate::units;

/// What finished runs may take on the disk together, and how long they are kept.
const KEEP_BYTES: u64 = 1 << 30;
const KEEP_TIME: Duration = Duration::from_secs(90 * 24 * 3_600);
/// A run that begins sets 16 MiB aside for what it has to keep, and needs some for all else.
const NEEDED: u64 = 24 << 20;
/// With less free than this, what runs waits for room.
const FULL: u64 = 1 << 20;
/// How often is looked for that.
const LOOK: Duration = Duration::from_secs(2);
/// The list of what was removed begins anew when it is longer.
const NOTED_MAX: u64 = 1 << 20;

impl RunDir {
    /// Removes finished runs that are too old, or too many for the disk. What cannot be removed stays; another run tries again.
    pub fn prune(&self) {
        // This one has changed since it was measured.
        let _ = std::fs::remove_file(self.dir.join("size"));
        let mut bytes = 0;
        for (n, (used, dir)) in self.finished().into_iter().enumerate() {
            bytes += measured(&dir);
            let is_old = used.elapsed().is_ok_and(|age| age > KEEP_TIME);
            if n > 0 && (is_old || bytes > KEEP_BYTES) {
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
            // It tells of runs that are gone by then.
            if path.extension() == Some(crate::group::EXTENSION.as_ref()) && age() > Some(KEEP_TIME)
            {
                let _ = std::fs::remove_file(path);
            }
        }
    }

    /// Whether the next run of its content is to have another directory: all runs in one make room together.
    pub(crate) fn is_full(&self) -> bool {
        self.job().is_some() && !self.is_unfinished() && measured(&self.dir) > KEEP_BYTES / 16
    }

    /// Whether nobody is likely to go on with an interrupted run: a later one has its name.
    fn is_abandoned(&self, newest: &BTreeMap<String, String>) -> bool {
        let is_passed = self
            .job()
            .is_some_and(|(id, name)| newest.get(&name) > Some(&id));
        is_passed && !self.is_locked() && !prism_daemon::still_runs(&self.data())
    }

    /// What is free where runs are kept.
    fn free(&self) -> Option<u64> {
        let places = [&self.dir, &self.root];
        let disk = places
            .into_iter()
            .find_map(|place| prism_daemon::Disk::of(place))?;
        // A ramfs tells no size.
        (disk.bytes.total > 0).then_some(disk.bytes.free)
    }

    /// Refuses a run for which there is no room: it would wait for some without a word.
    ///
    /// # Errors
    /// When there is less than it needs.
    pub fn has_room(&self) -> Result<(), LocalError> {
        match self.free().filter(|free| *free < NEEDED) {
            None => Ok(()),
            Some(free) => {
                let (free, needed) = (units::size(free), units::size(NEEDED));
                let place = self.root.display();
                let text =
                    format!("the disk is full: {place} has {free} left, and a run needs {needed}");
                Err(LocalError::file(text)
                    .next("free some disk space, or set XDG_STATE_HOME to another directory"))
            }
        }
    }

    /// Says so whenever the disk gets full while a run goes on, and when it goes on. For ever.
    pub async fn tell_when_full(&self, out: &impl RunObserver) {
        let mut was_full = false;
        loop {
            tokio::time::sleep(LOOK).await;
            let is_full = self.free().is_some_and(|free| free < FULL);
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

    /// Where there is less than a run needs, removes finished runs until there is enough, the oldest first; none where all of them would not do.
    /// Answers how many it were.
    pub fn make_room(&self) -> u64 {
        let lacks = || NEEDED.saturating_sub(self.free().unwrap_or(NEEDED));
        if lacks() == 0 {
            return 0;
        }
        let others = self.finished().into_iter().rev().map(|(_, dir)| dir);
        let others: Vec<PathBuf> = others.filter(|dir| *dir != self.dir).collect();
        if others.iter().map(|dir| size_of(dir)).sum::<u64>() < lacks() {
            return 0;
        }
        let mut removed = 0;
        for dir in others.iter().take_while(|_| lacks() > 0) {
            self.remove(dir);
            removed += 1;
        }
        removed
    }

    /// The finished and the abandoned runs, and when each last ran, the newest first.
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
            .filter_map(|home| {
                let lock = std::fs::symlink_metadata(home.dir.join("lock")).ok()?;
                let may_go = !home.dir.join("unfinished").exists() || home.is_abandoned(&newest);
                // Who only reads a run writes its lock too.
                let (used, ran) = (
                    lock.modified().ok()?,
                    home.dir
                        .join("job")
                        .metadata()
                        .and_then(|job| job.modified()),
                );
                may_go.then_some((ran.map_or(used, |ran| ran.min(used)), home.dir.clone()))
            })
            .collect();
        finished.sort();
        finished.reverse();
        finished
    }

    pub(crate) fn remove(&self, dir: &Path) {
        // Held over the removal, so that no run begins in a directory that vanishes.
        let Ok(lock) = open_lock(dir) else { return };
        if lock.try_lock().is_err() {
            return;
        }
        let job = std::fs::read_to_string(dir.join("job")).unwrap_or_default();
        let noted = self.root.join("removed");
        let is_long = std::fs::metadata(&noted).is_ok_and(|meta| meta.len() > NOTED_MAX);
        let mut options = OpenOptions::new();
        options.create(true).mode(0o600);
        match is_long {
            true => options.write(true).truncate(true),
            false => options.append(true),
        };
        // Without the note it is only not said what became of it.
        let _ = options
            .open(noted)
            .and_then(|mut file| file.write_all(job.as_bytes()));
        let _ = std::fs::remove_dir_all(dir);
    }
}

/// Whether other runs of the same content are kept with that of a job.
pub fn shares_directory(id: &str) -> bool {
    RunDir::of_job(id).is_some_and(|home| home.has_run(id) || !home.earlier_views().is_empty())
}

/// Takes such a run out of the lists, once its node has removed it.
///
/// # Errors
/// When its directory cannot be changed.
pub fn forget(id: &str) -> Result<(), LocalError> {
    RunDir::of_job(id).map_or(Ok(()), |home| {
        home.forget(id).map_err(|e| home.fail("change", &e))
    })
}

/// Removes a run that has its directory to itself.
///
/// # Errors
/// When it goes on, or its files stay.
pub fn remove(id: &str) -> Result<(), LocalError> {
    let refuse = |why: String| LocalError::file(why).because(Reason::WrongState);
    let home = RunDir::of_job(id).ok_or_else(|| refuse(format!("run {id} no longer exists")))?;
    // Held over the removal, so that no run begins in a directory that vanishes.
    let lock = open_lock(&home.dir)
        .ok()
        .filter(|lock| lock.try_lock().is_ok());
    if lock.is_none() || prism_daemon::still_runs(&home.data()) {
        return Err(
            refuse(format!("run {id} is still active")).next(format!("prismctl job cancel {id}"))
        );
    }
    std::fs::remove_dir_all(&home.dir)
        .map_err(|e| LocalError::file(format!("cannot remove {}: {e}", home.dir.display())))
}

/// Whether the run of a job of this name or id was removed to make room.
pub fn was_removed(job: &str) -> bool {
    let noted = crate::dirs::state().map(|state| state.join("run/removed"));
    let noted = noted.and_then(|path| std::fs::read_to_string(path).ok());
    let mut lines = noted.iter().flat_map(|text| text.lines());
    lines.any(|line| {
        line.split_once(' ')
            .is_some_and(|(id, name)| job == id || job == name)
    })
}

/// What a run takes on the disk; kept beside it, because there may be thousands.
fn measured(dir: &Path) -> u64 {
    let kept = dir.join("size");
    let known = std::fs::read_to_string(&kept).ok();
    known
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or_else(|| {
            let size = size_of(dir);
            let _ = std::fs::write(kept, size.to_string());
            size
        })
}

/// What a directory takes on the disk.
fn size_of(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => size_of(&entry.path()),
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_and_large_finished_runs_that_nobody_uses_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let homes: Vec<RunDir> = (0..40)
            .map(|i| RunDir::beneath(dir.path().to_owned(), &format!("{i:064x}")[48..]))
            .collect();
        let mut held = None;
        for (i, home) in homes.iter().enumerate() {
            let lock = home.lock().unwrap();
            home.note_job(&format!("job-{i}").parse().unwrap(), "1");
            let age = Duration::from_secs(3 * 24 * 3_600 * (39 - i as u64));
            let at = SystemTime::now() - age;
            open_lock(&home.dir).unwrap().set_modified(at).unwrap();
            if i == 0 {
                held = Some(lock);
            }
            if i == 1 {
                home.mark_unfinished("x").unwrap();
            }
        }
        let left = || (0..40).filter(|i| homes[*i].dir.exists());
        homes[39].prune();
        assert!(left().eq([0, 1].into_iter().chain(10..40)), "too old");
        std::fs::write(homes[20].dir.join("size"), KEEP_BYTES.to_string()).unwrap();
        homes[39].prune();
        assert!(left().eq([0, 1].into_iter().chain(21..40)), "too large");
        let noted = std::fs::read_to_string(dir.path().join("removed")).unwrap();
        assert!(noted.contains("1 job-2\n"), "{noted}");
        homes[38].note_job(&"job-1".parse().unwrap(), "2");
        homes[39].prune();
        assert!(
            !homes[1].dir.exists(),
            "interrupted, and passed by a later one"
        );
        drop(held);
    }
}
