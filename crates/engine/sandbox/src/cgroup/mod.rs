//! Resource limits and accounting with cgroup v1 or v2. Cgroups are pooled with their files open
//! because creating and removing them is a large part of a sandbox's cost.

mod base;
mod claim;
mod freezer;
mod room;
mod v1;
mod v2;

use std::fs;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_runtime::{Capability, Limits, Usage};

pub use freezer::Freezer;
pub use room::{SharedLimit, free_processes};
pub use v1::V1;
pub use v2::V2;

/// One group. Dropping it closes its files and leaves the directories.
#[derive(Debug)]
pub struct Group {
    /// Its name beneath the instance's parent group.
    pub name: String,
    /// Open files, in the driver's own order; empty when parked.
    files: Vec<OwnedFd>,
    /// Open files to join what only some limits need, as `applied` says.
    joins: Vec<OwnedFd>,
    /// The limits that are written.
    applied: Option<AppliedLimits>,
    /// Bytes that were charged to it when the run began: what an earlier one has left.
    held: u64,
    /// Kernel's count of out-of-memory kills when the run began.
    kills_before: u64,
    /// And of the times that its own limit left no room, where the kernel counts them.
    ooms_before: u64,
    /// Kernel's count of refused processes when the run began.
    refused_before: u64,
    /// Whether new processes join the v1 freezer hierarchy.
    joins_freezer: bool,
}

impl Group {
    /// Takes over what another handle of the same group knows to be written.
    pub fn take_limits(&mut self, other: &Self) {
        self.applied = other.applied;
        self.joins_freezer = other.joins_freezer;
        self.kills_before = other.kills_before;
        self.ooms_before = other.ooms_before;
        self.refused_before = other.refused_before;
    }

    /// Bytes that were charged to it when its limits were last applied.
    pub fn held(&self) -> u64 {
        self.held
    }

    /// Whether its files are open.
    pub fn is_open(&self) -> bool {
        !self.files.is_empty()
    }

    /// Closes its files; what is asked of it later goes by its name.
    pub fn close(&mut self) {
        self.files = Vec::new();
        self.joins = Vec::new();
    }
}

/// The limits that a group holds: cpu, memory, pids, io.
type AppliedLimits = (u64, u64, u32, u64);

fn wanted(limits: &Limits) -> AppliedLimits {
    (
        u64::from(limits.cpu.0),
        limits.memory.0,
        limits.pids,
        limits.io_bytes_per_s,
    )
}

/// What a group knows at the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CgroupOutcome {
    /// Highest memory use in bytes, if it is counted.
    pub peak: Option<u64>,
    /// How much of that earlier runs had left in the group: files that the kernel keeps in memory.
    pub inherited: u64,
    /// Whether the kernel killed something in it for memory since the run began.
    pub out_of_memory: bool,
    /// Whether it is sure that its own limit was not the reason, but the machine's memory or the limit of a group above.
    pub within_limit: bool,
    /// How often a process or thread was refused at the limit since the run began.
    pub pids_refused: u64,
}

/// A generation of cgroups.
pub trait Driver {
    /// Makes a group, or opens it if it is there.
    ///
    /// # Errors
    /// The kernel's.
    fn make(&self, name: &str) -> io::Result<Group>;

    /// Writes the limits that differ from what the group holds, and begins to count anew.
    ///
    /// # Errors
    /// Which limit could not be set, and why.
    fn apply(&self, group: &mut Group, limits: &Limits) -> Result<(), String>;

