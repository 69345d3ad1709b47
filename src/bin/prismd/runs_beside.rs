//! Forwards shutdown to local `prismctl run` processes in the same container. The container engine signals
//! only the main process and kills the others when it exits.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::container_init;

/// A little more than their tasks have to save.
const PATIENCE: Duration = Duration::from_secs(9);
const LOOK: Duration = Duration::from_millis(50);

/// Asks them to end.
pub(crate) fn signal() {
    for pid in all() {
        let _ended_meanwhile = kill_process(pid, Signal::TERM);
    }
}

/// Waits until they have.
pub(crate) fn wait() {
    let since = Instant::now();
    while !all().is_empty() && since.elapsed() < PATIENCE {
        std::thread::sleep(LOOK);
    }
}

fn all() -> Vec<Pid> {
    if !container_init::ends_all() {
        return Vec::new();
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter(|process| is_run(&process.path()))
        .filter_map(|process| Pid::from_raw(process.file_name().to_str()?.parse().ok()?))
        .collect()
}

/// One that follows a job on a server has no store, and would cancel that job. In a pod there are processes of other containers too.
fn is_run(process: &Path) -> bool {
    let mounts = |of: &Path| fs::read_link(of.join("ns/mnt")).ok();
    let has_store = || {
        let open = fs::read_dir(process.join("fd"))
            .into_iter()
            .flatten()
            .flatten();
        open.filter_map(|fd| fs::read_link(fd.path()).ok())
            .any(|file| file.ends_with("node/store/lock"))
    };
    fs::read(process.join("comm")).is_ok_and(|name| name == b"prismctl\n")
        && mounts(process) == mounts(Path::new("/proc/self"))
        && has_store()
}
