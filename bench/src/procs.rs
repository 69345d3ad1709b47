//! Processes, mounts and cgroups of one node, as the kernel shows them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::stats::round;

/// Mount point of the cgroup hierarchies.
const CGROUPS: &str = "/sys/fs/cgroup";

/// The PIDs of the supervisor that uses `data_dir` and of its descendants.
pub fn of_node(data_dir: &Path) -> Vec<u32> {
    with_descendants(|pid| supervises(pid, data_dir))
}

/// The matching processes and their descendants.
pub fn with_descendants(is_root: impl Fn(u32) -> bool) -> Vec<u32> {
    let parents: Vec<(u32, u32)> = pids()
        .into_iter()
        .filter_map(|p| Some((p, parent(p)?)))
        .collect();
    let mut found: BTreeSet<u32> = parents
        .iter()
        .map(|(pid, _)| *pid)
        .filter(|pid| is_root(*pid))
        .collect();
    loop {
        let before = found.len();
        for (pid, parent) in &parents {
            if found.contains(parent) {
                found.insert(*pid);
            }
        }
        if found.len() == before {
            return found.into_iter().collect();
        }
    }
}

fn supervises(pid: u32, data_dir: &Path) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut words = line.split(|b| *b == 0).skip(1);
    words.next() == Some(b"supervise")
        && words
            .next()
            .is_some_and(|dir| dir.starts_with(data_dir.as_os_str().as_bytes()))
}

fn pids() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|e| e.file_name().to_str()?.parse().ok())
        .collect()
}

/// The fields of `/proc/PID/stat` after the command name, which can contain any character.
fn stat(pid: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let rest = text.rsplit_once(") ")?.1;
    Some(rest.split(' ').map(str::to_owned).collect())
}

fn parent(pid: u32) -> Option<u32> {
    stat(pid)?.get(1)?.parse().ok()
}

/// CPU time used by a process, in clock ticks.
pub fn ticks(pid: u32) -> u64 {
    let fields = stat(pid).unwrap_or_default();
    let field = |at: usize| {
        fields
            .get(at)
            .and_then(|f| f.parse::<u64>().ok())
            .unwrap_or(0)
    };
    field(11) + field(12)
}

/// Desired open-file limit for this process and for the server, which inherits it.
const OPEN_FILES_MAX: u64 = 65_536;

/// Raises the open-file limit as far as the host allows, because benchmarks open many sockets.
pub fn raise_open_file_limit() -> Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let rlimit = |max: Option<u64>| Rlimit {
        current: max,
        maximum: max,
    };
    // Only root can raise the hard limit.
    let desired = limit
        .maximum
        .map(|hard_limit| hard_limit.max(OPEN_FILES_MAX));
    let raised = setrlimit(Resource::Nofile, rlimit(desired));
    Ok(raised.or_else(|_| setrlimit(Resource::Nofile, rlimit(limit.maximum)))?)
}

/// Measures a process's CPU use over an interval, in percent of one CPU.
pub struct CpuMeter {
    pid: u32,
    started: Instant,
    ticks: u64,
}

impl CpuMeter {
    pub fn start(pid: u32) -> Self {
        Self {
            pid,
            started: Instant::now(),
            ticks: ticks(pid),
        }
    }

    pub fn percent(&self) -> f64 {
        let ticks = ticks(self.pid).saturating_sub(self.ticks) as f64;
        let used = ticks / rustix::param::clock_ticks_per_second() as f64;
        round(100.0 * used / self.started.elapsed().as_secs_f64())
    }
}

/// `prismd` trims its heap one second after it starts. A baseline for memory growth must wait this long.
pub const STARTUP_TRIM_WAIT: Duration = Duration::from_secs(2);

/// Resident anonymous and shared memory in KiB, or 0 if the process has exited. Use this to measure growth:
/// RSS also counts file pages, which come and go regardless of the work that is measured.
pub fn anonymous_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    parse_anonymous_kib(&status)
}

fn parse_anonymous_kib(status: &str) -> u64 {
    field_kib(status, "RssAnon:").unwrap_or(0) + field_kib(status, "RssShmem:").unwrap_or(0)
}

/// Resident memory in KiB, for absolute footprints.
pub fn rss_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    field_kib(&status, "VmRSS:").unwrap_or(0)
}

/// A field of `/proc/PID/smaps_rollup`, such as `Pss:`, in KiB.
pub fn rollup_kib(pid: u32, field: &str) -> u64 {
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    field_kib(&rollup, field).unwrap_or(0)
}

/// Reads a line such as `VmRSS: 12 kB`.
pub fn field_kib(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The distinct namespaces of these processes.
pub fn namespaces(pids: &[u32]) -> BTreeSet<PathBuf> {
    let namespaces_of = |pid: &u32| {
        let dir = fs::read_dir(format!("/proc/{pid}/ns"))
            .into_iter()
            .flatten()
            .flatten();
        dir.filter_map(|e| fs::read_link(e.path()).ok())
            .collect::<Vec<_>>()
    };
    pids.iter().flat_map(namespaces_of).collect()
}

/// Counts the mounts whose source or mount point is under `dir`, as seen by this process and by `pids`.
pub fn mounts(dir: &Path, pids: &[u32]) -> u64 {
    let needle = dir.display().to_string();
    let count = |pid: String| {
        let table = fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
        table.lines().filter(|l| l.contains(&needle)).count() as u64
    };
    count("self".to_owned()) + pids.iter().map(|pid| count(pid.to_string())).sum::<u64>()
}

/// Lists the node cgroups (`…/prism/<instance>`) in every hierarchy.
pub fn node_cgroups() -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    let mut pending = vec![PathBuf::from(CGROUPS)];
    while let Some(dir) = pending.pop() {
        let holds_instances = dir.file_name().is_some_and(|n| n == "prism");
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            if !entry.file_type().is_ok_and(|t| t.is_dir()) {
                continue;
            }
            if holds_instances {
                found.insert(entry.path());
            } else {
                pending.push(entry.path());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_memory_excludes_file_pages() {
        let status = "VmRSS:\t 932 kB\nRssAnon:\t 30 kB\nRssFile:\t 900 kB\nRssShmem:\t 2 kB\n";
        assert_eq!(parse_anonymous_kib(status), 32);
    }
}
