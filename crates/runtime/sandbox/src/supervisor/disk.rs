//! Enforces disk limits by measuring usage in a child about once a second. Tasks over the limit are
//! stopped; sandboxes first have writes blocked. Usage can overshoot between scans, but no single
//! file by more than [`FILE_SIZE_MARGIN`]. Most scans of an idle run are [skipped](super::idle_disk).

use std::collections::BTreeSet;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use prism_runtime::{BuildSettings, Launch, Scratch};
use prism_sys::process::{self, Fork};
use prism_sys::table::{self, Entry, State};
use prism_types::{Backoff, Millis, RunId, RunNotes, StopCause};
use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, openat, statat};

use super::idle_disk::{CpuMark, IdleDisk};
use super::limits::format_size;
use super::mapped_files;
use super::run::RunKind;
use super::state::{MAX_RUNS, Supervisor};
use super::write_blocking::{self, DiskFullPhase};
use crate::cgroup::Driver;
use crate::procfs;
use crate::step::{During, StepError};

/// Scan interval for a run that is writing.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum scan interval when usage is unchanged: with a running program, and without one.
const IDLE_SCAN_INTERVALS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));

/// Scanning uses at most 1/N of a CPU.
const OVERHEAD_DIVISOR: u32 = 20;

/// With more active runs than this, scans are batched, because each one forks the supervisor.
const BATCH_ABOVE: usize = 256;
/// The longest pause between two batches.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Maximum directory depth. A deeper tree counts as over the limit, since it could hide files from the scan.
const MAX_DEPTH: usize = 1_000;

/// Sentinel file count for a tree that is too deep.
const TOO_DEEP: u64 = u64::MAX;

/// How far one file may exceed the disk limit before `RLIMIT_FSIZE` applies, in bytes. That kills
/// only the writer, and its shell continues with a partial file. The margin exceeds what is written
/// between two scans, so that a scan stops the run first and reports why.
pub(crate) const FILE_SIZE_MARGIN: u64 = 4 << 30;

/// The advice in disk limit errors.
const RAISE_LIMIT_HINT: &str = "raise `resources.disk` if you need more";

/// Maximum number of files in a quick scan, such as the one that checks whether a finished run filled its disk.
const QUICK_SCAN_FILES: u64 = 2_000;

/// Maximum number of descriptors per run to check for deleted but open files.
const SCANNED_FDS_MAX: usize = 20_000;

/// A run's disk limits and measured usage.
#[derive(Clone, Debug)]
pub struct DiskAccount {
    dir: PathBuf,
    bytes: u64,
    max_files: u64,
    is_isolated: bool,
    /// Mount points of host volumes in the sandbox. The limit does not apply to them.
    volumes: Vec<PathBuf>,
    build: Option<Box<BuildSettings>>,
    /// The bytes and files found by the last scan.
    last_usage: (u64, u64),
    /// When to scan next. `None` until a program has run.
    next_scan: Option<Instant>,
    interval: Duration,
    idle: IdleDisk,
    /// Set while the sandbox's writes are blocked.
    pub(super) full: Option<DiskFullPhase>,
}

impl DiskAccount {
    /// Creates the account for a launch. Returns `None` if it has no disk limit.
    pub fn of(launch: &Launch) -> Option<Self> {
        match &launch.scratch {
            Scratch::Disk { dir, bytes } if bytes.0 != 0 => Some(Self {
                dir: dir.clone(),
                bytes: bytes.0,
                max_files: file_count_limit(bytes.0),
                is_isolated: launch.isolation.is_isolated(),
                volumes: launch.volumes.iter().map(|it| it.at.clone()).collect(),
                build: launch.build_step().cloned().map(Box::new),
                last_usage: (0, 0),
                next_scan: None,
                interval: SCAN_INTERVAL,
                idle: IdleDisk::default(),
                full: None,
            }),
            _ => None,
        }
    }
}

impl DiskAccount {
    /// The disk limit, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether usage is within the limits, or `None` if there are too many files for a quick scan.
    pub(super) fn is_within_limits(&self) -> Option<bool> {
        let (bytes, file_count) = scan_tree(&self.dir, (self.bytes, QUICK_SCAN_FILES));
        (file_count <= QUICK_SCAN_FILES)
            .then_some(bytes <= self.bytes && file_count <= self.max_files)
    }

