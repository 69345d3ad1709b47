//! Enforces disk limits by measuring usage in a child about once a second. Tasks over the limit are
//! stopped; sandboxes first have writes blocked. Usage can overshoot between scans, but no single
//! file by more than [`BEYOND`].

use std::collections::BTreeSet;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use prism_runtime::{Launch, Scratch};
use prism_sys::process::{self, Fork};
use prism_sys::table::{self, Entry, State};
use prism_types::{Millis, RunId, RunNotes, StopCause};
use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, openat, statat};

use super::limits::size;
use super::run::RunKind;
use super::state::{MAX_RUNS, Supervisor};
use super::write_blocking::{self, DiskFullPhase};
use crate::procfs;

/// Between two counts of a run that is writing.
const SOON: Duration = Duration::from_secs(1);

/// The longest between two counts of a run with a program that does not seem to write, and of one without.
const LATER: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));

/// Counting takes at most one in this many parts of a processor's time.
const SHARE: u32 = 20;

/// With more active runs than this, scans are batched, because each one forks the supervisor.
const BATCH_ABOVE: usize = 256;
/// The longest pause between two batches.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Directories in directories; a tree that is deeper counts as too large, as it would hide what is in it.
const MAX_DEPTH: usize = 1_000;

/// Stands for a tree that is too deep, in the place of a count of files.
const TOO_DEEP: u64 = u64::MAX;

/// How much larger than the limit one file may become. A program whose write is refused there ends, and the shell that began it goes on
/// with half a file: so it is more than is written between two counts, which end the run and say why.
pub(crate) const BEYOND: u64 = 4 << 30;

/// What to do about it.
const RAISE: &str = "raise `resources.disk` if you need more";

/// Files that are looked at when a run is over, to see whether its disk was full.
const LOOKED_AT: u64 = 2_000;

/// Descriptors of a run that are looked at for files that are deleted and still open.
const MAX_OPEN: usize = 20_000;

/// The disk account of a run.
#[derive(Clone, Debug)]
pub struct DiskAccount {
    dir: PathBuf,
    bytes: u64,
    files: u64,
    /// Where folders of the machine lie inside, which have no limit.
    volumes: Vec<PathBuf>,
    /// What the last count found: bytes and files.
    found: (u64, u64),
    /// When to count next; never before a program ran in it.
    next: Option<Instant>,
    wait: Duration,
    /// Of a sandbox that is refused writes.
    pub(super) full: Option<DiskFullPhase>,
}

impl DiskAccount {
    /// That of a launch, if its disk is limited.
    pub fn of(launch: &Launch) -> Option<Self> {
        match &launch.scratch {
            Scratch::Disk { dir, bytes } if bytes.0 != 0 => Some(Self {
                dir: dir.clone(),
                bytes: bytes.0,
                files: files(bytes.0),
                volumes: launch.volumes.iter().map(|it| it.at.clone()).collect(),
                found: (0, 0),
                next: None,
                wait: SOON,
                full: None,
            }),
            _ => None,
        }
    }
}

impl DiskAccount {
    /// The limit.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether it is within its limits, if that is quickly seen.
    pub(super) fn has_room(&self) -> Option<bool> {
        let (bytes, files) = count(&self.dir, (self.bytes, LOOKED_AT));
        (files <= LOOKED_AT).then_some(bytes <= self.bytes && files <= self.files)
    }

    /// What a run has hit that was ended for the size of a file, which may be mostly holes.
    pub fn too_long(&self) -> String {
        format!(
            "limit {}, which also applies to the apparent size of sparse files; {RAISE}",
            size(self.bytes)
        )
    }

    /// What a run that is over has hit, if it was this limit. Not each tells: who is refused a write for the size of a file may end with
    /// any code, and so does the shell that started it.
    pub fn over(&self) -> Option<String> {
        let (bytes, _) = count(&self.dir, (self.bytes, LOOKED_AT));
        (bytes > self.bytes).then(|| format!("limit {}; {RAISE}", size(self.bytes)))
    }
}

/// Bytes that a scratch directory with this limit still takes.
/// A limit of 0 means unlimited.
pub fn room_in(dir: &Path, bytes: u64) -> u64 {
    if bytes == 0 {
        return u64::MAX;
    }
    match count(dir, (bytes, files(bytes))) {
        (_, count) if count > files(bytes) => 0,
        (used, _) => bytes.saturating_sub(used),
    }
}

/// Files that a limit in bytes allows.
pub fn files(bytes: u64) -> u64 {
    (bytes / 4096).clamp(1_024, 1 << 20)
}

/// The counting child.
struct DiskScanner {
    pid: u32,
    whom: Vec<(usize, RunId)>,
}

/// What the supervisor keeps for all accounts.
pub struct DiskAccounting {
    /// Where the counting child tells what it found.
    results: &'static [Entry],
    counter: Option<DiskScanner>,
    /// When to look whose time has come; `None` while no run has a limit.
    due: Option<Instant>,
    /// The earliest start of the next scan.
    paused_until: Instant,
}

