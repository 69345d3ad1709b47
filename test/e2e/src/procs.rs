//! Uses `/proc` to find and stop the processes that belong to a test directory. Never touches other processes.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process};

/// Identifies a process, even if its PID is later reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    /// The process ID.
    pub pid: u32,
    /// Start time, in clock ticks since boot.
    pub started: u64,
}

impl Process {
    /// Looks up a PID. Returns `None` if there is no such process or it has exited.
    pub fn from_pid(pid: u32) -> Option<Self> {
        let stat = stat(pid)?;
        let has_exited = stat.starts_with('Z') || stat.starts_with('X');
        let started = stat.split(' ').nth(19)?.parse().ok()?;
        (!has_exited).then_some(Self { pid, started })
    }

    /// Whether the process is still running.
    pub fn is_alive(self) -> bool {
        Self::from_pid(self.pid) == Some(self)
    }
}

/// Returns all descendants of a process, except those that have been reparented elsewhere.
pub fn descendants(pid: u32) -> Vec<Process> {
    let all: Vec<(u32, u32)> = pids()
        .into_iter()
        .filter_map(|p| Some((p, parent(p)?)))
        .collect();
    let mut family = vec![pid];
    let mut next = 0;
    while next < family.len() {
        let ancestor = family[next];
        family.extend(all.iter().filter(|(_, p)| *p == ancestor).map(|(p, _)| *p));
        next += 1;
    }
    family[1..]
        .iter()
        .filter_map(|p| Process::from_pid(*p))
        .collect()
}

/// Finds the top-level supervisor process of a data directory.
pub fn supervisor(data: &Path) -> Option<Process> {
    let directory = data.join("supervisor");
    let is_supervisor = |pid: u32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let mut words = line.split(|b| *b == 0).skip(1);
        words.next() == Some(b"supervise") && words.next() == Some(directory.as_os_str().as_bytes())
    };
    // Forked children share the supervisor's command line until they exec.
    let found: Vec<u32> = pids()
        .into_iter()
        .filter(|pid| is_supervisor(*pid))
        .collect();
    let first = found
        .iter()
        .filter(|pid| parent(**pid).is_some_and(|p| !found.contains(&p)));
    first.filter_map(|pid| Process::from_pid(*pid)).next()
}

/// Whether a process is running. Zombies count as dead.
pub fn alive(pid: u32) -> bool {
    let Some(id) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
        return false;
    };
    test_kill_process(id).is_ok() && !is_zombie(pid)
}

/// Sends SIGKILL to a process.
pub fn kill(pid: u32) {
    if let Some(id) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // The process may have exited already.
        let _ = kill_process(id, Signal::KILL);
    }
}

/// Thaws the sandbox that contains a process. Under cgroup v1, SIGKILL has no effect until then.
pub fn thaw(pid: u32) {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    let freezer = groups.lines().find_map(|line| line.split_once(":freezer:"));
    if let Some((_, group)) = freezer.filter(|(_, group)| group.contains("/prism/")) {
        let state = format!("/sys/fs/cgroup/freezer{group}/freezer.state");
        // The cgroup may already be gone.
        let _ = fs::write(state, "THAWED");
    }
}

/// Sends SIGKILL to a process group.
pub fn kill_group(leader: u32) {
    if let Some(id) = i32::try_from(leader).ok().and_then(Pid::from_raw) {
        // The group may have exited already.
        let _ = kill_process_group(id, Signal::KILL);
    }
}

/// Finds processes that have `directory` in their arguments, environment or private mounts.
/// Includes their descendants, sorted by PID.
pub fn using_dir(directory: &Path) -> Vec<u32> {
    let all = pids();
    let own_namespace = fs::read_link("/proc/self/ns/mnt").ok();
    let own_pid = std::process::id();
    let needle = directory.as_os_str().as_bytes();
    let mut found: BTreeSet<u32> = all
        .iter()
        .copied()
        .filter(|pid| *pid != own_pid && !is_zombie(*pid))
        .filter(|pid| {
            let mentions_dir = |file: &str| {
                let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
                bytes.windows(needle.len()).any(|w| w == needle)
            };
            let in_other_namespace =
                fs::read_link(format!("/proc/{pid}/ns/mnt")).ok() != own_namespace;
            mentions_dir("cmdline")
                || mentions_dir("environ")
                || (in_other_namespace && mentions_dir("mountinfo"))
        })
        .collect();
    loop {
        let children: Vec<u32> = all
            .iter()
            .copied()
            .filter(|pid| !found.contains(pid) && !is_zombie(*pid))
            .filter(|pid| parent(*pid).is_some_and(|p| found.contains(&p)))
            .collect();
        if children.is_empty() {
            return found.into_iter().collect();
        }
        found.extend(children);
    }
}

/// The PID and command line of a process, for failure messages.
pub fn describe(pid: u32) -> String {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes).replace('\0', " ");
    format!("{pid} {}", text.trim())
}

fn pids() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|e| e.file_name().to_str()?.parse().ok())
        .collect()
}

/// The fields of `/proc/PID/stat` after the command name, which may contain any character.
fn stat(pid: u32) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(text.rsplit_once(") ")?.1.to_owned())
}

fn is_zombie(pid: u32) -> bool {
    stat(pid).is_none_or(|s| s.starts_with('Z') || s.starts_with('X'))
}

fn parent(pid: u32) -> Option<u32> {
    stat(pid)?.split(' ').nth(1)?.parse().ok()
}
