//! Reads the node's hardware facts and utilisation from the kernel. Unavailable values are `None`.

use std::fs;
use std::path::{Path, PathBuf};

use prism_protocol::{NodeFacts, Readings};
use prism_runtime::{Capability, GROUPS, ON_DISK, Runtime};
use prism_types::{Bytes, MilliCpu, Resources};
use rustix::io::Errno;

use crate::PlainInstead;
use crate::cpu_time::{self, quota_in};
use crate::own_cgroups;

/// What this machine is.
pub fn facts(data_dir: &Path, capabilities: &[Capability], allow_plain: bool) -> NodeFacts {
    let (_, disk) = disk(data_dir).unwrap_or((0, 0));
    let uname = rustix::system::uname();
    let text = |c: &std::ffi::CStr| c.to_string_lossy().into_owned();
    let mut missing: Vec<_> = capabilities.iter().filter(|c| !c.works).collect();
    // First what no sandbox can do without.
    missing.sort_by_key(|c| !c.required);
    NodeFacts {
        os: os_name(),
        kernel: text(uname.release()),
        arch: text(uname.machine()),
        cpus: cpus(),
        memory: Bytes(memory().map_or(0, |(_, total)| total)),
        disk: Bytes(disk),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        hostname: hostname(),
        sandbox: missing
            .iter()
            .map(|c| format!("{}: {}; {}", c.name, c.found, c.lost))
            .collect(),
        isolation: isolates(capabilities),
        images: Vec::new(),
        allow_plain,
        data_format: prism_types::DATA_FORMAT,
        borrowed: false,
    }
}

/// The machine's name, which may change at any time.
pub(crate) fn hostname() -> String {
    let uname = rustix::system::uname();
    uname.nodename().to_string_lossy().into_owned()
}

/// Whether sandboxes can be made.
fn isolates(capabilities: &[Capability]) -> bool {
    capabilities.iter().all(|c| c.works || !c.required)
}

/// Which tasks no sandbox can be made for.
pub fn lacking(capabilities: &[Capability]) -> PlainInstead {
    let on_disk = capabilities.iter().find(|c| c.name == ON_DISK);
    if !isolates(capabilities) {
        PlainInstead::All
    } else if on_disk.is_some_and(|c| !c.works) {
        PlainInstead::WithDisk
    } else {
        PlainInstead::None
    }
}

/// Whether files in memory would count as nobody's, and can be on disk instead.
pub fn keeps_files_on_disk(capabilities: &[Capability]) -> bool {
    lacks_groups(capabilities) && capabilities.iter().any(|c| c.name == ON_DISK && c.works)
}

/// Whether no control group limits memory.
pub fn lacks_groups(capabilities: &[Capability]) -> bool {
    capabilities.iter().any(|c| c.name == GROUPS && !c.works)
}

/// What this machine can offer: its processors, its memory less a tenth, the free space of its disk.
pub fn capacity(data_dir: &Path) -> Resources {
    let (used, total) = disk(data_dir).unwrap_or((0, 0));
    let memory = memory().map_or(0, |(_, total)| total);
    Resources {
        cpu: MilliCpu(milli_cpus()),
        memory: Bytes(memory - memory / 10),
        disk: Bytes(total.saturating_sub(used)),
        gpu: prism_types::MilliGpu(1_000 * crate::staging::gpus::find().len() as u32),
    }
}

/// The limits that somebody has set, and may change at any time. The machine's own memory is none: a hypervisor changes that all
/// the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    memory: Option<u64>,
    pub(crate) cpus: u32,
    pub(crate) cpu: MilliCpu,
}

impl Limits {
    pub(crate) fn read() -> Self {
        Self {
            memory: of_container(None).map(|(_, limit)| limit),
            cpus: cpus(),
            cpu: MilliCpu(milli_cpus()),
        }
    }

    /// As they are now. Processors that the runtime keeps this process off are still the node's.
    pub(crate) fn read_again(self, runtime: &dyn Runtime) -> Self {
        let was_narrow = runtime.narrows_affinity();
        let now = Self::read();
        match was_narrow || runtime.narrows_affinity() {
            true => Self {
                memory: now.memory,
                ..self
            },
            false => now,
        }
    }
}

fn cpus() -> u32 {
    std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX))
}

