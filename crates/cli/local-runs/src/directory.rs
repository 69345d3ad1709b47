//! The data directory of a local run: one per content digest, locked while running and marked until finished.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_failpoints::point;
use prism_fs::{AtomicWrite, Durability};
use prism_types::{Fault, Name, TimeMs};
use serde_json::Value;

use crate::LocalError;
use crate::backend;
use crate::dirs;
use crate::pipeline::is_run;

/// The directory of one run.
#[derive(Clone, Debug)]
pub struct RunDir {
    /// The parent of all run directories.
    pub root: PathBuf,
    /// This run's directory.
    pub dir: PathBuf,
}

/// Held for the duration of a run. The kernel releases it when the process exits, even on a crash.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

impl RunDir {
    /// Returns the directory for a content digest, without creating it.
    ///
    /// # Errors
    /// Fails if the user's state directory cannot be determined.
    pub fn of(digest: &str) -> Result<Self, LocalError> {
        let state = dirs::state().ok_or_else(|| {
            LocalError::file("cannot store the run: XDG_STATE_HOME is not set and there is no writable home directory")
        })?;
        Ok(Self::under(state.join("run"), digest))
    }

    pub(crate) fn under(root: PathBuf, digest: &str) -> Self {
        let dir = root.join(digest.get(..16).unwrap_or(digest));
        Self { root, dir }
    }

    /// Lists the directories of all local runs.
    pub fn all() -> Vec<Self> {
        let Some(root) = dirs::state().map(|state| state.join("run")) else {
            return Vec::new();
        };
        let entries = std::fs::read_dir(&root).into_iter().flatten().flatten();
        let run_dirs = entries.map(|entry| Self {
            root: root.clone(),
            dir: entry.path(),
        });
        run_dirs.collect()
    }

    /// The cached view of the latest job, used for listings.
    pub fn view(&self) -> Option<Value> {
        read_view(&self.dir.join("view.json"))
    }

    /// When the cached view was last written.
    pub(crate) fn view_modified(&self) -> Option<TimeMs> {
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

    /// The cached view of the earlier job with this ID, of the stage with this name, or else of the latest job.
    pub fn view_of(&self, job: &str) -> Option<Value> {
        match self.has_earlier_job(job) {
            true => read_view(&self.dir.join(EARLIER_DIR).join(job)),
            false if self.is_pipeline() => self.stage_view(job),
            false => self.view(),
        }
    }

    /// The ID of the job that this name selects in this directory.
    pub fn job_id(&self, name: &str) -> Option<String> {
        match self.is_pipeline() {
            true => Some(self.view_of(name)?["id"].as_str()?.to_owned()),
            false => Some(self.job()?.0),
        }
    }

    /// Caches a job's view. Listings omit jobs without one.
    pub fn save_view(&self, view: &Value) {
        let path = match view["id"].as_str().filter(|id| {
            self.has_earlier_job(id) && self.job().is_some_and(|(last, _)| last != *id)
        }) {
            Some(earlier) => self.dir.join(EARLIER_DIR).join(earlier),
            None => self.dir.join("view.json"),
        };
        self.write_view(&path, view);
    }

    /// Caches the view of a job that a pipeline's stage ran.
    pub fn save_stage_view(&self, view: &Value) {
        let earlier = self.dir.join(EARLIER_DIR);
        if let (Some(id), Ok(())) = (view["id"].as_str(), std::fs::create_dir_all(&earlier)) {
            self.write_view(&earlier.join(id), view);
        }
    }

    fn write_view(&self, path: &Path, view: &Value) {
        let _ = AtomicWrite::new(path)
            .via(self.dir.join("view.part"))
            .mode(0o666)
            .durability(Durability::None)
            .write(view.to_string().as_bytes());
    }

    /// The cached views of earlier jobs. The same content can be run many times.
    pub fn earlier_views(&self) -> Vec<Value> {
        self.saved_views().filter(|view| !is_run(view)).collect()
    }

    /// The cached views of earlier jobs and of earlier runs of a pipeline.
    pub(crate) fn saved_views(&self) -> impl Iterator<Item = Value> {
        let entries = std::fs::read_dir(self.dir.join(EARLIER_DIR));
        let entries = entries.into_iter().flatten().flatten();
        entries.filter_map(|entry| read_view(&entry.path()))
    }

    /// Whether `id` is an earlier job of this directory, as opposed to the latest.
    pub fn has_earlier_job(&self, id: &str) -> bool {
        let is_id = !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric());
        is_id && self.dir.join(EARLIER_DIR).join(id).exists()
    }

