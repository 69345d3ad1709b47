//! Resource limits and accounting with cgroup v1 or v2. Cgroups are pooled with their files open
//! because creating and removing them is a large part of a sandbox's cost.

mod base;
mod claim;
mod enclosing_limits;
mod error;
mod freezer;
mod headroom;
mod v1;
mod v2;

use std::fs;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_runtime::{Capability, Limits, Usage};

pub use enclosing_limits::{SharedLimit, free_processes};
pub use error::CgroupError;
pub use freezer::Freezer;
pub use headroom::{machine_memory, memory_headroom};
pub use v1::V1;
pub use v2::V2;

/// A handle to one cgroup. Dropping it closes its files but does not remove the cgroup.
#[derive(Debug)]
pub struct Group {
    /// The cgroup's name under the instance's parent cgroup.
    pub name: String,
    /// Open control files, in a driver-specific order. Empty after [`Group::close`].
    files: Vec<OwnedFd>,
    /// Open files for joining the optional controllers that `applied` requires.
    join_files: Vec<OwnedFd>,
    /// With v1, the open CPU time counter. It is read before and after every run.
    cpu_usage: Option<OwnedFd>,
    /// The limits currently written to the cgroup.
    applied: Option<AppliedLimits>,
    /// Bytes still charged to the cgroup from earlier runs when this run started.
    inherited_bytes: u64,
    /// The kernel's OOM kill count when the run started.
    oom_kills_before: u64,
    /// The number of OOM events caused by the cgroup's own limit when the run started, if the kernel counts them.
    ooms_before: u64,
    /// The number of forks rejected by the PID limit when the run started.
    pids_rejected_before: u64,
    /// The CPU time counter when the run started.
    cpu_us_before: Option<u64>,
    /// Whether new processes join the v1 freezer hierarchy.
    joins_freezer: bool,
}

impl Group {
    /// The cgroup's CPU counter when the current run started, in microseconds.
    pub fn cpu_us_at_start(&self) -> Option<u64> {
        self.cpu_us_before
    }

    /// Copies the applied limits and counter baselines from another handle to the same cgroup.
    pub fn copy_limits_from(&mut self, other: &Self) {
        self.applied = other.applied;
        self.joins_freezer = other.joins_freezer;
        self.oom_kills_before = other.oom_kills_before;
        self.cpu_us_before = other.cpu_us_before;
        self.ooms_before = other.ooms_before;
        self.pids_rejected_before = other.pids_rejected_before;
    }

    /// Bytes charged to the cgroup when its limits were last applied.
    pub fn inherited_bytes(&self) -> u64 {
        self.inherited_bytes
    }

    /// Whether its files are open.
    pub fn is_open(&self) -> bool {
        !self.files.is_empty()
    }

    /// Closes the control files. Later operations look the cgroup up by name.
    pub fn close(&mut self) {
        self.files = Vec::new();
        self.join_files = Vec::new();
        self.cpu_usage = None;
    }
}

/// A cgroup's limits: millicores, memory in bytes, PIDs and I/O in bytes per second.
type AppliedLimits = (u64, u64, u32, u64);

fn to_applied_limits(limits: &Limits) -> AppliedLimits {
    (
        u64::from(limits.cpu.0),
        limits.memory.0,
        limits.pids,
        limits.io_bytes_per_s,
    )
}

/// A cgroup's counters at the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CgroupOutcome {
    /// Peak memory usage in bytes, if available.
    pub peak: Option<u64>,
    /// The part of `peak` that earlier runs left in the cgroup as cached files.
    pub inherited: u64,
    /// Whether the OOM killer killed a process in the cgroup during the run.
    pub out_of_memory: bool,
    /// Whether the cgroup is known to have stayed within its own memory limit. An OOM kill was then
    /// caused by the host's memory or an ancestor's limit.
    pub within_limit: bool,
    /// Number of processes and threads that the PID limit rejected during the run.
    pub pids_refused: u64,
}

/// Operations that differ between cgroup v1 and v2.
pub trait Driver {
    /// Creates a cgroup, or opens it if it exists.
    fn create(&self, name: &str) -> io::Result<Group>;

    /// Writes the limits that have changed and resets the per-run counters.
    ///
    /// # Errors
    /// Names the limit that could not be set.
    fn apply(&self, group: &mut Group, limits: &Limits) -> Result<(), CgroupError>;