    /// The group as a place to clone a process into, where that exists.
    fn clone_into<'a>(&self, group: &'a Group) -> Option<BorrowedFd<'a>>;

    /// The files into which a process writes "0" to move itself into the group, where it was not cloned into it.
    fn joins<'a>(&self, group: &'a Group) -> Vec<BorrowedFd<'a>>;

    /// Opens what [`Driver::joins`] needs beyond what `make` opened, for limits that another handle of the group has written.
    ///
    /// # Errors
    /// The kernel's.
    fn open_joins(&self, group: &mut Group) -> io::Result<()>;

    /// The kernel's count of out-of-memory kills in the group, ever.
    fn kills(&self, group: &Group) -> u64;

    /// Whether that has grown since the run began.
    fn has_killed(&self, group: &Group) -> bool {
        self.kills(group) > group.kills_before
    }

    /// How often the group's own limit left no room, ever; where the kernel counts that.
    fn ooms(&self, _group: &Group) -> Option<u64> {
        None
    }

    /// The kernel's count of processes and threads that were refused at the group's limit, ever.
    fn refused(&self, group: &Group) -> u64;

    /// What became of a run.
    fn outcome(&self, group: &Group) -> CgroupOutcome;

    /// Counts of a live group.
    fn usage(&self, name: &str) -> Usage;

    /// How a live group fares with its memory.
    fn paging(&self, name: &str) -> Option<PagingStats>;

    /// Whether processes can be held on some processors.
    fn can_hold(&self) -> bool;

    /// The processor time that its processes took, ever; without that of some that are over, where the kernel does not count it.
    /// `None` where that is not known.
    fn used(&self, name: &str) -> Option<Duration>;

    /// Holds the group's processes, and their children to come, on these processors.
    ///
    /// # Errors
    /// The kernel's; some may be held.
    fn hold(&self, name: &str, cpus: &[usize]) -> io::Result<()>;

    /// Whether nothing is left for [`Driver::hold`] to do.
    fn is_held(&self, name: &str, cpus: &[usize]) -> bool;

    /// Undoes [`Driver::hold`].
    fn let_go(&self, name: &str);

    /// The processes in a group, as this process numbers them.
    fn processes(&self, name: &str) -> Vec<i32>;

    /// Whether it is known that no process is in it: a quick look, for which "no" may be wrong.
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

    /// Kills everything in it; true when nothing is left.
    fn kill(&self, name: &str) -> bool;

    /// Removes the group's directories; fails quietly while something is in them.
    fn remove(&self, name: &str);

    /// Groups that exist now, whoever made them.
    fn names(&self) -> Vec<String>;

    /// The instance's parent group; where there are several trees, in the one that limits memory.
    fn parent(&self) -> &Path;

    /// Bytes of files in memory that a group is charged for, which the kernel cannot give up.
    fn files_in_memory(&self, group: &Group) -> u64 {
        let counts = read(&self.parent().join(&group.name).join("memory.stat"));
        counts.and_then(|text| field(&text, "shmem")).unwrap_or(0)
    }

    /// The instances that have a parent group beside this one, claimed or not.
    fn others(&self) -> Vec<Box<dyn Driver>>;

    /// Removes the instance's parent group once it is empty.
    fn remove_parent(&self);

    /// What works of it.
    fn capabilities(&self) -> Vec<Capability>;
}

/// Moves this process into the groups behind these files; see [`Driver::joins`].
///
/// # Errors
/// The kernel's.
pub fn join(files: &[BorrowedFd<'_>]) -> io::Result<()> {
    files
        .iter()
        .try_for_each(|file| rustix::io::write(file, b"0").map(drop))?;
    Ok(())
}

/// Moves this process, which is to be a supervisor, out of the service or login that began it, by which systemd would end
/// it: in the trees that systemd knows processes by.
pub fn leave_service() {
    let Ok(trees) = CgroupMounts::read() else {
        return;
    };
    if let Some(root) = &trees.v2 {
        base::step_aside(root);
    }
    for (at, options) in &trees.v1 {
        if options.split(',').any(|o| o == "name=systemd") {
            let own = at.join("prism");
            // Where it may not be written, it stays.
            let _ =
                fs::create_dir_all(&own).and_then(|()| fs::write(own.join("cgroup.procs"), "0"));
        }
    }
}

/// Whether this process may make groups that limit memory, or there are none here that anybody could hand down.
pub fn may_make_groups() -> bool {
    match CgroupMounts::read() {
        Ok(CgroupMounts { v2: Some(root), .. }) => base::find(&root).is_ok(),
        _ => true,
    }
}

/// Where the trees are mounted.
struct CgroupMounts {
    v2: Option<PathBuf>,
    /// With the options that name the controllers of each.
    v1: Vec<(PathBuf, String)>,
}

impl CgroupMounts {
    fn read() -> io::Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo")?;
        let mut trees = Self {
            v2: None,
            v1: Vec::new(),
        };
        for line in mounts.lines() {
            let Some((left, right)) = line.split_once(" - ") else {
                continue;
            };
            let Some(at) = left.split(' ').nth(4) else {
                continue;
            };
            let mut right = right.split(' ');
            match right.next() {
                Some("cgroup2") => trees.v2 = Some(PathBuf::from(at)),
                Some("cgroup") => {
                    let options = right.nth(1).unwrap_or_default();
                    trees.v1.push((PathBuf::from(at), options.to_owned()));
                }
                _ => {}
            }
        }
        Ok(trees)
    }
}