    /// Whether a process holds the run's lock.
    pub fn is_locked(&self) -> bool {
        self.is_held("lock")
    }

    /// Whether a process holds a lock on the file `name` in this directory.
    pub(crate) fn is_held(&self, name: &str) -> bool {
        // Open read-only: the check must not create the file or update its mtime.
        prism_fs::is_locked(&self.dir.join(name))
    }

    /// ID and name of the last job that ran here, or of a pipeline's last run.
    pub fn job(&self) -> Option<(String, String)> {
        let text = std::fs::read_to_string(self.dir.join("job")).ok()?;
        let (id, name) = text.trim_end().split_once(' ')?;
        Some((id.to_owned(), name.to_owned()))
    }

    /// Records the current job for [`RunDir::of_job`]. If this fails, only lookup by name is affected.
    pub fn record_job(&self, name: &Name, id: &str) {
        if let Some((last, _)) = self.job().filter(|(last, _)| last != id) {
            let earlier = self.dir.join(EARLIER_DIR);
            let _ = std::fs::create_dir_all(&earlier);
            // Without a view, leave an empty marker: the job is unlisted but can be found by ID.
            let _ = std::fs::rename(self.dir.join("view.json"), earlier.join(&last))
                .or_else(|_| std::fs::write(earlier.join(last), ""));
        }
        let _ = std::fs::write(self.dir.join("job"), format!("{id} {name}\n"));
    }

    /// Removes a job from the listings. If it was the latest, the previous job becomes the latest.
    pub fn forget(&self, id: &str) -> std::io::Result<()> {
        let earlier = self.dir.join(EARLIER_DIR);
        if self.has_earlier_job(id) {
            return std::fs::remove_file(earlier.join(id));
        }
        let is_pipeline = self.is_pipeline();
        let views = Vec::from_iter(self.saved_views().filter(|it| is_run(it) == is_pipeline));
        let jobs = views
            .iter()
            .filter_map(|view| view["id"].as_str().zip(view["name"].as_str()));
        let Some((previous, name)) = jobs.max() else {
            // The jobs of a pipeline outlive its last run.
            let files = ["job", "view.json", "unfinished"].map(|name| self.dir.join(name));
            for file in files.iter().filter(|_| is_pipeline) {
                prism_fs::if_found(std::fs::remove_file(file))?;
            }
            return Ok(());
        };
        std::fs::rename(earlier.join(previous), self.dir.join("view.json"))?;
        std::fs::write(self.dir.join("job"), format!("{previous} {name}\n"))?;
        // Otherwise the previous job's result would count as not yet shown. The marker is usually absent.
        let _ = std::fs::remove_file(self.dir.join("unfinished"));
        Ok(())
    }

    fn watched(&self) -> PathBuf {
        self.dir.with_extension("watched")
    }

    /// Records that a server job is being watched, until its result is shown. Without the record,
    /// repeating the command reruns the job.
    pub fn watch(&self, id: &str) {
        let _ =
            std::fs::create_dir_all(&self.root).and_then(|()| std::fs::write(self.watched(), id));
    }

    /// Clears the record of a watched job once its result has been shown.
    pub fn unwatch(&self, id: &str) {
        if self.is_watched(id) {
            let _ = std::fs::remove_file(self.watched());
        }
    }

    /// Whether this user waited for the job and has not seen its result.
    pub fn is_watched(&self, id: &str) -> bool {
        std::fs::read_to_string(self.watched()).is_ok_and(|watched| watched == id)
    }

