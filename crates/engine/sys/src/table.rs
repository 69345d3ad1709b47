//! Shared-memory table through which children report their status to the supervisor without a pipe
//! each. The mapping does not survive exec.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicI32, AtomicU8, AtomicU32, AtomicU64, Ordering};

use rustix::fs::{MemfdFlags, SealFlags};
use rustix::process::{Resource, getrlimit};
use rustix::thread::futex;

use crate::processors::{WORDS, mask};
use crate::start_error::{StartError, StartErrorKind};

/// Bytes of a failure text that are kept.
pub const TEXT: usize = 208;

/// In `narrow`: the program's starters keep to fewer processors than it may use, and it has processors of its own.
const NARROW: u32 = 1;
const OWN: u32 = 2;

/// In `stays`: the first process clears up after its program, and it waits for another.
const CLEARS: u32 = 1;
const STAYS: u32 = 2;

/// One record. All zeroes is its state before use.
#[repr(C)]
#[derive(Debug)]
pub struct Entry {
    state: AtomicU32,
    status: AtomicI32,
    pid: AtomicU32,
    length: AtomicU32,
    hold: AtomicU32,
    made: AtomicU32,
    narrow: AtomicU32,
    stays: AtomicU32,
    inner_pid: AtomicU32,
    session: AtomicU32,
    own: [AtomicU64; WORDS],
    cpu_us: AtomicU64,
    peak: AtomicU64,
    room: [AtomicU64; 4],
    text: [AtomicU8; TEXT],
}

/// How far a process came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Still preparing.
    Preparing,
    /// Its program runs; the number is as the process that told it sees it (0 for none).
    Running(u32),
    /// Its program ended with this raw wait status.
    Ended {
        /// Raw wait status.
        status: i32,
        /// Processor time in microseconds.
        cpu_us: u64,
        /// Largest resident size, bytes.
        peak: u64,
    },
    /// The same, and others live that it has left.
    Left {
        /// Raw wait status.
        status: i32,
        /// Processor time in microseconds until then.
        cpu_us: u64,
        /// Largest resident size until then, bytes.
        peak: u64,
    },
    /// It could not be started, and why.
    Failed(String),
}

impl Entry {
    /// Makes the record new.
    pub fn reset(&self) {
        self.length.store(0, Ordering::Release);
        self.keep_room([0; 4]);
        self.hold.store(0, Ordering::Release);
        self.made.store(0, Ordering::Release);
        self.narrow.store(0, Ordering::Release);
        self.stays.store(0, Ordering::Release);
        self.set_inner_pid(0);
        self.set_session(0);
        self.state.store(0, Ordering::Release);
        self.pid.store(0, Ordering::Release);
    }

    /// Makes the process wait before its program, in [`Entry::await_release`], until [`Entry::release`]. To be said before it is
    /// made.
    pub fn hold(&self) {
        self.hold.store(1, Ordering::Release);
    }

    /// Lets it begin its program.
    pub fn release(&self) {
        self.hold.store(0, Ordering::Release);
        let shared = futex::Flags::empty();
        // There is one waiter at most; a failure would be of the address.
        let _woken = futex::wake(&self.hold, shared, 1);
    }

    /// Waits until it may begin its program.
    pub fn await_release(&self) {
        while self.hold.load(Ordering::Acquire) == 1 {
            // Woken, or a signal, or released in between: looked at again.
            let _again = futex::wait(&self.hold, futex::Flags::empty(), 1, None);
        }
    }

    /// Says that those who start the program keep to fewer processors than it may use. To be said before they do.
    pub fn born_narrow(&self) {
        self.narrow.fetch_or(NARROW, Ordering::Release);
    }

    /// Whether they do.
    pub(crate) fn is_born_narrow(&self) -> bool {
        self.narrow.load(Ordering::Acquire) & NARROW != 0
    }

    /// Has the program begin on these processors. To be said before it is made or released.
    pub fn give_processors(&self, cpus: &[usize]) {
        for (to, word) in self.own.iter().zip(mask(cpus)) {
            to.store(word, Ordering::Relaxed);
        }
        self.narrow.fetch_or(OWN, Ordering::Release);
    }

