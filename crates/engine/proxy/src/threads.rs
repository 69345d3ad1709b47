//! The threads that carry TCP connections. Each has its own runtime, so a connection never migrates
//! and its sockets wake only one thread.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::{Builder, Handle};

pub(crate) const MAX_THREADS: usize = 16;

/// Starts each thread on first use.
#[derive(Debug)]
pub(crate) struct DataThreads {
    runtimes: Vec<OnceLock<Handle>>,
    next: AtomicUsize,
}

impl DataThreads {
    pub(crate) fn new() -> Self {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            runtimes: vec![OnceLock::new(); count.min(MAX_THREADS)],
            next: 0.into(),
        }
    }

    /// Runs a task on the next thread, whose index `task` receives.
    pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(
        &self,
        task: impl FnOnce(usize) -> F,
    ) {
        let index = self.next.fetch_add(1, Ordering::Relaxed) % self.runtimes.len();
        let runtime = self.runtimes[index].get_or_init(|| {
            start_thread().unwrap_or_else(|error| {
                tracing::warn!(
                    "cannot start a thread, so the main thread takes its share: {error}"
                );
                Handle::current()
            })
        });
        runtime.spawn(task(index));
    }
}

fn start_thread() -> io::Result<Handle> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new()
        .name("prism-proxy".into())
        .spawn(move || {
            match Builder::new_current_thread()
                .enable_all()
                .max_blocking_threads(2)
                .build()
            {
                Ok(runtime) => {
                    let _ = sender.send(Ok(runtime.handle().clone()));
                    runtime.block_on(std::future::pending())
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        })?;
    receiver.recv().map_err(io::Error::other)?
}