fn os_name() -> String {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    text.lines()
        .find_map(|l| l.strip_prefix("PRETTY_NAME="))
        .map_or_else(
            || "Linux".to_owned(),
            |name| name.trim_matches('"').to_owned(),
        )
}

/// Memory in use and in all, bytes: of the container, if it has less than the machine.
pub fn memory() -> Option<(u64, u64)> {
    memory_with(None)
}

/// The same with the group of what the node runs.
fn memory_with(work: Option<&Path>) -> Option<(u64, u64)> {
    let machine = of_machine()?;
    Some(
        of_container(work)
            .filter(|own| own.1 < machine.1)
            .unwrap_or(machine),
    )
}

/// The same, but of the machine where that is fuller and has not the room that the limit leaves: a limit reserves nothing.
fn scarcest_memory(work: Option<&Path>) -> Option<(u64, u64)> {
    Some(scarcer(memory_with(work)?, of_machine()?))
}

#[doc(hidden)]
pub fn scarcer(own: (u64, u64), machine: (u64, u64)) -> (u64, u64) {
    let free = |(used, total): (u64, u64)| total.saturating_sub(used);
    let part = |(used, total): (u64, u64)| used as f64 / total as f64;
    match free(machine) < free(own) && part(machine) > part(own) {
        true => machine,
        false => own,
    }
}

/// What the control groups allow that this process is in: that which is seen as the root of its tree, as in a container, and with cgroup
/// v2 those beneath it, as of an account or a service. The group of `work` may be elsewhere; who limits the service means it too. The machine's
/// own root has no limit.
fn of_container(work: Option<&Path>) -> Option<(u64, u64)> {
    let of = |dir: &Path, limit: &str, used: &str| {
        let read = |name: &str| fs::read_to_string(dir.join(name)).ok();
        let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
        let stat = read("memory.stat")?;
        // Cgroup v1 does not say how much of the kernel's own is cache; where it is much, it is that.
        let cache = cache_in(&stat) + number("memory.kmem.usage_in_bytes").unwrap_or(0);
        // Cgroup v1 tells of a limit above the container too, as an ECS task has it.
        let above = stat.lines().find_map(|line| {
            line.strip_prefix("hierarchical_memory_limit ")?
                .parse()
                .ok()
        });
        Some((
            number(used)?.saturating_sub(cache),
            number(limit)?.min(above.unwrap_or(u64::MAX)),
        ))
    };
    let groups = own_cgroups::groups_of_v2();
    let with_work = |dir: &Path, limit: &str| {
        const USED: &str = "memory.current";
        let (used, limit) = of(dir, limit, USED)?;
        let elsewhere = work.filter(|work| !work.starts_with(dir));
        let more = elsewhere.and_then(|work| of(work, USED, USED));
        Some((used + more.map_or(0, |(used, _)| used), limit))
    };
    let limited = groups
        .iter()
        .flat_map(|dir| ["memory.max", "memory.high"].map(|limit| with_work(dir, limit)))
        .flatten();
    limited.min_by_key(|(_, limit)| *limit).or_else(|| {
        let (limit, used) = ("memory.limit_in_bytes", "memory.usage_in_bytes");
        of(&own_cgroups::group_of_v1("memory"), limit, used)
    })
}

/// What of a group's `memory.stat` the kernel gives up when something needs the room: files, also those read again, and what it knows of them.
pub fn cache_in(stat: &str) -> u64 {
    let lines = stat.lines().filter_map(|line| line.split_once(' '));
    let cache = lines
        .filter(|(name, _)| ["inactive_file", "active_file", "slab_reclaimable"].contains(name));
    cache
        .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
        .sum()
}

/// Thousandths of a processor that this process may use. The standard library rounds a quota of 1.5 down to 1.
fn milli_cpus() -> u32 {
    let whole = cpus().saturating_mul(1000);
    let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
    let texts = own_cgroups::groups_of_v2()
        .into_iter()
        .map(|dir| read(dir.join("cpu.max")))
        .chain([cpu_time::quota_of_v1()]);
    let quota = texts.filter_map(|text| quota_in(&text)).min();
    let seen = rustix::thread::sched_getaffinity(None).map_or(0, |set| set.count());
    quota
        .unwrap_or(whole)
        .min(seen.saturating_mul(1000))
        .max(whole)
}