    /// Keeps the previous usage if the scan was skipped or has failed.
    fn record_scan(&mut self, result: &State, began: Instant, max_interval: Duration) {
        let previous = self.last_usage;
        if let State::Exited {
            status,
            cpu_us,
            peak,
        } = *result
        {
            self.last_usage = (cpu_us, peak);
            let is_settled = self.last_usage == previous && self.violation().is_none();
            let mark = CpuMark::from_status(status).filter(|_| is_settled);
            self.idle.on_scanned(mark, began);
        }
        self.interval = if self.last_usage == previous {
            Backoff::new(SCAN_INTERVAL, max_interval).after(self.interval)
        } else {
            SCAN_INTERVAL
        };
    }

    /// Describes the limit that the last scan found exceeded.
    fn violation(&self) -> Option<String> {
        let (bytes, count) = self.last_usage;
        if count == TOO_DEEP {
            Some(format!(
                "directories are nested more than {MAX_DEPTH} levels deep"
            ))
        } else if bytes > self.bytes {
            let (found, limit) = (format_size(bytes), format_size(self.bytes));
            Some(format!(
                "limit {limit}, found {found} in {count} files; {RAISE_LIMIT_HINT}"
            ))
        } else {
            let limit = self.max_files;
            (count > limit)
                .then(|| format!("limit {limit} files, found {count}; {RAISE_LIMIT_HINT}"))
        }
    }

    /// Explains a kill for exceeding the file size limit, which a sparse file can also cause.
    pub fn file_size_message(&self) -> String {
        format!(
            "limit {}, which also applies to the apparent size of sparse files; {RAISE_LIMIT_HINT}",
            format_size(self.bytes)
        )
    }

    /// Returns a message if a finished run is over its disk limit. The exit status cannot show
    /// this: after a rejected write, a program or its shell may exit with any code.
    pub fn exceeded_message(&self) -> Option<String> {
        let (bytes, _) = scan_tree(&self.dir, (self.bytes, QUICK_SCAN_FILES));
        (bytes > self.bytes)
            .then(|| format!("limit {}; {RAISE_LIMIT_HINT}", format_size(self.bytes)))
    }
}

/// Bytes still available in a scratch directory with this limit. A limit of 0 means unlimited.
pub fn available_bytes(dir: &Path, bytes: u64) -> u64 {
    if bytes == 0 {
        return u64::MAX;
    }
    match scan_tree(dir, (bytes, file_count_limit(bytes))) {
        (_, count) if count > file_count_limit(bytes) => 0,
        (used, _) => bytes.saturating_sub(used),
    }
}

/// The file count limit that corresponds to a limit in bytes.
pub fn file_count_limit(bytes: u64) -> u64 {
    (bytes / 4096).clamp(1_024, 1 << 20)
}

/// A running scanner process and the runs that it covers.
struct DiskScanner {
    pid: u32,
    began: Instant,
    runs: Vec<(usize, RunId)>,
}

/// The supervisor's disk accounting state for all runs.
pub struct DiskAccounting {
    /// The shared table in which the scanner reports usage.
    results: &'static [Entry],
    scanner: Option<DiskScanner>,
    /// When the next scan of any run is due. `None` while no run has a limit.
    due: Option<Instant>,
    /// The earliest start of the next scan.
    paused_until: Instant,
}

impl DiskAccounting {
    /// Maps the shared table for scan results.
    pub fn new() -> Result<Self, StepError> {
        Ok(Self {
            results: table::map(MAX_RUNS).during("map the disk usage table")?,
            scanner: None,
            paused_until: Instant::now(),
            due: None,
        })
    }

    /// When the next scan should start.
    pub fn due(&self) -> Option<Instant> {
        self.due
            .filter(|_| self.scanner.is_none())
            .map(|due| due.max(self.paused_until))
    }

    /// Whether `pid` is the scanner process.
    pub fn is_scanner(&self, pid: u32) -> bool {
        self.scanner.as_ref().is_some_and(|c| c.pid == pid)
    }
}

/// One run to scan.
struct ScanJob {
    index: usize,
    dir: PathBuf,
    limit: (u64, u64),
    volumes: Vec<PathBuf>,
    build: Option<Box<BuildSettings>>,
    /// The root PIDs of the run's process trees.
    roots: Vec<u32>,
    /// The sandbox's first process. `None` for an unsandboxed run.
    init: Option<u32>,
    /// The cgroup that holds every writer, with its CPU counter at the run's start.
    cgroup: Option<(String, u64)>,
    skips_at: Option<CpuMark>,
}