    /// The directory descriptor for `CLONE_INTO_CGROUP`, if supported.
    fn clone_into<'a>(&self, group: &'a Group) -> Option<BorrowedFd<'a>>;

    /// The files to which a process writes "0" to join the cgroup, if it was not cloned into it.
    fn join_files<'a>(&self, group: &'a Group) -> Vec<BorrowedFd<'a>>;

    /// Opens the additional files that [`Driver::join_files`] needs for limits written through another
    /// handle to the cgroup.
    fn open_join_files(&self, group: &mut Group) -> io::Result<()>;

    /// Total number of OOM kills over the cgroup's lifetime.
    fn oom_kills(&self, group: &Group) -> u64;

    /// Whether an OOM kill has occurred since the run started.
    fn was_oom_killed(&self, group: &Group) -> bool {
        self.oom_kills(group) > group.oom_kills_before
    }

    /// Total number of OOM events caused by the cgroup's own limit, if the kernel counts them.
    fn oom_events(&self, _group: &Group) -> Option<u64> {
        None
    }

    /// Total number of processes and threads rejected by the cgroup's PID limit.
    fn pids_rejected(&self, group: &Group) -> u64;

    /// Reads the counters of a finished run.
    fn outcome(&self, group: &Group) -> CgroupOutcome;

    /// Current resource usage of an active cgroup.
    fn usage(&self, name: &str) -> Usage;

    /// Paging statistics of an active cgroup.
    fn paging(&self, name: &str) -> Option<PagingStats>;

    /// Whether processes can be pinned to CPUs.
    fn can_pin(&self) -> bool;

    /// The kernel's count of the cgroup's CPU time, in microseconds.
    fn cpu_counter(&self, name: &str) -> Option<u64>;

    /// Like [`Driver::cpu_counter`], but uses the group's open files to avoid the path lookup.
    fn group_cpu_counter(&self, group: &Group) -> Option<u64>;

    /// CPU time since the run started. Unlike the counters of processes, it includes children that
    /// nobody waited for.
    fn run_cpu_us(&self, group: &Group) -> Option<u64> {
        let before = group.cpu_us_before?;
        self.group_cpu_counter(group)?.checked_sub(before)
    }

    /// Total CPU time used by the cgroup. Without kernel CPU accounting, some exited processes are
    /// not included.
    fn cpu_time(&self, name: &str) -> Duration {
        Duration::from_micros(self.cpu_counter(name).unwrap_or_else(|| {
            let pids = self.processes(name).into_iter();
            pids.map(|pid| crate::procfs::usage(pid.cast_unsigned()).0)
                .sum()
        }))
    }

    /// Pins the cgroup's current and future processes to `cpus`.
    ///
    /// # Errors
    /// Some processes may already be pinned when an error is returned.
    fn pin(&self, name: &str, cpus: &[usize]) -> io::Result<()>;

    /// Whether all of the cgroup's processes are pinned to `cpus`.
    fn is_pinned(&self, name: &str, cpus: &[usize]) -> bool;

    /// Undoes [`Driver::pin`].
    fn unpin(&self, name: &str);

    /// The PIDs in a cgroup, in this process's PID namespace.
    fn processes(&self, name: &str) -> Vec<i32>;

    /// Cheaply checks whether the cgroup has no processes. May return false for an empty cgroup.
    fn is_empty(&self, group: &Group) -> bool;

    /// Sets whether the next run in an empty group needs [`Driver::freezer`].
    ///
    /// # Errors
    /// The group cannot be joined any more.
    fn set_freezable(&self, _group: &mut Group, _freezable: bool) -> io::Result<()> {
        Ok(())
    }

    /// The freezer that covers all of the group's processes, if there is one.
    fn freezer(&self, group: &Group) -> Option<Freezer>;

    /// Kills all processes in the cgroup. Returns true if none remain.
    fn kill(&self, name: &str) -> bool;

    /// Removes the cgroup's directories. Does nothing if it still has processes.
    fn remove(&self, name: &str);

    /// Names of the instance's cgroups, including those created by earlier supervisors.
    fn names(&self) -> Vec<String>;

    /// The instance's parent cgroup. With v1, this is the one in the memory hierarchy.
    fn parent(&self) -> &Path;

    /// Bytes of tmpfs and shared memory charged to a cgroup. The kernel cannot reclaim these.
    fn shmem_bytes(&self, group: &Group) -> u64 {
        let counts = read(&self.parent().join(&group.name).join("memory.stat"));
        counts.and_then(|text| field(&text, "shmem")).unwrap_or(0)
    }

    /// Drivers for the other instances that have a sibling parent cgroup, locked or not.
    fn other_instances(&self) -> Vec<Box<dyn Driver>>;

    /// Removes the instance's parent group once it is empty.
    fn remove_parent(&self);

    /// Reports which controllers are available.
    fn capabilities(&self) -> Vec<Capability>;
}

