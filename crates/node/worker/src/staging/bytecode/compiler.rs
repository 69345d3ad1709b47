//! Runs a node's compilations one at a time, on a thread that exists while there are any.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use prism_runtime::{HostFiles, RunEvent, Runtime};
use prism_types::{Millis, RunId, RunReport};

use super::CompilerInputs;
use super::layer::CacheEntry;
use super::sandbox::{BytecodeBuild, TIME_LIMIT};

const RUN_PREFIX: &str = "bytecode.";
/// Further requests are dropped. The next job or instance with the same key repeats its request.
const QUEUE_MAX: usize = 32;
/// The source that Python compiles in a millisecond, roughly.
const BYTES_PER_MS: u64 = 10_000;
/// A job waits for a compilation that should finish within this time, because its imports would take longer.
const NEARLY_DONE: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How long the exit of a run may take to arrive after its time limit.
const EXIT_WAIT: Duration = Duration::from_secs(60);

#[derive(Default)]
struct CompilerState {
    /// The first one is being compiled.
    queue: VecDeque<(CacheEntry, Arc<CompilerInputs>)>,
    /// When that one should finish. `None` while its sources are being listed.
    expected_end: Option<Instant>,
    /// The current run, and the thread that waits for its exit.
    run: Option<(RunId, SyncSender<RunReport>)>,
}

/// The queue of a node's compilations.
pub(crate) struct BytecodeCompiler {
    runtime: Arc<dyn Runtime>,
    files: Arc<dyn HostFiles>,
    data_dir: PathBuf,
    state: Mutex<CompilerState>,
    changed: Condvar,
}

impl BytecodeCompiler {
    pub(crate) fn new(
        data_dir: &Path,
        runtime: Arc<dyn Runtime>,
        files: Arc<dyn HostFiles>,
    ) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            files,
            data_dir: data_dir.to_owned(),
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Queues a compilation. With `may_wait`, waits for one that is nearly done.
    pub(super) fn request(
        self: &Arc<Self>,
        entry: CacheEntry,
        inputs: CompilerInputs,
        may_wait: bool,
    ) {
        let mut state = self.state.lock();
        if state.queue.iter().any(|(queued, _)| *queued == entry) {
            let now = Instant::now();
            while may_wait && state.queue.front().is_some_and(|(it, _)| *it == entry) {
                let end = state.expected_end.unwrap_or(now);
                let deadline = end.min(now) + WAIT_MAX;
                if end > now + NEARLY_DONE
                    || self.changed.wait_until(&mut state, deadline).timed_out()
                {
                    break;
                }
            }
        } else if state.queue.len() < QUEUE_MAX {
            state.queue.push_back((entry, Arc::new(inputs)));
            // A strong reference would keep a stopped worker's runtime open.
            let compiler = Arc::downgrade(self);
            let thread = std::thread::Builder::new().name("bytecode".to_owned());
            if state.queue.len() == 1 && thread.spawn(move || drain(&compiler)).is_err() {
                state.queue.clear();
            }
        }
    }

    /// Returns whether the event belongs to a compilation.
    pub(crate) fn on_event(self: &Arc<Self>, event: &RunEvent) -> bool {
        let (RunEvent::Started { id, .. } | RunEvent::Exited { id, .. }) = event else {
            return false;
        };
        if !id.as_str().starts_with(RUN_PREFIX) {
            return false;
        }
        if let RunEvent::Exited { report, .. } = event {
            let state = self.state.lock();
            if let Some((_, waiter)) = state.run.as_ref().filter(|(run, _)| run == id) {
                // An exit can arrive twice.
                let _ = waiter.try_send(report.clone());
            } else {
                // An earlier daemon started the run, or its thread has stopped waiting.
                let (compiler, id) = (Arc::clone(self), id.clone());
                prism_spawn::blocking(move || compiler.remove_run(&id));
            }
        }
        true
    }

    fn remove_run(&self, id: &RunId) {
        // The next start of the daemon removes anything that remains.
        let _ = self.runtime.forget(std::slice::from_ref(id));
        let _ = (self.files).discard(&crate::launch::scratch(&self.data_dir, id));
    }

    /// Removes the finished compilation from the queue, and returns whether there is another.
    fn advance(&self) -> bool {
        let mut state = self.state.lock();
        state.queue.pop_front();
        (state.expected_end, state.run) = (None, None);
        self.changed.notify_all();
        !state.queue.is_empty()
    }
}

fn drain(compiler: &Weak<BytecodeCompiler>) {
    let first = |it: Arc<BytecodeCompiler>| it.state.lock().queue.front().cloned();
    while let Some((entry, inputs)) = compiler.upgrade().and_then(first) {
        if let Err(error) = compile(compiler, &entry, &inputs)
            && error.kind() != io::ErrorKind::Interrupted
        {
            tracing::info!(%error, at = %inputs.targets[0].at.display(), "cannot compile Python bytecode; each run compiles its imports");
            // Without the marker, the next job tries again.
            let _ = std::fs::write(entry.failure_marker(), "\n");
        }
        if !compiler.upgrade().is_some_and(|it| it.advance()) {
            break;
        }
    }
}

fn compile(
    weak: &Weak<BytecodeCompiler>,
    entry: &CacheEntry,
    inputs: &CompilerInputs,
) -> io::Result<()> {
    let Some(compilation) = BytecodeBuild::begin(entry, inputs)? else {
        return Ok(());
    };
    let upgrade = || weak.upgrade().ok_or(io::ErrorKind::Interrupted);
    let nanos = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_nanos();
    let id = RunId::new(format!("{RUN_PREFIX}{nanos}")).map_err(io::Error::other)?;
    let (waiter, exit) = sync_channel(1);
    let compiler = upgrade()?;
    let scratch = crate::launch::scratch(&compiler.data_dir, &id);
    let mut state = compiler.state.lock();
    let expected = Duration::from_millis(compilation.source_bytes() / BYTES_PER_MS);
    state.expected_end = Some(Instant::now() + expected);
    state.run = Some((id.clone(), waiter));
    drop(state);
    compiler.changed.notify_all();
    let launch = compilation.launch(id.clone(), &scratch);
    let launched = compiler.runtime.launch(vec![launch]);
    launched.map_err(|e| io::Error::new(io::ErrorKind::Interrupted, e))?;
    drop(compiler);
    let report = exit.recv_timeout(Duration::from_millis(TIME_LIMIT.0) + EXIT_WAIT);
    let compiler = upgrade()?;
    let Ok(report) = report else {
        // The exit is then handled like that of an earlier daemon's run.
        let _ = compiler.runtime.stop(&[id], Millis(0));
        return Err(io::ErrorKind::Interrupted.into());
    };
    let published = compilation.publish(&*compiler.files, &scratch, &report);
    compiler.remove_run(&id);
    published
}