impl Supervisor {
    /// Schedules a scan for a run in which a program has started.
    pub(super) fn schedule_disk_scan(&mut self, index: usize) {
        let soon = Instant::now() + SCAN_INTERVAL;
        let Some(account) = self.run(index).and_then(|run| run.disk.as_mut()) else {
            return;
        };
        account.interval = SCAN_INTERVAL;
        account.next_scan = Some(
            account
                .next_scan
                .map_or(soon, |next_scan| next_scan.min(soon)),
        );
        self.disks.due = Some(self.disks.due.map_or(soon, |due| due.min(soon)));
    }

    /// Schedules a scan for a run that a process outside its cgroup may write to from now on.
    pub(super) fn expect_outside_writer(&mut self, index: usize) {
        self.schedule_disk_scan(index);
        let sandbox = match self.run(index).map(|run| run.kind) {
            Some(RunKind::Exec(sandbox)) => sandbox,
            _ => index,
        };
        if let Some(account) = self.run(sandbox).and_then(|run| run.disk.as_mut()) {
            account.idle.on_outside_writer();
        }
    }

    /// Forks a scanner for the runs that are due.
    pub(super) fn start_disk_scan(&mut self, now: Instant) {
        if self.disks.due().is_none_or(|due| due > now) {
            return;
        }

        let mut batch = Vec::new();
        let mut next_scan: Option<Instant> = None;
        for (index, run) in self.runs.iter().enumerate() {
            let Some((run, account)) = run.as_ref().and_then(|r| Some((r, r.disk.as_ref()?)))
            else {
                continue;
            };
            let Some(at) = account.next_scan else {
                continue;
            };
            if at > now || run.pid == 0 {
                next_scan = Some(next_scan.map_or(at, |n: Instant| n.min(at)));
                continue;
            }
            let programs = self
                .commands_in(index)
                .filter_map(|exec| Some(self.runs[exec].as_ref()?.pid));
            let roots = programs.chain([run.pid]).filter(|pid| *pid != 0);
            // An unsandboxed program can leave its cgroup, and other steps write to a build's caches.
            let group = run.slot.as_ref().and_then(|slot| slot.group.as_ref());
            let group = group.filter(|_| account.is_isolated && account.build.is_none());
            batch.push(ScanJob {
                index,
                dir: account.dir.clone(),
                limit: match run.kind {
                    RunKind::Sandbox => write_blocking::SCAN_LIMITS,
                    _ => (account.bytes, account.max_files),
                },
                volumes: account.volumes.clone(),
                build: account.build.clone(),
                roots: roots.collect(),
                init: account.is_isolated.then_some(run.pid),
                cgroup: group.and_then(|it| Some((it.name.clone(), it.cpu_us_at_start()?))),
                skips_at: account.idle.skips_at(now),
            });
        }
        self.disks.due = next_scan;
        if !batch.is_empty() {
            self.fork_scanner(&batch, now);
        }
    }

    fn fork_scanner(&mut self, batch: &[ScanJob], now: Instant) {
        for job in batch {
            self.disks.results[job.index].reset();
        }
        match process::fork(self.single_thread, 0, None) {
            Ok(Fork::Child) => {
                process::die_with_parent();
                let scan = || scan_all(batch, self.cgroup_driver.as_deref(), self.disks.results);
                let scanned = std::panic::catch_unwind(std::panic::AssertUnwindSafe(scan));
                process::exit(i32::from(scanned.is_err()))
            }
            Ok(Fork::Parent(pid)) => {
                self.may_exit_soon.insert(pid);
                let runs =
                    |job: &ScanJob| Some((job.index, self.runs[job.index].as_ref()?.id.clone()));
                let runs = batch.iter().filter_map(runs).collect();
                self.disks.scanner = Some(DiskScanner {
                    pid,
                    began: now,
                    runs,
                });
            }
            // The fork failed. Retry in the next round.
            Err(_) => self.disks.due = Some(now + SCAN_INTERVAL),
        }
    }

