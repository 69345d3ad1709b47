//! Detects kernel state that could leak to the next task: connections, IPC objects, and changes to
//! init's limits and priorities.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileExt;

use prism_sys::processors;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags};

use crate::child::network::SocketCounter;
use crate::child::pids;

/// Each reads the same as long as nothing was left, and is shorter than [`TEXT`] then.
const LISTS: [&str; 4] = [
    "/proc/sysvipc/msg",
    "/proc/sysvipc/sem",
    "/proc/sysvipc/shm",
    "/proc/self/limits",
];
const TEXT: usize = 2_048;

/// All of it before the first task.
pub struct Baseline {
    lists: Vec<(File, Vec<u8>)>,
    /// The directory of message queues, and its size, which grows with each.
    queues: (OwnedFd, i64),
    sockets: SocketCounter,
    scheduling: ([u64; 7], libc::c_long),
    /// Tells the last process number that was given; and those of the sandbox's own from there on.
    numbers: (File, Range<u32>),
}

/// The directory of this namespace's message queues, mounted nowhere. Takes the powers that build a sandbox.
pub fn message_queues() -> io::Result<OwnedFd> {
    let system = rustix::mount::fsopen("mqueue", FsOpenFlags::FSOPEN_CLOEXEC)?;
    rustix::mount::fsconfig_create(system.as_fd())?;
    let (flags, way) = (
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::MOUNT_ATTR_RDONLY,
    );
    let directory = rustix::mount::fsmount(system.as_fd(), flags, way)?;
    prism_sys::stdio::copy_above(directory.as_fd(), 10)
}

impl Baseline {
    pub fn take(queues: OwnedFd) -> io::Result<Self> {
        let list = |path: &&str| {
            let file = File::open(path)?;
            read(&file).map(|text| (file, text))
        };
        let size = rustix::fs::fstat(&queues)?.st_size;
        let last = File::open(pids::LAST)?;
        let given = number(&last).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self {
            lists: LISTS.iter().map(list).collect::<io::Result<_>>()?,
            queues: (queues, size),
            sockets: SocketCounter::here()?,
            scheduling: processors::scheduling()?,
            numbers: (last, given..given + pids::BLOCK),
        })
    }

    /// Whether all is as it was, and as many process numbers are left as the last task took.
    pub fn holds(&mut self) -> bool {
        let ((queues, size), (last, own)) = (&self.queues, &mut self.numbers);
        let Some(given) = number(last).filter(|given| own.contains(given)) else {
            return false;
        };
        let taken = given - std::mem::replace(&mut own.start, given);
        let is_same = |(file, text): &(File, Vec<u8>)| read(file).is_ok_and(|now| now == *text);
        given + taken <= own.end
            && !self.sockets.linger()
            && self.lists.iter().all(is_same)
            && rustix::fs::fstat(queues).is_ok_and(|now| now.st_size == *size)
            && processors::scheduling().is_ok_and(|now| now == self.scheduling)
    }
}

fn read(file: &File) -> io::Result<Vec<u8>> {
    let mut text = [0; TEXT];
    match file.read_at(&mut text, 0)? {
        TEXT => Err(io::ErrorKind::FileTooLarge.into()),
        length => Ok(text[..length].to_vec()),
    }
}

fn number(file: &File) -> Option<u32> {
    str::from_utf8(&read(file).ok()?).ok()?.trim().parse().ok()
}