/// Moves this process into the cgroups that own `files`. See [`Driver::join_files`].
pub fn join(files: &[BorrowedFd<'_>]) -> io::Result<()> {
    files
        .iter()
        .try_for_each(|file| rustix::io::write(file, b"0").map(drop))?;
    Ok(())
}

/// Moves this process out of the cgroup of the systemd service or login session that started it, so
/// that stopping that unit does not kill the supervisor. Affects only the hierarchies that systemd
/// uses to track processes.
pub fn leave_service() {
    let Ok(hierarchies) = CgroupMounts::read() else {
        return;
    };
    if let Some(root) = &hierarchies.v2 {
        base::leave_launcher_cgroup(root);
    }
    for (mount_point, options) in &hierarchies.v1 {
        if options.split(',').any(|o| o == "name=systemd") {
            let own = mount_point.join("prism");
            // Without write access, the process stays in its current cgroup.
            let _ =
                fs::create_dir_all(&own).and_then(|()| fs::write(own.join("cgroup.procs"), "0"));
        }
    }
}

/// Whether this process can create cgroups with memory limits. Also true without a v2 hierarchy,
/// since delegation would not help.
pub fn can_create_cgroups() -> bool {
    match CgroupMounts::read() {
        Ok(CgroupMounts { v2: Some(root), .. }) => base::find(&root).is_ok(),
        _ => true,
    }
}

/// Mount points of the cgroup hierarchies.
struct CgroupMounts {
    v2: Option<PathBuf>,
    /// Each v1 mount point with its mount options, which list its controllers.
    v1: Vec<(PathBuf, String)>,
}

impl CgroupMounts {
    fn read() -> io::Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo")?;
        let mut hierarchies = Self {
            v2: None,
            v1: Vec::new(),
        };
        for line in mounts.lines() {
            let Some((left, right)) = line.split_once(" - ") else {
                continue;
            };
            let Some(mount_point) = left.split(' ').nth(4) else {
                continue;
            };
            let mut right = right.split(' ');
            match right.next() {
                Some("cgroup2") => hierarchies.v2 = Some(PathBuf::from(mount_point)),
                Some("cgroup") => {
                    let options = right.nth(1).unwrap_or_default();
                    hierarchies
                        .v1
                        .push((PathBuf::from(mount_point), options.to_owned()));
                }
                _ => {}
            }
        }
        Ok(hierarchies)
    }
}

/// Detects which cgroup version has the memory controller and prepares the parent cgroup
/// `prism/<instance>`. The parent stays locked until the driver is dropped.
///
/// # Errors
/// Fails if no suitable hierarchy is writable.
pub fn detect(instance: &str) -> Result<Box<dyn Driver>, CgroupError> {
    let CgroupMounts { v1, v2 } = CgroupMounts::read()?;
    if let Some(root) = v2 {
        match V2::prepare(&root, instance) {
            Ok(driver) => return Ok(Box::new(driver)),
            Err(e) if v1.is_empty() => return Err(e),
            Err(_) => {}
        }
    }
    V1::prepare(&v1, instance).map(|driver| Box::new(driver) as Box<dyn Driver>)
}

/// An instance's parent cgroup in v2, if its supervisor was started under the same base cgroup as this process.
pub fn parent_of_v2(instance: &str) -> Option<PathBuf> {
    let base = base::find(&CgroupMounts::read().ok()?.v2?).ok()?;
    Some(base.join(base::PRISM_CGROUP).join(instance)).filter(|parent| parent.is_dir())
}

/// Removes the cgroups left by an earlier supervisor of this instance, and those of instances that
/// no longer have a supervisor.
pub fn remove_stale(driver: &dyn Driver) {
    sweep(driver);
    claim::remove_abandoned(driver);
}