impl DiskAccounting {
    /// # Errors
    /// The kernel's, of memory.
    pub fn new() -> Result<Self, String> {
        Ok(Self {
            results: table::map(MAX_RUNS).map_err(|e| format!("map the disk usage table: {e}"))?,
            counter: None,
            paused_until: Instant::now(),
            due: None,
        })
    }

    /// When there is something to do.
    pub fn due(&self) -> Option<Instant> {
        self.due
            .filter(|_| self.counter.is_none())
            .map(|due| due.max(self.paused_until))
    }

    /// Whether a child that ended was the counting one.
    pub fn is_counter(&self, pid: u32) -> bool {
        self.counter.as_ref().is_some_and(|c| c.pid == pid)
    }
}

/// One run to count.
struct Job {
    index: usize,
    dir: PathBuf,
    limit: (u64, u64),
    volumes: Vec<PathBuf>,
    /// The roots of its trees of processes.
    roots: Vec<u32>,
}

impl Supervisor {
    /// A program begins in a run (or in its sandbox): counts it soon.
    pub(super) fn watch_disk(&mut self, index: usize) {
        let soon = Instant::now() + SOON;
        let Some(account) = self.run(index).and_then(|run| run.account.as_mut()) else {
            return;
        };
        account.wait = SOON;
        account.next = Some(account.next.map_or(soon, |next| next.min(soon)));
        self.accounts.due = Some(self.accounts.due.map_or(soon, |due| due.min(soon)));
    }

    /// Begins to count what is due.
    pub(super) fn count_disks(&mut self, now: Instant) {
        if self.accounts.due().is_none_or(|due| due > now) {
            return;
        }

        let mut batch = Vec::new();
        let mut next: Option<Instant> = None;
        for (index, run) in self.runs.iter().enumerate() {
            let Some((run, account)) = run.as_ref().and_then(|r| Some((r, r.account.as_ref()?)))
            else {
                continue;
            };
            let Some(at) = account.next else {
                continue;
            };
            if at > now || run.pid == 0 {
                next = Some(next.map_or(at, |n: Instant| n.min(at)));
                continue;
            }
            let programs = self
                .inner(index)
                .filter_map(|exec| Some(self.runs[exec].as_ref()?.pid));
            let roots = programs.chain([run.pid]).filter(|pid| *pid != 0);
            batch.push(Job {
                index,
                dir: account.dir.clone(),
                limit: match run.kind {
                    RunKind::Sandbox => write_blocking::COUNTED,
                    _ => (account.bytes, account.files),
                },
                volumes: account.volumes.clone(),
                roots: roots.collect(),
            });
        }
        self.accounts.due = next;
        if batch.is_empty() {
            return;
        }
        for job in &batch {
            self.accounts.results[job.index].reset();
        }
        match process::fork(self.proof, 0, None) {
            Ok(Fork::Child) => {
                process::die_with_parent();
                let results = self.accounts.results;
                let counted = std::panic::catch_unwind(|| count_all(&batch, results));
                process::exit(i32::from(counted.is_err()))
            }
            Ok(Fork::Parent(pid)) => {
                self.busy.insert(pid);
                let whom = |job: &Job| Some((job.index, self.runs[job.index].as_ref()?.id.clone()));
                let whom = batch.iter().filter_map(whom).collect();
                self.accounts.counter = Some(DiskScanner { pid, whom });
            }
            // No process to be had just now; the next round tries again.
            Err(_) => self.accounts.due = Some(now + SOON),
        }
    }

    /// The counting child is done; it took so much of a processor.
    pub(super) fn disks_are_counted(&mut self, cpu_us: u64) {
        let Some(DiskScanner { whom, .. }) = self.accounts.counter.take() else {
            return;
        };
        let now = Instant::now();

        let rest = Duration::from_micros(cpu_us) * SHARE;
        if self.by_id.len() > BATCH_ABOVE {
            self.accounts.paused_until = now + rest.clamp(SOON, MAX_PAUSE);
        }
        for (index, id) in whom {
            let result = self.accounts.results[index].state();
            let busy = self.inner(index).next().is_some();
            let Some(run) = self.run(index).filter(|run| run.id == id) else {
                continue;
            };
            let most = if busy || run.kind == RunKind::Task {
                LATER.0
            } else {
                LATER.1
            };
            let Some(account) = run.account.as_mut() else {
                continue;
            };
            let (bytes, count) = match result {
                State::Ended { cpu_us, peak, .. } => (cpu_us, peak),
                _ => account.found,
            };
            account.wait = if (bytes, count) == account.found {
                (account.wait * 2).min(most)
            } else {
                SOON
            };
            account.found = (bytes, count);
            let over = if count == TOO_DEEP {
                Some(format!(
                    "directories are nested more than {MAX_DEPTH} levels deep"
                ))
            } else if bytes > account.bytes {
                let (found, limit) = (size(bytes), size(account.bytes));
                Some(format!(
                    "limit {limit}, found {found} in {count} files; {RAISE}"
                ))
            } else {
                (count > account.files)
                    .then(|| format!("limit {} files, found {count}; {RAISE}", account.files))
            };
            let wait = if over.is_some() && busy {
                write_blocking::AGAIN
            } else {
                account.wait
            };
            let due = now + wait.max(rest);
            account.next = Some(due);
            self.accounts.due = Some(self.accounts.due.map_or(due, |d| d.min(due)));
            match over {
                None => self.allow_writes(index),
                Some(_) if self.refuse_writes(index, (bytes, count)) => {}
                Some(over) => self.end_for_disk(index, &over),
            }
        }
    }