    /// Applies the results of a finished scanner, which used `cpu_us` of CPU time.
    pub(super) fn on_disk_scan_done(&mut self, cpu_us: u64) {
        let Some(DiskScanner { runs, began, .. }) = self.disks.scanner.take() else {
            return;
        };
        let now = Instant::now();

        let cooldown = Duration::from_micros(cpu_us) * OVERHEAD_DIVISOR;
        if self.by_id.len() > BATCH_ABOVE {
            self.disks.paused_until = now + cooldown.clamp(SCAN_INTERVAL, MAX_PAUSE);
        }
        for (index, id) in runs {
            let result = self.disks.results[index].state();
            let busy = self.commands_in(index).next().is_some();
            let Some(run) = self.run(index).filter(|run| run.id == id) else {
                continue;
            };
            let max_interval = if busy || run.kind == RunKind::Task {
                IDLE_SCAN_INTERVALS.0
            } else {
                IDLE_SCAN_INTERVALS.1
            };
            let Some(account) = run.disk.as_mut() else {
                continue;
            };
            account.record_scan(&result, began, max_interval);
            let ((bytes, count), violation) = (account.last_usage, account.violation());
            let interval = if violation.is_some() && busy {
                write_blocking::AGAIN
            } else {
                account.interval
            };
            let due = now + interval.max(cooldown);
            account.next_scan = Some(due);
            self.disks.due = Some(self.disks.due.map_or(due, |d| d.min(due)));
            match violation {
                None => self.allow_writes(index),
                Some(_) if self.block_writes(index, (bytes, count)) => {}
                Some(violation) => self.stop_for_disk(index, &violation),
            }
        }
    }

    fn stop_for_disk(&mut self, index: usize, violation: &str) {
        for target in self.commands_in(index).chain([index]).collect::<Vec<_>>() {
            if let Some(run) = self.run(target) {
                run.stop_cause.get_or_insert(StopCause::DiskExceeded);
                run.problem = Some((RunNotes::NONE, violation.to_owned()));
            }
        }
        self.stop_run(index, StopCause::DiskExceeded, Millis(0));
    }
}

/// The body of the scanner process.
fn scan_all(batch: &[ScanJob], driver: Option<&dyn Driver>, results: &[Entry]) {
    for job in batch {
        // The counter is read first, so that a write during the scan causes another scan.
        let mark = driver
            .zip(job.cgroup.as_ref())
            .and_then(|(driver, (name, at_start))| {
                CpuMark::new(driver.cpu_counter(name)?, *at_start)
            });
        if mark.is_some() && mark == job.skips_at {
            continue;
        }
        let (mut bytes, files) = scan_tree(&job.dir, job.limit);
        if bytes <= job.limit.0 {
            let mounts = job
                .init
                .map(mapped_files::scratch_mounts)
                .unwrap_or_default();
            bytes += deleted_open_bytes(&job.roots, &job.volumes, &mounts);
        }
        if let Some(build) = &job.build {
            bytes += excess_cache_bytes(build, job.limit.0);
        }
        results[job.index].set_exited(CpuMark::to_status(mark), bytes, files);
    }
}

/// The bytes by which a build step's caches exceed their allowance. Counting stops above `limit`.
fn excess_cache_bytes(build: &BuildSettings, limit: u64) -> u64 {
    let max_bytes = build.cache_allowance.0.saturating_add(limit);
    let max_files = max_bytes / 4096;
    let sizes = BTreeSet::from_iter(build.cache_dirs())
        .into_iter()
        .map(|dir| {
            let (bytes, files) = scan_tree(dir, (max_bytes, max_files));
            bytes.max(files.min(max_files + 1).saturating_mul(4096))
        });
    sizes
        .fold(0, u64::saturating_add)
        .saturating_sub(build.cache_allowance.0)
}