/// Finds the generation that limits memory here and prepares the instance's parent group `prism/<instance>`, which is claimed
/// until the driver is dropped.
///
/// # Errors
/// Why there is none that may be written.
pub fn detect(instance: &str) -> Result<Box<dyn Driver>, String> {
    let CgroupMounts { v1, v2 } = CgroupMounts::read().map_err(|e| e.to_string())?;
    if let Some(root) = v2 {
        match V2::prepare(&root, instance) {
            Ok(driver) => return Ok(Box::new(driver)),
            Err(e) if v1.is_empty() => return Err(e),
            Err(_) => {}
        }
    }
    V1::prepare(&v1, instance).map(|driver| Box::new(driver) as Box<dyn Driver>)
}

/// The parent group that an instance has in cgroup v2, if its supervisor was begun from here.
pub fn parent_of_v2(instance: &str) -> Option<PathBuf> {
    let base = base::find(&CgroupMounts::read().ok()?.v2?).ok()?;
    Some(base.join(base::OURS).join(instance)).filter(|parent| parent.is_dir())
}

/// Clears away what an earlier supervisor of this instance left behind, and the groups of instances that have none any more.
pub fn clear_away(driver: &dyn Driver) {
    sweep(driver);
    claim::clear(driver);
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
            // Killed processes need a moment to be gone; nothing tells when.
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// What is lost without sets of processors.
const NO_SETS: &str = "tasks that saturate their CPU limit are not pinned to separate CPUs";

/// Processors, in order, as the kernel lists them: `0,2-4`.
fn list(cpus: &[usize]) -> String {
    let runs = cpus.chunk_by(|a, b| a + 1 == *b);
    let text = |run: &[usize]| match run {
        [one] => one.to_string(),
        [first, .., last] => format!("{first}-{last}"),
        [] => String::new(),
    };
    runs.map(text).collect::<Vec<_>>().join(",")
}

/// Quota and period, in microseconds, of thousandths of a processor. The period is short, so that a run that takes its whole
/// share at once on all processors holds its neighbours up for a moment only; the kernel's least quota is a millisecond.
///
/// Not so for whole processors. The kernel charges by ticks and slices of some milliseconds, and with a short period it holds back a
/// single thread that has a processor to itself, for 7 % of its time.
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

fn read_number(path: &Path) -> Option<u64> {
    read(path)?.trim().parse().ok()
}

/// Counts of `memory.stat`.
#[derive(Clone, Copy, Debug)]
pub struct PagingStats {
    /// Bytes that no file on a disk holds.
    pub unreclaimable: u64,
    /// Pages that were waited for, ever.
    pub major_faults: u64,
}

impl PagingStats {
    /// `anonymous` is what this version of control groups calls the memory of programs.
    fn of(group: &Path, anonymous: &str) -> Option<Self> {
        let text = read(&group.join("memory.stat"))?;
        Some(Self {
            unreclaimable: field(&text, anonymous)? + field(&text, "shmem")?,
            major_faults: field(&text, "pgmajfault")?,
        })
    }
}

/// The value of `key` in text of lines `key value`.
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

/// The block devices that a bandwidth limit is for, as `major:minor`: every whole disk.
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

/// The instances in the directory of `parent` but for it.
fn instances_beside(parent: &Path) -> Vec<String> {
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
    use super::list;

    #[test]
    fn processors_are_listed_as_the_kernel_does() {
        for (cpus, text) in [
            (&[3][..], "3"),
            (&[0, 1], "0-1"),
            (&[0, 2, 3, 4, 7], "0,2-4,7"),
            (&[], ""),
        ] {
            assert_eq!(list(cpus), text);
        }
    }
}
