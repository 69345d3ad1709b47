//! An inotify instance. All instances together use at most half of the account's limits, because
//! the programs in sandboxes count against the same ones.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

/// Bounds a read of the queue while a program keeps filling it.
const EVENTS_MAX: usize = 1 << 16;

static INSTANCES: LazyLock<SharedLimit> = LazyLock::new(|| SharedLimit::read("max_user_instances"));
static WATCHES: LazyLock<SharedLimit> = LazyLock::new(|| SharedLimit::read("max_user_watches"));

#[derive(Debug)]
struct SharedLimit {
    name: &'static str,
    left: AtomicUsize,
}

impl SharedLimit {
    fn read(name: &'static str) -> Self {
        let text = std::fs::read_to_string(format!("/proc/sys/fs/inotify/{name}"));
        let limit: usize = text.unwrap_or_default().trim().parse().unwrap_or(0);
        let left = AtomicUsize::new(limit / 2);
        Self { name, left }
    }
}

/// A part of a limit, which returns when dropped.
#[derive(Debug)]
struct LimitShare {
    limit: &'static SharedLimit,
    count: usize,
}

impl LimitShare {
    fn new(limit: &'static SharedLimit, count: usize) -> io::Result<Self> {
        let mut share = Self { limit, count: 0 };
        share.resize(count).map(|()| share)
    }

    fn resize(&mut self, count: usize) -> io::Result<()> {
        let SharedLimit { name, left } = self.limit;
        let exchange = |left: usize| (left + self.count).checked_sub(count);
        left.try_update(Ordering::Relaxed, Ordering::Relaxed, exchange)
            .map_err(|_| {
                io::Error::other(format!("agents use half of fs.inotify.{name}; raise it"))
            })?;
        self.count = count;
        Ok(())
    }
}

impl Drop for LimitShare {
    fn drop(&mut self) {
        self.limit.left.fetch_add(self.count, Ordering::Relaxed);
    }
}

pub(super) struct QueuedEvent {
    pub(super) watch: i32,
    pub(super) flags: ReadFlags,
    /// The entry of a watched directory, or `None` for the watched inode itself.
    pub(super) name: Option<Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct EventQueue {
    /// Absent only during the drop.
    inotify: Option<OwnedFd>,
    watches: LimitShare,
    _instance: LimitShare,
}

impl EventQueue {
    pub(super) fn new(watches: usize) -> io::Result<Self> {
        Ok(Self {
            watches: LimitShare::new(&WATCHES, watches)?,
            _instance: LimitShare::new(&INSTANCES, 1)?,
            inotify: Some(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?),
        })
    }

    fn inotify(&self) -> Result<BorrowedFd<'_>, Errno> {
        self.inotify.as_ref().map(AsFd::as_fd).ok_or(Errno::BADF)
    }

    /// Sets the number of watches that this instance may have.
    pub(super) fn reserve(&mut self, watches: usize) -> io::Result<()> {
        self.watches.resize(watches)
    }

    pub(super) fn reserve_at_least(&mut self, watches: usize) -> io::Result<()> {
        self.reserve(watches.max(self.watches.count))
    }

    /// Watches the inode of an open file, which no rename or link can redirect.
    pub(super) fn add(&self, file: impl AsFd, events: WatchFlags) -> io::Result<i32> {
        let path = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
        // A caller would take the `NotFound` of a missing /proc for a deleted file.
        inotify::add_watch(self.inotify()?, path, events).map_err(io::Error::other)
    }

    pub(super) fn remove(&self, watch: i32) {
        // The kernel has already removed the watch of a deleted file.
        _ = self
            .inotify()
            .and_then(|inotify| inotify::remove_watch(inotify, watch));
    }

    pub(super) fn queued_bytes(&self) -> u64 {
        let bytes = self.inotify().and_then(rustix::io::ioctl_fionread);
        bytes.unwrap_or(u64::MAX)
    }

    /// Empties the queue. Returns `None` if events were lost.
    pub(super) fn read(&self) -> Option<Vec<QueuedEvent>> {
        let (mut buffer, mut events) = ([MaybeUninit::uninit(); 8192], Vec::new());
        let mut reader = inotify::Reader::new(self.inotify().ok()?, &mut buffer);
        while events.len() < EVENTS_MAX {
            match reader.next() {
                Ok(event) if !event.events().contains(ReadFlags::QUEUE_OVERFLOW) => {
                    events.push(QueuedEvent {
                        watch: event.wd(),
                        flags: event.events(),
                        name: event.file_name().map(|name| name.to_bytes().to_vec()),
                    });
                }
                Err(Errno::AGAIN) => return Some(events),
                Ok(_) | Err(_) => break,
            }
        }
        None
    }
}

impl Drop for EventQueue {
    fn drop(&mut self) {
        // The close waits for an RCU grace period, and the caller may be an async thread. If no
        // thread starts, the closure is dropped here.
        let inotify = self.inotify.take();
        _ = std::thread::Builder::new().spawn(move || drop(inotify));
    }
}