    /// Their mask, if it was given any.
    pub(crate) fn processors(&self) -> Option<&[AtomicU64; WORDS]> {
        (self.narrow.load(Ordering::Acquire) & OWN != 0).then_some(&self.own)
    }

    /// The number of the process that was made for this record by [`crate::sibling`], as whoever made it sees it; 0 before.
    pub fn made(&self) -> u32 {
        self.made.load(Ordering::Acquire)
    }

    /// Where that number is put.
    pub(crate) fn made_at(&self) -> &AtomicU32 {
        &self.made
    }

    /// 1 while it is held; a futex.
    pub(crate) fn held(&self) -> &AtomicU32 {
        &self.hold
    }

    pub(crate) fn set_inner_pid(&self, pid: u32) {
        self.inner_pid.store(pid, Ordering::Release);
    }

    /// The PID of a command in its sandbox's namespace.
    pub fn inner_pid(&self) -> Option<u32> {
        Some(self.inner_pid.load(Ordering::Acquire)).filter(|pid| *pid != 0)
    }

    /// Records the session of a command that does not lead it.
    pub fn set_session(&self, session: u32) {
        self.session.store(session, Ordering::Release);
    }

    /// The value from [`Entry::set_session`].
    pub fn session(&self) -> Option<u32> {
        Some(self.session.load(Ordering::Acquire)).filter(|id| *id != 0)
    }

    /// Tells that the program runs.
    pub fn running(&self, pid: u32) {
        self.pid.store(pid, Ordering::Release);
        self.state.store(1, Ordering::Release);
    }

    /// Tells how the program ended.
    pub fn ended(&self, status: i32, cpu_us: u64, peak: u64) {
        self.over(2, status, cpu_us, peak);
    }

    /// Says that the program has ended well and what it left is cleared away, before the end is told.
    pub fn begin_clearing(&self) {
        self.stays.store(CLEARS, Ordering::Release);
    }

    /// Whether that was said.
    pub fn has_ended_well(&self) -> bool {
        self.stays.load(Ordering::Acquire) != 0
    }

    /// Says that whoever tells the end waits for another program afterwards; to be done before [`Entry::ended`].
    pub fn stay(&self) {
        self.stays.store(STAYS, Ordering::Release);
    }

    /// Whether it does.
    pub fn stays(&self) -> bool {
        self.stays.load(Ordering::Acquire) == STAYS
    }

    /// Tells the same while others live that the program has left; [`Entry::ended`] follows.
    pub fn left(&self, status: i32, cpu_us: u64, peak: u64) {
        self.over(4, status, cpu_us, peak);
    }

    fn over(&self, state: u32, status: i32, cpu_us: u64, peak: u64) {
        self.status.store(status, Ordering::Relaxed);
        self.cpu_us.store(cpu_us, Ordering::Relaxed);
        self.peak.store(peak, Ordering::Relaxed);
        self.state.store(state, Ordering::Release);
    }

    /// Tells why nothing was started; the text is cut to what fits.
    pub fn failed(&self, why: &str) {
        self.store_failure(StartErrorKind::Other, why);
    }

    /// Like [`Entry::failed`], and keeps the cause.
    pub fn failed_with(&self, error: &StartError) {
        self.store_failure(error.kind, &error.message);
    }

    /// The cause of a [`State::Failed`]; `Other` in any other state.
    pub fn failure_kind(&self) -> StartErrorKind {
        match self.state.load(Ordering::Acquire) {
            3 => StartErrorKind::from_code(self.status.load(Ordering::Relaxed)),
            _ => StartErrorKind::Other,
        }
    }

    fn store_failure(&self, kind: StartErrorKind, why: &str) {
        // A failed start has no wait status, so the field holds the cause.
        self.status.store(kind as i32, Ordering::Relaxed);
        self.note(why);
        self.state.store(3, Ordering::Release);
    }

    /// Leaves what a [`crate::first::Record`] says of room; to be done before telling an end.
    pub fn keep_room(&self, room: [u64; 4]) {
        for (to, from) in self.room.iter().zip(room) {
            to.store(from, Ordering::Relaxed);
        }
    }

