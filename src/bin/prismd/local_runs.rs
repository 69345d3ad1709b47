//! Forwards shutdown to local `prismctl run` processes in the same container. The container engine signals
//! only the main process and kills the others when it exits.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::container_init;

/// Slightly longer than the time that the runs' tasks get to save their work.
const EXIT_TIMEOUT: Duration = Duration::from_secs(9);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends SIGTERM to the local runs.
pub(crate) fn signal() {
    for pid in run_pids() {
        // The process may have exited already.
        let _ = kill_process(pid, Signal::TERM);
    }
}

/// Waits for the local runs to exit, up to a timeout.
pub(crate) fn wait() {
    let started = Instant::now();
    while !run_pids().is_empty() && started.elapsed() < EXIT_TIMEOUT {
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn run_pids() -> Vec<Pid> {
    if !container_init::is_main_process() {
        return Vec::new();
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter(|process| is_local_run(&process.path()))
        .filter_map(|process| Pid::from_raw(process.file_name().to_str()?.parse().ok()?))
        .collect()
}

/// Whether a process is a local run in this container. A `prismctl` that follows a server job has
/// no store, and would cancel that job if signalled. In a pod, processes of other containers are
/// visible too.
fn is_local_run(process: &Path) -> bool {
    let mount_namespace = |proc_dir: &Path| fs::read_link(proc_dir.join("ns/mnt")).ok();
    let has_store = || {
        let open = fs::read_dir(process.join("fd"))
            .into_iter()
            .flatten()
            .flatten();
        open.filter_map(|fd| fs::read_link(fd.path()).ok())
            .any(|file| file.ends_with("node/store/lock"))
    };
    fs::read(process.join("comm")).is_ok_and(|name| name == b"prismctl\n")
        && mount_namespace(process) == mount_namespace(Path::new("/proc/self"))
        && has_store()
}
