//! The data directory of a local run: one per content digest, locked while running and marked until finished.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_faults::point;
use prism_types::{Fault, Name, TimeMs};
use serde_json::Value;

use crate::LocalError;
use crate::dirs;

/// The directory of one run.
#[derive(Clone, Debug)]
pub struct RunDir {
    /// The parent of all run directories.
    pub root: PathBuf,
    /// This run's directory.
    pub dir: PathBuf,
}

/// Held while the run goes on; the system lets go of it when the process ends, however it ends.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

impl RunDir {
    /// The directory for a content digest; not made yet.
    ///
    /// # Errors
    /// When it is not known where a person's state is kept.
    pub fn of(digest: &str) -> Result<Self, LocalError> {
        let state = dirs::state().ok_or_else(|| {
            LocalError::file("cannot store the run: XDG_STATE_HOME is not set and there is no writable home directory")
        })?;
        Ok(Self::beneath(state.join("run"), digest))
    }

    pub(crate) fn beneath(root: PathBuf, digest: &str) -> Self {
        let dir = root.join(digest.get(..16).unwrap_or(digest));
        Self { root, dir }
    }

    /// Those of all runs.
    pub fn all() -> Vec<Self> {
        let Some(root) = dirs::state().map(|state| state.join("run")) else {
            return Vec::new();
        };
        let entries = std::fs::read_dir(&root).into_iter().flatten().flatten();
        let homes = entries.map(|entry| Self {
            root: root.clone(),
            dir: entry.path(),
        });
        homes.collect()
    }

    /// How its last job stood when it was last looked at, for lists.
    pub fn view(&self) -> Option<Value> {
        read_view(&self.dir.join("view.json"))
    }

    /// When that was.
    pub(crate) fn viewed(&self) -> Option<TimeMs> {
        let when = self
            .dir
            .join("view.json")
            .metadata()
            .ok()?
            .modified()
            .ok()?;
        let since = when.duration_since(std::time::UNIX_EPOCH).ok()?;
        since.as_millis().try_into().ok().map(TimeMs)
    }

    /// [`RunDir::view`] of an earlier one, if this is its id.
    pub fn view_of(&self, job: &str) -> Option<Value> {
        match self.has_run(job) {
            true => read_view(&self.dir.join(EARLIER).join(job)),
            false => self.view(),
        }
    }

    /// Keeps that. Without it the job is not in lists.
    pub fn keep_view(&self, view: &Value) {
        let path = match view["id"]
            .as_str()
            .filter(|id| self.has_run(id) && self.job().is_some_and(|(last, _)| last != *id))
        {
            Some(earlier) => self.dir.join(EARLIER).join(earlier),
            None => self.dir.join("view.json"),
        };
        let part = self.dir.join("view.part");
        let written = std::fs::write(&part, view.to_string());
        let _the_old_one_stays = written.and_then(|()| std::fs::rename(part, path));
    }

    /// How its earlier jobs ended: the same content may be run again and again.
    pub fn earlier_views(&self) -> Vec<Value> {
        let entries = std::fs::read_dir(self.dir.join(EARLIER));
        let entries = entries.into_iter().flatten().flatten();
        entries
            .filter_map(|entry| read_view(&entry.path()))
            .collect()
    }

    /// Whether a job of this id ran here, and not as the last one.
    pub fn has_run(&self, id: &str) -> bool {
        let is_id = id.bytes().all(|b| b.is_ascii_alphanumeric());
        is_id && self.dir.join(EARLIER).join(id).exists()
    }

    /// Whether a process has the run.
    pub fn is_locked(&self) -> bool {
        self.is_held("lock")
    }

