//! `prismd end`: stops work left running by a stopped server or worker. Runs before Prism is uninstalled,
//! while the binaries needed to stop that work still exist.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use prism_runtime::Runtime;
use prism_sandbox::{Config, FileOp, Helpers, ProcessRuntime};
use prism_server::EndOptions;

/// Lock files that a running server or worker holds in its data directory.
const LOCKS: [&str; 2] = ["store/lock", "node.lock"];

/// The reason that work was not stopped, with a message for the user.
pub(crate) enum EndError {
    DaemonRunning(String),
    Failed(String),
}

impl From<String> for EndError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// Stops all work in these data directories and returns the number of runs stopped. Skips
/// directories with a running server or worker, which is an error if nothing else was stopped. If
/// the directories are `explicit`, each must be a data directory.
pub(crate) fn end(
    (directories, explicit): &(Vec<PathBuf>, bool),
    remove: bool,
) -> Result<usize, EndError> {
    if remove {
        check_disk_owners(directories)?;
    }
    let mut stopped = None;
    let mut running = None;
    for data in directories {
        let supervisor = data.join("supervisor");
        if !supervisor.join("supervisor.lock").exists() {
            if *explicit {
                return Err(format!(
                    "{} is not the data directory of a server or worker; nothing was stopped",
                    data.display()
                )
                .into());
            }
            continue;
        }
        if has_running_daemon(data) {
            running = Some(data.display());
            continue;
        }
        let _locks = lock_out_daemon(data);
        let runtime = open_for_shutdown(data)?;
        let known = runtime.observe().map_err(|e| e.to_string())?;
        let live = known.iter().filter(|run| run.exited.is_none()).count();
        let user_namespace = runtime.user_namespace();
        let files = Helpers::default();
        if remove {
            // Start the helper now, because it must join the supervisor's user namespace while that still exists.
            let no_op = FileOp::Discard(data.join("worker/scratch/none"));
            let _ = files.run(user_namespace.as_deref(), &no_op);
        }
        let report = |line: &str| {
            // Standard error may be closed.
            let _ = writeln!(std::io::stderr(), "{line}");
        };
        let external = stop_all(data, Some(&*runtime), remove, &report)?;
        if remove {
            discard_files(data, &files, user_namespace.as_deref())?;
        }
        stopped = Some(stopped.unwrap_or(0) + live + external);
    }
    match (stopped, running) {
        (None | Some(0), Some(data)) => Err(EndError::DaemonRunning(format!(
            "the server or worker using {data} is running and would restart its work: stop it first; its work was not stopped"
        ))),
        _ => Ok(stopped.unwrap_or(0)),
    }
}

/// Stops the work of a server that was removed from its cluster. Its files stay.
pub(crate) fn after_removal(data: &Path) {
    let runtime = open_for_shutdown(data);
    let supervisor = runtime
        .as_ref()
        .ok()
        .map(|runtime| &**runtime as &dyn Runtime);
    let stopped = stop_all(data, supervisor, false, &|line| tracing::info!("{line}"));
    if let Some(why) = stopped.err().or(runtime.err()) {
        tracing::warn!(
            why,
            "work on this node is still running; stop it with: prismd end"
        );
    }
}

/// Returns how many Docker containers and libvirt VMs were running.
fn stop_all(
    data: &Path,
    supervisor: Option<&dyn Runtime>,
    remove: bool,
    report: &(dyn Fn(&str) + Sync),
) -> Result<usize, String> {
    let options = EndOptions {
        external: true,
        remove,
        force_kill: &AtomicBool::new(false),
        report,
        warn: report,
    };
    let external = prism_server::end_workloads(data, supervisor, options);
    if let Some(supervisor) = supervisor {
        supervisor.shutdown();
    }
    // The proxy stops last, but also when an engine is unreachable.
    prism_daemon::end_proxy(data)?;
    external
}

/// A daemon that started during a long stop would restart the work and then lose its supervisor.
/// The locks are shared, so that a second `prismd end` can wait for the same work.
fn lock_out_daemon(data: &Path) -> Vec<File> {
    LOCKS
        .iter()
        .filter_map(|lock| File::open(data.join(lock)).ok())
        .filter(|file| file.try_lock_shared().is_ok())
        .collect()
}

/// Refuses to delete VM disks that a data directory outside `directories` has taken over.
fn check_disk_owners(directories: &[PathBuf]) -> Result<(), String> {
    let workers = Vec::from_iter(
        directories
            .iter()
            .filter_map(|data| data.join("worker").canonicalize().ok()),
    );
    for data in directories {
        if let Some(owner) = prism_daemon::other_disk_owner(&data.join("worker"))
            && !workers.contains(&owner)
        {
            return Err(format!(
                "{0} shares its VM disks with {1}, which used them last; nothing was removed; delete {0} with rm to keep the disks",
                data.display(),
                owner.parent().unwrap_or(&owner).display()
            ));
        }
    }
    Ok(())
}

fn open_for_shutdown(data: &Path) -> Result<std::sync::Arc<ProcessRuntime>, String> {
    let mut config = Config::new(data.join("supervisor"), Box::new(|_| {}));
    config.shutdown_only = true;
    ProcessRuntime::open(config).map_err(|e| e.to_string())
}

/// Deletes the runs' files. Some are owned by other UIDs, so this user could not delete them without Prism.
fn discard_files(
    data: &Path,
    files: &Helpers,
    user_namespace: Option<&Path>,
) -> Result<(), String> {
    prism_daemon::remove_all_disks(&data.join("worker"))
        .map_err(|e| format!("the work was stopped, but a VM disk could not be removed: {e}"))?;
    for dir in ["worker", "images"].map(|name| data.join(name)) {
        let removed = files.run(user_namespace, &FileOp::Discard(dir));
        removed.map_err(|e| {
            format!("the work was stopped, but some of its files could not be removed: {e}")
        })?;
    }
    Ok(())
}

/// Warns about work left running in this user's default data directories, other than `own`. This
/// node does not account for that work and assumes that the machine is idle.
pub(crate) fn warn_of_abandoned_work(own: &Path, default_dirs: &[PathBuf]) {
    for data in default_dirs
        .iter()
        .filter(|data| *data != own && !has_running_daemon(data))
    {
        if prism_sandbox::has_running_work(&data.join("supervisor")) {
            tracing::warn!(
                "a previous server or worker on this machine left work running, which this node does not account for; stop it with: prismd end --data-dir={}",
                data.display()
            );
        }
    }
}

/// Adds every data directory in which this user's work is running without its server or worker.
pub(crate) fn add_abandoned(known: &mut Vec<PathBuf>) {
    for supervisor in prism_sandbox::supervised_directories() {
        let data = supervisor
            .parent()
            .filter(|_| supervisor.ends_with("supervisor"));
        match data.filter(|data| !known.iter().any(|k| k == data)) {
            Some(data) if has_running_daemon(data) => {
                // Standard error may be closed.
                let _ = writeln!(
                    std::io::stderr(),
                    "skipping {}: its server or worker is running",
                    data.display()
                );
            }
            other => known.extend(other.map(Path::to_owned)),
        }
    }
}

/// Whether a server or worker is running in this data directory.
pub(crate) fn has_running_daemon(data: &Path) -> bool {
    LOCKS
        .iter()
        .any(|lock| prism_fs::is_locked(&data.join(lock)))
}