/// Returns a directory tree's disk usage in bytes and its file count. Stops once either limit is exceeded.
fn scan_tree(dir: &Path, (max_bytes, max_files): (u64, u64)) -> (u64, u64) {
    let (mut bytes, mut files) = (0, 0);
    let mut stack: Vec<Dir> = open(CWD, dir).into_iter().collect();
    loop {
        let depth = stack.len();
        let Some(dir) = stack.last_mut() else {
            break;
        };
        let Some(Ok(entry)) = dir.read() else {
            stack.pop();
            continue;
        };
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let Ok(at) = dir.fd() else {
            stack.pop();
            continue;
        };
        let Ok(stat) = statat(at, name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };
        files += 1;
        let allocated = u64::try_from(stat.st_blocks).unwrap_or(0) * 512;
        let is_dir = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        // Split a file's size between its hard links, so that it is counted once.
        bytes += allocated / if is_dir { 1 } else { stat.st_nlink.max(1) };
        // A file of exactly this length hit `RLIMIT_FSIZE`. Use its length, because some file
        // systems update block counts late.
        let length = u64::try_from(stat.st_size).unwrap_or(0);
        if length == max_bytes.saturating_add(FILE_SIZE_MARGIN) {
            bytes = bytes.max(length);
        }
        if bytes > max_bytes || files > max_files {
            break;
        }
        if is_dir {
            if depth >= MAX_DEPTH {
                return (bytes, TOO_DEEP);
            }
            let inner = open(at, name);
            stack.extend(inner);
        }
    }
    (bytes, files)
}

fn open(at: impl std::os::fd::AsFd, name: impl rustix::path::Arg) -> Option<Dir> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::RDONLY;
    let fd: OwnedFd = openat(at, name, flags, Mode::empty()).ok()?;
    Dir::new(fd).ok()
}

/// Bytes used by deleted files that these process trees have open, or have mapped from `mounts`.
/// Excludes files in `volumes`.
fn deleted_open_bytes(roots: &[u32], volumes: &[PathBuf], mounts: &[u64]) -> u64 {
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    let mut checked = 0;
    let processes = roots
        .iter()
        .flat_map(|root| std::iter::once(*root).chain(procfs::descendants(*root)));
    for pid in processes {
        let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else {
            continue;
        };
        let links = descriptors.flatten().map(|descriptor| descriptor.path());
        for at in links.chain(mapped_files::deleted(pid, mounts)) {
            checked += 1;
            if checked > SCANNED_FDS_MAX {
                return bytes;
            }
            let Ok(target) = fs::read_link(&at) else {
                continue;
            };
            let name = target.as_os_str().as_encoded_bytes();
            // Memory-backed files count against the memory limit instead.
            let in_memory = [&b"/memfd:"[..], b"/dev/shm/", b"/run/shm/"]
                .iter()
                .any(|at| name.starts_with(at));
            let in_volume = volumes.iter().any(|volume| target.starts_with(volume));
            if !name.ends_with(b" (deleted)") || in_memory || in_volume {
                continue;
            }
            if let Ok(meta) = fs::metadata(&at)
                && meta.is_file()
                && meta.nlink() == 0
                && seen.insert((meta.dev(), meta.ino()))
            {
                bytes += meta.blocks() * 512;
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_counts_allocated_blocks_once() {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().join("one/two");
        fs::create_dir_all(&at).unwrap();
        fs::write(at.join("data"), vec![7; 1 << 20]).unwrap();
        fs::hard_link(at.join("data"), at.join("again")).unwrap();
        let sparse = fs::File::create(at.join("sparse")).unwrap();
        sparse.set_len(1 << 40).unwrap();
        std::os::unix::fs::symlink("/", at.join("out")).unwrap();
        // Some file systems allocate blocks only during writeback.
        rustix::fs::sync();
        let (bytes, files) = scan_tree(dir.path(), (u64::MAX, u64::MAX));
        assert_eq!(files, 6);
        assert!((1 << 20..2 << 20).contains(&bytes), "{bytes}");
        let (bytes, _) = scan_tree(dir.path(), (1 << 16, u64::MAX));
        assert!(bytes > 1 << 16);
        assert_eq!(scan_tree(dir.path(), (u64::MAX, 2)).1, 3);
    }

    #[test]
    fn excessive_nesting_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let mut at = open(CWD, dir.path()).unwrap();
        for _ in 0..MAX_DEPTH + 5 {
            let fd = at.fd().unwrap();
            rustix::fs::mkdirat(fd, "d", Mode::RWXU).unwrap();
            at = open(fd, "d").unwrap();
        }
        assert_eq!(scan_tree(dir.path(), (u64::MAX, u64::MAX)).1, TOO_DEEP);
        drop(at);
        let (parent, name) = (
            dir.path().parent().unwrap(),
            dir.path().file_name().unwrap(),
        );
        prism_sys::beneath::remove_tree(fs::File::open(parent).unwrap(), name).unwrap();
    }
}