/// Kills and removes every group of an instance that an earlier supervisor left behind. Bounded in time.
fn sweep(driver: &dyn Driver) {
    for _ in 0..500 {
        let names = driver.names();
        if names.is_empty() {
            return;
        }
        let mut busy = false;
        for name in &names {
            if driver.kill(name) {
                driver.remove(name);
            } else {
                busy = true;
            }
        }
        if busy {
            // Killed processes take a moment to exit, and there is no notification to wait for.
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// The consequence of a missing cpuset controller, for the capability report.
const NO_CPUSET_IMPACT: &str =
    "tasks that saturate their CPU limit are not pinned to separate CPUs";

/// Formats sorted CPU numbers in the kernel's list format, such as `0,2-4`.
fn format_cpu_list(cpus: &[usize]) -> String {
    let runs = cpus.chunk_by(|a, b| a + 1 == *b);
    let text = |run: &[usize]| match run {
        [one] => one.to_string(),
        [first, .., last] => format!("{first}-{last}"),
        [] => String::new(),
    };
    runs.map(text).collect::<Vec<_>>().join(",")
}

/// Converts millicores to a CFS quota and period, in microseconds. The period is short so that a
/// run bursting on all CPUs delays its neighbours only briefly. The kernel's minimum quota is 1 ms.
///
/// Whole CPUs use a long period. The kernel accounts in ticks and slices of several milliseconds,
/// so a short period throttles a single thread with a dedicated CPU for 7% of the time.
fn quota(milli: u64) -> (u64, u64) {
    let period = if milli < 100 || milli.is_multiple_of(1_000) {
        100_000
    } else {
        10_000
    };
    ((milli * period / 1_000).max(1_000), period)
}

fn read(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

/// Reads the first 512 bytes of an open control file with one system call.
fn read_at_start(file: BorrowedFd<'_>) -> Option<String> {
    let mut buffer = [0u8; 512];
    let n = rustix::io::pread(file, &mut buffer, 0).ok()?;
    String::from_utf8(buffer[..n].to_vec()).ok()
}

fn read_number(path: &Path) -> Option<u64> {
    read(path)?.trim().parse().ok()
}

/// Counters from `memory.stat`.
#[derive(Clone, Copy, Debug)]
pub struct PagingStats {
    /// Bytes of memory not backed by a file on disk.
    pub unreclaimable: u64,
    /// Total number of major page faults.
    pub major_faults: u64,
}

impl PagingStats {
    /// Reads `memory.stat`. `anonymous` is this cgroup version's key for anonymous memory.
    fn read(group: &Path, anonymous: &str) -> Option<Self> {
        let text = read(&group.join("memory.stat"))?;
        Some(Self {
            unreclaimable: field(&text, anonymous)? + field(&text, "shmem")?,
            major_faults: field(&text, "pgmajfault")?,
        })
    }
}

/// Finds the value of `key` in lines of the form `key value`.
fn field(text: &str, key: &str) -> Option<u64> {
    text.lines()
        .find_map(|l| l.strip_prefix(key)?.strip_prefix(' ')?.trim().parse().ok())
}

fn read_processes(path: &Path) -> Vec<i32> {
    read(path)
        .unwrap_or_default()
        .lines()
        .filter_map(|l| l.parse().ok())
        .collect()
}

fn kill_all(processes: &[i32]) {
    for pid in processes {
        let _ = prism_sys::process::kill(*pid, libc::SIGKILL);
    }
}

fn subdirectories(path: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter(|e| e.file_type().is_ok_and(|t| t.is_dir()))
        .filter_map(|e| e.file_name().into_string().ok())
        .collect()
}

/// Lists the devices that I/O limits apply to (every whole disk), as `major:minor`.
fn disks() -> Vec<String> {
    let Ok(entries) = fs::read_dir("/sys/block") else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter(|e| {
            let name = e.file_name();
            let name = name.to_string_lossy();
            !name.starts_with("loop") && !name.starts_with("ram")
        })
        .filter_map(|e| read(&e.path().join("dev")))
        .map(|text| text.trim().to_owned())
        .collect()
}

/// Names of the other instances in the directory that contains `parent`.
fn sibling_instances(parent: &Path) -> Vec<String> {
    let mut names = parent.parent().map(subdirectories).unwrap_or_default();
    names.retain(|name| parent.file_name().is_none_or(|own| own != name.as_str()));
    names
}

fn capability(controller: &str, found: &Path, works: bool, lost: &str) -> Capability {
    Capability {
        name: format!("cgroup-{controller}"),
        works,
        found: if works {
            found.display().to_string()
        } else {
            "not available".to_owned()
        },
        lost: if works {
            String::new()
        } else {
            lost.to_owned()
        },
        required: false,
    }
}

#[cfg(test)]
mod tests {
    use super::format_cpu_list;

    #[test]
    fn cpu_lists_use_the_kernel_format() {
        for (cpus, text) in [
            (&[3][..], "3"),
            (&[0, 1], "0-1"),
            (&[0, 2, 3, 4, 7], "0,2-4,7"),
            (&[], ""),
        ] {
            assert_eq!(format_cpu_list(cpus), text);
        }
    }
}
