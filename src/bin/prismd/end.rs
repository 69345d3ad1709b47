//! `prismd end`: stops work left running by a stopped server or worker. Runs before Prism is uninstalled,
//! while the binaries needed to stop that work still exist.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use prism_runtime::Runtime;
use prism_sandbox::{Config, FileOp, Helpers, ProcessRuntime};
use prism_server::EndOptions;

/// What a running server or worker holds in its directory.
const LOCKS: [&str; 2] = ["store/lock", "node.lock"];

/// Why not, for people.
pub(crate) enum NotEnded {
    Served(String),
    Failed(String),
}

impl From<String> for NotEnded {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// Ends all runs of these data directories; answers how many there were. Where a server or worker is running it is left alone, which is
/// an error if there is nothing else or if the directory was `named`.
pub(crate) fn end(
    (directories, named): &(Vec<PathBuf>, bool),
    removes: bool,
) -> Result<usize, NotEnded> {
    if removes {
        check_disk_owners(directories)?;
    }
    let mut ended = None;
    let mut running = None;
    for data in directories {
        let supervisor = data.join("supervisor");
        if !supervisor.join("supervisor.lock").exists() {
            if *named {
                return Err(format!(
                    "{} is not the data directory of a server or worker; nothing was stopped",
                    data.display()
                )
                .into());
            }
            continue;
        }
        if is_served(data) {
            running = Some(data.display());
            continue;
        }
        let _locks = keep_daemon_out(data);
        let runtime = only_to_end(data)?;
        let known = runtime.observe().map_err(|e| e.to_string())?;
        let live = known.iter().filter(|run| run.exited.is_none()).count();
        let users = runtime.user_namespace();
        let files = Helpers::default();
        if removes {
            // Begins the helper, which has to come into the supervisor's namespace of users while there is one.
            let nothing = FileOp::Discard(data.join("worker/scratch/none"));
            let _ = files.run(users.as_deref(), &nothing);
        }
        let report = |line: &str| {
            let _nobody_reads = writeln!(std::io::stderr(), "{line}");
        };
        let external = stop_all(data, Some(&*runtime), removes, &report)?;
        if removes {
            discard_files(data, &files, users.as_deref())?;
        }
        ended = Some(ended.unwrap_or(0) + live + external);
    }
    match (ended, running) {
        (None | Some(0), Some(data)) => Err(NotEnded::Served(format!(
            "the server or worker using {data} is running and would restart its work: stop it first; its work was not stopped"
        ))),
        _ => Ok(ended.unwrap_or(0)),
    }
}

/// Stops the work of a server that was removed from its cluster. Its files stay.
pub(crate) fn after_removal(data: &Path) {
    let runtime = only_to_end(data);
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
        hurry: &AtomicBool::new(false),
        report,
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
fn keep_daemon_out(data: &Path) -> Vec<File> {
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

fn only_to_end(data: &Path) -> Result<std::sync::Arc<ProcessRuntime>, String> {
    let mut config = Config::new(data.join("supervisor"), Box::new(|_| {}));
    config.shutdown_only = true;
    ProcessRuntime::open(config).map_err(|e| e.to_string())
}

/// Removes what the runs had for files. Some belong to other numbers than this account's, which could not remove them without Prism.
fn discard_files(data: &Path, files: &Helpers, users: Option<&Path>) -> Result<(), String> {
    prism_daemon::remove_all_disks(&data.join("worker"))
        .map_err(|e| format!("the work was stopped, but a VM disk could not be removed: {e}"))?;
    for place in ["worker", "images"].map(|name| data.join(name)) {
        let removed = files.run(users, &FileOp::Discard(place));
        removed.map_err(|e| {
            format!("the work was stopped, but some of its files could not be removed: {e}")
        })?;
    }
    Ok(())
}

/// Tells of work that servers and workers of this account at its usual places have left running, other than the one at `own`: this node does
/// not know of it, and takes the machine for free.
pub(crate) fn warn_of_others(own: &Path, usual: &[PathBuf]) {
    for data in usual.iter().filter(|data| *data != own && !is_served(data)) {
        if prism_sandbox::still_runs(&data.join("supervisor")) {
            tracing::warn!(
                "a previous server or worker on this machine left work running, which this node does not account for; stop it with: prismd end --data-dir={}",
                data.display()
            );
        }
    }
}

/// Adds the data directories, wherever they are, in which work of this account runs without its server or worker.
pub(crate) fn add_abandoned(known: &mut Vec<PathBuf>) {
    for supervisor in prism_sandbox::supervised_directories() {
        let data = supervisor
            .parent()
            .filter(|_| supervisor.ends_with("supervisor"));
        match data.filter(|data| !known.iter().any(|k| k == data)) {
            Some(data) if is_served(data) => {
                let _nobody_reads = writeln!(
                    std::io::stderr(),
                    "skipping {}: its server or worker is running",
                    data.display()
                );
            }
            other => known.extend(other.map(Path::to_owned)),
        }
    }
}

/// Whether a server or worker runs there.
pub(crate) fn is_served(data: &Path) -> bool {
    LOCKS
        .iter()
        .any(|lock| prism_fs::is_locked(&data.join(lock)))
}