    fn end_for_disk(&mut self, index: usize, over: &str) {
        for each in self.inner(index).chain([index]).collect::<Vec<_>>() {
            if let Some(run) = self.run(each) {
                run.ending.get_or_insert(StopCause::DiskExceeded);
                run.trouble = Some((RunNotes::NONE, over.to_owned()));
            }
        }
        self.end(index, StopCause::DiskExceeded, Millis(0));
    }
}

/// The life of the counting child.
fn count_all(batch: &[Job], results: &[Entry]) {
    for job in batch {
        let (mut bytes, files) = count(&job.dir, job.limit);
        if bytes <= job.limit.0 {
            bytes += deleted(&job.roots, &job.volumes);
        }
        results[job.index].ended(0, bytes, files);
    }
}

/// Room that a directory's tree takes on disk, and how many files it has; stops at the limit.
fn count(dir: &Path, (max_bytes, max_files): (u64, u64)) -> (u64, u64) {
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
        let taken = u64::try_from(stat.st_blocks).unwrap_or(0) * 512;
        let is_dir = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        // A file with several names is counted once in all.
        bytes += taken / if is_dir { 1 } else { stat.st_nlink.max(1) };
        // The kernel stopped it there; not every file system counts at once what was written.
        let length = u64::try_from(stat.st_size).unwrap_or(0);
        if length == max_bytes.saturating_add(BEYOND) {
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

/// Room of files that are deleted and still open in these trees of processes, but for those in `volumes`.
fn deleted(roots: &[u32], volumes: &[PathBuf]) -> u64 {
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    let mut looked = 0;
    let processes = roots
        .iter()
        .flat_map(|root| std::iter::once(*root).chain(procfs::descendants(*root)));
    for pid in processes {
        let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else {
            continue;
        };
        for descriptor in descriptors.flatten() {
            looked += 1;
            if looked > MAX_OPEN {
                return bytes;
            }
            let at = descriptor.path();
            let Ok(target) = fs::read_link(&at) else {
                continue;
            };
            let name = target.as_os_str().as_encoded_bytes();
            // Memory that has a descriptor counts as memory.
            let in_memory = [&b"/memfd:"[..], b"/dev/shm/", b"/run/shm/"]
                .iter()
                .any(|at| name.starts_with(at));
            let elsewhere = volumes.iter().any(|volume| target.starts_with(volume));
            if !name.ends_with(b" (deleted)") || in_memory || elsewhere {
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
    fn a_tree_is_counted_as_the_disk_holds_it() {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().join("one/two");
        fs::create_dir_all(&at).unwrap();
        fs::write(at.join("data"), vec![7; 1 << 20]).unwrap();
        fs::hard_link(at.join("data"), at.join("again")).unwrap();
        let sparse = fs::File::create(at.join("sparse")).unwrap();
        sparse.set_len(1 << 40).unwrap();
        std::os::unix::fs::symlink("/", at.join("out")).unwrap();
        // Some file systems find room only when they write back.
        rustix::fs::sync();
        let (bytes, files) = count(dir.path(), (u64::MAX, u64::MAX));
        assert_eq!(files, 6);
        assert!((1 << 20..2 << 20).contains(&bytes), "{bytes}");
        let (bytes, _) = count(dir.path(), (1 << 16, u64::MAX));
        assert!(bytes > 1 << 16);
        assert_eq!(count(dir.path(), (u64::MAX, 2)).1, 3);
    }

    #[test]
    fn a_tree_without_end_is_too_deep() {
        let dir = tempfile::tempdir().unwrap();
        let mut at = open(CWD, dir.path()).unwrap();
        for _ in 0..MAX_DEPTH + 5 {
            let fd = at.fd().unwrap();
            rustix::fs::mkdirat(fd, "d", Mode::RWXU).unwrap();
            at = open(fd, "d").unwrap();
        }
        assert_eq!(count(dir.path(), (u64::MAX, u64::MAX)).1, TOO_DEEP);
        drop(at);
        let (parent, name) = (
            dir.path().parent().unwrap(),
            dir.path().file_name().unwrap(),
        );
        prism_sys::beneath::remove_tree(fs::File::open(parent).unwrap(), name).unwrap();
    }
}