/// Memory in use and in all of the whole machine.
fn of_machine() -> Option<(u64, u64)> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let field = |name: &str| -> Option<u64> {
        let line = text.lines().find(|l| l.starts_with(name))?;
        line.split_whitespace()
            .nth(1)?
            .parse::<u64>()
            .ok()
            .map(|kib| kib * 1024)
    };
    // Huge pages that are set aside are of no use to other programs.
    let total = field("MemTotal:")?.saturating_sub(field("Hugetlb:").unwrap_or(0));
    Some((total.saturating_sub(field("MemAvailable:")?), total))
}

/// Disk in use (what others cannot have) and in all, bytes.
pub(crate) fn disk(path: &Path) -> Option<(u64, u64)> {
    let crate::Disk { bytes, files } = crate::Disk::of(path)?;
    let (total, used) = (bytes.total, bytes.total.saturating_sub(bytes.free));
    // A disk that takes no more files is as full as one without bytes. Some file systems have no number of them.
    let taken = u128::from(files.total.saturating_sub(files.free));
    let by_files = (taken * u128::from(total)).checked_div(u128::from(files.total));
    let by_files = u64::try_from(by_files.unwrap_or(0)).unwrap_or(total);
    Some((used.max(by_files), total))
}

fn load() -> Option<[f64; 3]> {
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    let mut n = text.split_whitespace().map(str::parse::<f64>);
    Some([n.next()?.ok()?, n.next()?.ok()?, n.next()?.ok()?])
}

/// An empty file in the data directory, by which the meter sees whether the disk takes writes.
pub(crate) const WRITABLE: &str = "writable";

/// So much free disk is enough, however little of the whole it is.
const ROOMY: u64 = 10 << 30;

/// Takes readings; keeps what differences are taken from.
#[derive(Debug)]
pub struct Meter {
    data_dir: PathBuf,
    last: Option<(u64, u64)>,
    readings: Readings,
    pressure_memory: f64,
    pressure_disk: f64,
    is_read_only: bool,
}

impl Meter {
    /// A meter for the machine, and for the disk that holds `data_dir`.
    pub fn new(data_dir: &Path, pressure_memory: f64, pressure_disk: f64) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            last: cpu_time::now(),
            readings: Readings::default(),
            pressure_memory,
            pressure_disk,
            is_read_only: false,
        }
    }

    /// Readings now, with the group that `work` is in; what runs is filled in by the caller.
    pub fn read(&mut self, work: Option<&Path>) -> Readings {
        let now = cpu_time::now();
        let cpu = match (self.last, now) {
            (Some((busy0, total0)), Some((busy1, total1))) if total1 > total0 => {
                Some((busy1.saturating_sub(busy0) as f64 / (total1 - total0) as f64).min(1.0))
            }
            _ => None,
        };
        self.last = now;
        let memory = scarcest_memory(work);
        let disk = disk(&self.data_dir);
        let above = |reading: Option<(u64, u64)>, limit: f64| {
            reading.is_some_and(|(used, total)| total > 0 && used as f64 > limit * total as f64)
        };
        self.readings = Readings {
            cpu,
            load: load(),
            memory_used: memory.map(|m| m.0),
            memory_total: memory.map(|m| m.1),
            disk_used: disk.map(|d| d.0),
            disk_total: disk.map(|d| d.1),
            pressure: self.takes_no_writes()
                || above(memory, self.pressure_memory)
                || above(disk.filter(|d| d.1 - d.0 < ROOMY), self.pressure_disk),
            ..Readings::default()
        };
        self.readings
    }

    /// A file system that has met an error may refuse writes and still call itself writable. Opening a file for them shows it, and writes
    /// nothing.
    fn takes_no_writes(&mut self) -> bool {
        let tried = fs::File::options()
            .append(true)
            .open(self.data_dir.join(WRITABLE));
        let is_of_disk =
            |e: &std::io::Error| matches!(Errno::from_io_error(e), Some(Errno::ROFS | Errno::IO));
        let refused = tried.err().filter(is_of_disk);
        if let Some(error) = refused.as_ref().filter(|_| !self.is_read_only) {
            tracing::error!(%error, data = %self.data_dir.display(), "the disk is not writable; this node accepts no work until that is fixed");
        }
        self.is_read_only = refused.is_some();
        self.is_read_only
    }

    /// The readings taken last.
    pub fn last(&self) -> Readings {
        self.readings
    }
}