    /// What was left of room; zeroes if nothing was.
    pub fn room(&self) -> [u64; 4] {
        self.room.each_ref().map(|n| n.load(Ordering::Relaxed))
    }

    fn note(&self, why: &str) {
        let bytes = &why.as_bytes()[..why.len().min(TEXT)];
        for (to, from) in self.text.iter().zip(bytes) {
            to.store(*from, Ordering::Relaxed);
        }
        let length = u32::try_from(bytes.len()).unwrap_or(0);
        self.length.store(length, Ordering::Relaxed);
    }

    fn text(&self) -> String {
        let length = self.length.load(Ordering::Relaxed) as usize;
        let bytes: Vec<u8> = self
            .text
            .iter()
            .take(length)
            .map(|b| b.load(Ordering::Relaxed))
            .collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The number that was told with [`Entry::running`]; stays after the end.
    pub fn pid(&self) -> u32 {
        self.pid.load(Ordering::Acquire)
    }

    /// Reads the record.
    pub fn state(&self) -> State {
        match self.state.load(Ordering::Acquire) {
            0 => State::Preparing,
            1 => State::Running(self.pid.load(Ordering::Acquire)),
            2 => State::Ended {
                status: self.status.load(Ordering::Relaxed),
                cpu_us: self.cpu_us.load(Ordering::Relaxed),
                peak: self.peak.load(Ordering::Relaxed),
            },
            4 => State::Left {
                status: self.status.load(Ordering::Relaxed),
                cpu_us: self.cpu_us.load(Ordering::Relaxed),
                peak: self.peak.load(Ordering::Relaxed),
            },
            _ => State::Failed(self.text()),
        }
    }
}

/// Maps `count` records for the life of this process. Memory is taken only for those that are used.
///
/// # Errors
/// The kernel's.
pub fn map(count: usize) -> io::Result<&'static [Entry]> {
    map_from(count, libc::MAP_ANONYMOUS, -1)
}

/// Makes `count` records for processes that are no forks of each other; see [`map_file`].
///
/// # Errors
/// The kernel's, or a limit on the size of files that is too low.
pub fn file(count: usize) -> io::Result<OwnedFd> {
    let bytes = (count * size_of::<Entry>()) as u64;
    // The kernel would answer with a signal.
    if getrlimit(Resource::Fsize)
        .current
        .is_some_and(|most| most < bytes)
    {
        let why = format!("the file size limit (ulimit -f) must be at least {bytes} bytes");
        return Err(io::Error::other(why));
    }
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let file = rustix::fs::memfd_create("prism-table", flags)?;
    rustix::fs::ftruncate(&file, bytes)?;
    rustix::fs::fcntl_add_seals(&file, SealFlags::SHRINK)?;
    Ok(file)
}

/// Maps the records of a [`file()`] for the life of this process.
///
/// # Errors
/// The kernel's; EINVAL for a file that could shrink beneath them.
pub fn map_file(file: BorrowedFd<'_>) -> io::Result<&'static [Entry]> {
    if !rustix::fs::fcntl_get_seals(file)?.contains(SealFlags::SHRINK) {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    }
    let bytes = usize::try_from(rustix::fs::fstat(file)?.st_size).map_err(io::Error::other)?;
    map_from(bytes / size_of::<Entry>(), 0, file.as_raw_fd())
}

fn map_from(count: usize, kind: i32, fd: i32) -> io::Result<&'static [Entry]> {
    let bytes = count * size_of::<Entry>();
    // SAFETY: a new mapping at an address of the kernel's choice.
    let at = unsafe {
        libc::mmap(
            std::ptr::null_mut(),
            bytes,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_SHARED | libc::MAP_NORESERVE | kind,
            fd,
            0,
        )
    };
    if at == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the mapping is page-aligned, holds `count` records, is never unmapped, and any bytes are a valid Entry; every
    // field is atomic, so sharing it between processes is no data race.
    Ok(unsafe { std::slice::from_raw_parts(at.cast(), count) })
}
