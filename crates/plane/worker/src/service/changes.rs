//! Wakes readers through inotify when a command writes output. Polling would deliver stdout and
//! stderr out of order.

use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// One inotify instance for the node, made when it is first needed.
#[derive(Default)]
pub(super) struct ChangeNotifier(OnceLock<Option<(Arc<Watches>, AbortOnDropHandle<()>)>>);

struct Watches {
    inotify: AsyncFd<OwnedFd>,
    told: Mutex<HashMap<i32, watch::Sender<()>>>,
}

/// A reader's interest in one directory.
pub(super) struct Watch {
    all: Arc<Watches>,
    number: i32,
    news: Option<watch::Receiver<()>>,
}

impl ChangeNotifier {
    /// Watches a directory of output; `None` where the kernel's limits allow no more.
    pub(super) fn watch(&self, dir: &Path) -> Option<Watch> {
        let (all, _) = self
            .0
            .get_or_init(|| {
                let inotify = crate::channels::register(
                    inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?,
                )
                .ok()?;
                let all = Arc::new(Watches {
                    inotify,
                    told: Mutex::default(),
                });
                Some((
                    all.clone(),
                    AbortOnDropHandle::new(prism_spawn::task(all.tell())),
                ))
            })
            .as_ref()?;
        let mut told = all.lock();
        let number = inotify::add_watch(&all.inotify, dir, WatchFlags::MODIFY).ok()?;
        let news = Some(told.entry(number).or_default().subscribe());
        Some(Watch {
            all: all.clone(),
            number,
            news,
        })
    }
}

impl Watches {
    fn lock(&self) -> MutexGuard<'_, HashMap<i32, watch::Sender<()>>> {
        self.told.lock()
    }

    async fn tell(self: Arc<Self>) {
        let read = |fd: &OwnedFd| {
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut events = inotify::Reader::new(fd, &mut buffer);
            loop {
                let event = events.next()?;
                let (number, flags) = (event.wd(), event.events());
                if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                    self.lock()
                        .values()
                        .for_each(|readers| readers.send_replace(()));
                } else if flags.contains(ReadFlags::IGNORED) {
                    // The directory was removed.
                    self.lock().remove(&number);
                } else if let Some(readers) = self.lock().get(&number) {
                    readers.send_replace(());
                }
                if events.is_buffer_empty() {
                    return Ok(());
                }
            }
        };
        while self
            .inotify
            .async_io(Interest::READABLE, read)
            .await
            .is_ok()
        {
            // A flood wakes the reader of the silent stream no more often than this.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    }
}

impl Watch {
    /// Ends when something was written since the last time.
    pub(super) async fn changed(&mut self) -> Option<()> {
        self.news.as_mut()?.changed().await.ok()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut told = self.all.lock();
        self.news = None;
        if told.get(&self.number).is_some_and(watch::Sender::is_closed) {
            told.remove(&self.number);
            let _gone_with_its_directory = inotify::remove_watch(&self.all.inotify, self.number);
        }
    }
}