    /// Whether a process has locked this file of it.
    pub(crate) fn is_held(&self, name: &str) -> bool {
        // Looking must not make it, nor change when it was last used.
        let lock = File::open(self.dir.join(name));
        lock.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Id and name of the last job that ran here.
    pub fn job(&self) -> Option<(String, String)> {
        let text = std::fs::read_to_string(self.dir.join("job")).ok()?;
        let (id, name) = text.trim_end().split_once(' ')?;
        Some((id.to_owned(), name.to_owned()))
    }

    /// Keeps which job runs here, for [`RunDir::of_job`]. Without it the job is only not found by its name.
    pub fn note_job(&self, name: &Name, id: &str) {
        if let Some((last, _)) = self.job().filter(|(last, _)| last != id) {
            let earlier = self.dir.join(EARLIER);
            let _ = std::fs::create_dir_all(&earlier);
            // One without a view is not in lists, and found by its id.
            let _ = std::fs::rename(self.dir.join("view.json"), earlier.join(&last))
                .or_else(|_| std::fs::write(earlier.join(last), ""));
        }
        let _ = std::fs::write(self.dir.join("job"), format!("{id} {name}\n"));
    }

    /// Takes a job out of the lists. If it was the last, the one before it is that now.
    pub fn forget(&self, id: &str) -> std::io::Result<()> {
        let earlier = self.dir.join(EARLIER);
        if self.has_run(id) {
            return std::fs::remove_file(earlier.join(id));
        }
        let views = self.earlier_views();
        let jobs = views
            .iter()
            .filter_map(|view| view["id"].as_str().zip(view["name"].as_str()));
        let Some((before, name)) = jobs.max() else {
            return Ok(());
        };
        std::fs::rename(earlier.join(before), self.dir.join("view.json"))?;
        std::fs::write(self.dir.join("job"), format!("{before} {name}\n"))?;
        // Or the one before would count as not yet shown.
        let _mostly_not_there = std::fs::remove_file(self.dir.join("unfinished"));
        Ok(())
    }

    fn watched(&self) -> PathBuf {
        self.dir.with_extension("watched")
    }

    /// Keeps which job of a server is being watched, until its result is shown. Without it the same command later runs it again.
    pub fn watch(&self, id: &str) {
        let _ =
            std::fs::create_dir_all(&self.root).and_then(|()| std::fs::write(self.watched(), id));
    }

    /// Its result is shown.
    pub fn unwatch(&self, id: &str) {
        if self.is_watched(id) {
            let _ = std::fs::remove_file(self.watched());
        }
    }

    /// Whether somebody here waited for a job and has not seen its result.
    pub fn is_watched(&self, id: &str) -> bool {
        std::fs::read_to_string(self.watched()).is_ok_and(|watched| watched == id)
    }

    /// Where the node keeps its data.
    pub fn data(&self) -> PathBuf {
        self.dir.join("node")
    }

    /// Whether a run was begun here and is not over.
    pub fn is_unfinished(&self) -> bool {
        self.unfinished().is_some()
    }

    /// The words after `prismctl run` of a run that was begun here and is not over.
    pub fn unfinished(&self) -> Option<String> {
        let file = std::fs::read_to_string(self.dir.join("unfinished")).ok()?;
        Some(file.trim_end().to_owned())
    }

    /// Files whose runs were killed and still have work here.
    pub fn left_running(&self) -> Vec<String> {
        let all = std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten();
        let others = all.map(|entry| entry.path()).filter(|dir| *dir != self.dir);
        let left = others.filter(|dir| {
            // Whoever holds the lock looks after it.
            let is_free = open_lock(dir).is_ok_and(|lock| lock.try_lock().is_ok());
            is_free && prism_daemon::still_runs(&dir.join("node"))
        });
        let named = left.map(|dir| std::fs::read_to_string(dir.join("unfinished")));
        named
            .map(|file| file.unwrap_or_default().trim_end().to_owned())
            .collect()
    }

    /// Takes the run for this process.
    ///
    /// # Errors
    /// When another process has it, or the directory cannot be made.
    pub fn lock(&self) -> Result<Lock, LocalError> {
        if let Some(lock) = self.try_lock()? {
            return Ok(lock);
        }
        // Whoever only looks whether it is locked has it for a moment.
        std::thread::sleep(Duration::from_millis(20));
        self.try_lock()?.ok_or_else(|| self.already_running())
    }

    /// The process that has the lock, or had it last.
    pub(crate) fn holder(&self) -> Option<u32> {
        let pid = std::fs::read_to_string(self.dir.join("lock")).ok()?;
        pid.trim().parse().ok()
    }

    /// That process, if it was stopped, as by Ctrl-Z: it answers nobody.
    pub fn suspended_holder(&self) -> Option<u32> {
        let pid = self.holder().filter(|_| self.is_locked())?;
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(')')?.1.starts_with(" T").then_some(pid)
    }

    /// The error for a run that another process has locked.
    pub fn already_running(&self) -> LocalError {
        let job = self.job().map_or("NAME".to_owned(), |(_, name)| name);
        let pid = self
            .holder()
            .map_or(String::new(), |p| format!(" (pid {p})"));
        let (place, there) = match self.offered_elsewhere() {
            Some(host) => (format!(" {}", crate::endpoint::elsewhere(&host)), " there"),
            None => (pid, ""),
        };
        let text = format!("this file is already running{place}; nothing was started");
        LocalError::failed(Fault::DataInUse, text).next(format!(
            "follow it with `prismctl job logs {job} --follow`{there}, or stop it with Ctrl-C in its terminal; --new starts another run"
        ))
    }

    /// As [`RunDir::lock`]; `None` when another process has it.
    ///
    /// # Errors
    /// When the directory cannot be made.
    pub fn try_lock(&self) -> Result<Option<Lock>, LocalError> {
        let fail = |e: std::io::Error| self.fail("prepare", &e);
        point!("run.home.before_make")
            .and_then(|()| dirs::make_private(&self.dir))
            .map_err(fail)?;
        let file = open_lock(&self.dir).map_err(fail)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(e)) => return Err(fail(e)),
        }
        file.set_len(0).map_err(fail)?;
        (&file)
            .write_all(format!("{}\n", std::process::id()).as_bytes())
            .and_then(|()| point!("run.home.after_lock"))
            .map_err(fail)?;
        // Left over from a run that was killed; something else may listen there by now.
        let _ = std::fs::remove_file(self.dir.join("api"));
        Ok(Some(Lock { _file: file }))
    }

    /// Says that the run is not over, until [`RunDir::mark_finished`].
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn mark_unfinished(&self, words: &str) -> Result<(), LocalError> {
        let text = format!("{words}\n");
        self.note_working_directory();
        point!("run.home.before_mark")
            .and_then(|()| std::fs::write(self.dir.join("unfinished"), text))
            .and_then(|()| point!("run.home.after_mark"))
            .map_err(|e| self.fail("mark", &e))
    }

    /// Says that the run is over.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn mark_finished(&self) -> Result<(), LocalError> {
        point!("run.home.before_finish")
            .and_then(|()| std::fs::remove_file(self.dir.join("unfinished")))
            .and_then(|()| point!("run.home.after_finish"))
            .map_err(|e| self.fail("mark", &e))
    }

    pub(crate) fn fail(&self, what: &str, e: &std::io::Error) -> LocalError {
        LocalError::failed(
            Fault::DataDir,
            format!(
                "cannot {what} the run directory {}: {e}",
                self.dir.display()
            ),
        )
        .next(
            match dirs::dead_link(&self.dir).or_else(|| dirs::of_another(&self.dir)) {
                Some(whose) => format!("{whose}; or choose another directory with XDG_STATE_HOME"),
                None => "choose another directory with XDG_STATE_HOME".to_owned(),
            },
        )
    }
}