    /// The embedded node's data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join("node")
    }

    /// Whether a run was started here and has not finished.
    pub fn is_unfinished(&self) -> bool {
        self.unfinished().is_some()
    }

    /// The `prismctl run` arguments of the unfinished run, if there is one.
    pub fn unfinished(&self) -> Option<String> {
        let file = std::fs::read_to_string(self.dir.join("unfinished")).ok()?;
        Some(file.trim_end().to_owned())
    }

    /// The arguments of other runs that were killed and still have running tasks.
    pub fn orphaned_runs(&self) -> Vec<String> {
        let all = std::fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten();
        let others = all.map(|entry| entry.path()).filter(|dir| *dir != self.dir);
        let orphaned = others.filter(|dir| {
            // A locked run is still managed by the lock holder.
            let is_free = open_lock(dir).is_ok_and(|lock| lock.try_lock().is_ok());
            is_free && backend::has_running_work(&dir.join("node"))
        });
        let arguments = orphaned.map(|dir| std::fs::read_to_string(dir.join("unfinished")));
        arguments
            .map(|file| file.unwrap_or_default().trim_end().to_owned())
            .collect()
    }

    /// Locks the run for this process.
    ///
    /// # Errors
    /// Fails if another process holds the lock, or the directory cannot be created.
    pub fn lock(&self) -> Result<Lock, LocalError> {
        if let Some(lock) = self.try_lock()? {
            return Ok(lock);
        }
        // Retry once, because a process that only tests the lock holds it briefly.
        std::thread::sleep(Duration::from_millis(20));
        self.try_lock()?.ok_or_else(|| self.already_running())
    }

    /// PID of the current or last lock holder.
    pub(crate) fn holder(&self) -> Option<u32> {
        let pid = std::fs::read_to_string(self.dir.join("lock")).ok()?;
        pid.trim().parse().ok()
    }

    /// PID of the lock holder if it is suspended, as by Ctrl-Z, and so cannot respond.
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
        let (place, there) = match self.remote_host() {
            Some(host) => (
                format!(" {}", crate::endpoint::describe_remote_host(&host)),
                " there",
            ),
            None => (pid, ""),
        };
        let text = format!("this file is already running{place}; nothing was started");
        LocalError::failed(Fault::DataInUse, text).next(match self.is_pipeline() {
            true => format!(
                "follow it with `prismctl pipeline wait {job}`{there}, or stop it with Ctrl-C in its terminal"
            ),
            false => format!(
                "follow it with `prismctl job logs {job} --follow`{there}, or stop it with Ctrl-C in its terminal; --new starts another run"
            ),
        })
    }

    /// Like [`RunDir::lock`], but returns `None` if another process holds the lock.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn try_lock(&self) -> Result<Option<Lock>, LocalError> {
        let fail = |e: std::io::Error| self.fail("prepare", &e);
        point!("run.home.before_make")
            .and_then(|()| dirs::create_private(&self.dir))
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
        // Remove the endpoint left by a killed run, as another program may use that port now.
        let _ = std::fs::remove_file(self.dir.join("api"));
        Ok(Some(Lock { _file: file }))
    }

    /// Marks the run as unfinished until [`RunDir::mark_finished`] is called.
    pub fn mark_unfinished(&self, arguments: &str) -> Result<(), LocalError> {
        let text = format!("{arguments}\n");
        self.note_working_directory();
        point!("run.home.before_mark")
            .and_then(|()| std::fs::write(self.dir.join("unfinished"), text))
            .and_then(|()| point!("run.home.after_mark"))
            .map_err(|e| self.fail("mark", &e))
    }

    /// Removes the unfinished marker.
    pub fn mark_finished(&self) -> Result<(), LocalError> {
        point!("run.home.before_finish")
            .and_then(|()| std::fs::remove_file(self.dir.join("unfinished")))
            .and_then(|()| point!("run.home.after_finish"))
            .map_err(|e| self.fail("mark", &e))
    }

    pub(crate) fn fail(&self, action: &str, e: &std::io::Error) -> LocalError {
        LocalError::failed(
            Fault::DataDir,
            format!(
                "cannot {action} the run directory {}: {e}",
                self.dir.display()
            ),
        )
        .next(
            match dirs::dangling_link(&self.dir).or_else(|| dirs::ownership_problem(&self.dir)) {
                Some(cause) => format!("{cause}; or choose another directory with XDG_STATE_HOME"),
                None => "choose another directory with XDG_STATE_HOME".to_owned(),
            },
        )
    }
}

/// Subdirectory with the cached views of earlier jobs, named by job ID.
const EARLIER_DIR: &str = "earlier";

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
    fn the_lock_is_exclusive_and_its_error_names_the_holder() {
        let dir = tempfile::tempdir().unwrap();
        let run_dir = RunDir::under(dir.path().to_owned(), &"ab".repeat(32));
        let lock = run_dir.lock().unwrap();
        let error = run_dir.lock().unwrap_err();
        assert!(
            error
                .message
                .contains(&format!("pid {}", std::process::id())),
            "{error:?}"
        );
        drop(lock);
        assert!(run_dir.lock().is_ok());
    }

    #[test]
    fn a_run_is_unfinished_until_it_is_marked() {
        let dir = tempfile::tempdir().unwrap();
        let run_dir = RunDir::under(dir.path().to_owned(), &"cd".repeat(32));
        let _lock = run_dir.lock().unwrap();
        assert!(!run_dir.is_unfinished());
        run_dir.mark_unfinished("x.yaml").unwrap();
        assert!(run_dir.is_unfinished());
        run_dir.mark_finished().unwrap();
        assert!(!run_dir.is_unfinished());
    }
}