/// Holds how the jobs stood that ran before the last one, by their ids.
const EARLIER: &str = "earlier";

pub(crate) fn read_view(path: &Path) -> Option<Value> {
    serde_json::from_slice(&std::fs::read(path).ok()?).ok()
}

/// Parses a stored view, or a part of one.
pub(crate) fn typed<T: serde::de::DeserializeOwned>(view: &Value) -> serde_json::Result<T> {
    T::deserialize(view)
}

pub(crate) fn open_lock(dir: &Path) -> std::io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(dir.join("lock"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_process_at_a_time_and_it_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let home = RunDir::beneath(dir.path().to_owned(), &"ab".repeat(32));
        let lock = home.lock().unwrap();
        let told = home.lock().unwrap_err();
        assert!(
            told.message
                .contains(&format!("pid {}", std::process::id())),
            "{told:?}"
        );
        drop(lock);
        assert!(home.lock().is_ok());
    }

    #[test]
    fn a_run_is_unfinished_until_it_is_marked() {
        let dir = tempfile::tempdir().unwrap();
        let home = RunDir::beneath(dir.path().to_owned(), &"cd".repeat(32));
        let _lock = home.lock().unwrap();
        assert!(!home.is_unfinished());
        home.mark_unfinished("x.yaml").unwrap();
        assert!(home.is_unfinished());
        home.mark_finished().unwrap();
        assert!(!home.is_unfinished());
    }
}
