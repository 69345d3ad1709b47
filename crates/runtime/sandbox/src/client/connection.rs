//! The connection to the supervisor. A reader thread forwards events and replies; if the supervisor
//! dies, it starts a new one and emits [`RunEvent::Restarted`].

use std::collections::HashMap;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prism_runtime::{EventSink, RunEvent, RuntimeError};
use prism_sys::processors;
use prism_types::Backoff;

use super::connect::{EstablishedSocket, connect, stop_if_dir_moved};
use super::{Config, RESPONSE_TIMEOUT, unavailable};
use crate::login::RunLifetime;
use crate::wire::{ProtocolVersion, QueryResponse, Reply, Request, SupervisorQuery};

type PendingReplies = HashMap<u64, SyncSender<Result<QueryResponse, RuntimeError>>>;

type VersionedSocket = (UnixStream, ProtocolVersion);

pub(super) struct ClientShared {
    pub(super) dir: PathBuf,
    idle: Duration,
    run_lifetime: RunLifetime,
    pub(super) sink: EventSink,
    writer: Mutex<Option<VersionedSocket>>,
    pending_replies: Mutex<PendingReplies>,
    next_query_id: AtomicU64,
    pub(super) closed: AtomicBool,
    pub(super) supports_builds: AtomicBool,
    pub(super) supports_format_5: AtomicBool,
    pub(super) guards_memory: AtomicBool,
    /// Set when the reader thread has exited.
    reader_exited: Mutex<bool>,
    /// This process's initial CPU affinity.
    cpus: Vec<usize>,
    /// True for at least as long as this process's affinity is restricted to fewer CPUs.
    pub(super) affinity_restricted: AtomicBool,
    reader_exit_signal: Condvar,
}

impl ClientShared {
    /// Connects to the supervisor and starts the reader thread.
    pub(super) fn open(config: Config) -> Result<Arc<Self>, RuntimeError> {
        if !config.shutdown_only {
            stop_if_dir_moved(&config.dir)?;
        }
        let connected = connect(&config.dir, config.idle_exit, config.run_lifetime)?;
        let shared = Arc::new(Self {
            dir: config.dir,
            idle: config.idle_exit,
            run_lifetime: config.run_lifetime,
            sink: config.sink,
            writer: Mutex::new(None),
            pending_replies: Mutex::new(HashMap::new()),
            next_query_id: AtomicU64::new(1),
            closed: AtomicBool::new(false),
            supports_builds: AtomicBool::new(false),
            supports_format_5: AtomicBool::new(false),
            guards_memory: AtomicBool::new(false),
            reader_exited: Mutex::new(false),
            cpus: processors::current_affinity(),
            affinity_restricted: AtomicBool::new(false),
            reader_exit_signal: Condvar::new(),
        });
        let reader = shared.activate(&connected)?;
        if connected.runs_lost {
            (shared.sink)(vec![RunEvent::Restarted]);
        }
        let incarnation = connected.incarnation;
        let thread = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("runtime-events".into())
            .stack_size(256 << 10)
            .spawn(move || thread.run_reader(reader, incarnation))
            .map_err(|e| unavailable(format_args!("start a thread: {e}")))?;
        Ok(shared)
    }

    pub(super) fn query(&self, query: SupervisorQuery) -> Result<QueryResponse, RuntimeError> {
        let number = self.next_query_id.fetch_add(1, Ordering::Relaxed);
        let (reply_tx, reply_rx) = sync_channel(1);
        self.pending_replies().insert(number, reply_tx);
        let sent = self.send(&Request::Ask {
            number,
            question: query,
        });
        if sent.is_err() {
            self.pending_replies().remove(&number);
        }
        sent?;
        reply_rx.recv_timeout(RESPONSE_TIMEOUT).unwrap_or_else(|e| {
            self.pending_replies().remove(&number);
            Err(unavailable(format_args!("no answer: {e}")))
        })
    }

    pub(super) fn writer(&self) -> MutexGuard<'_, Option<VersionedSocket>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending_replies(&self) -> MutexGuard<'_, PendingReplies> {
        self.pending_replies
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the supervisor closed the connection within [`RESPONSE_TIMEOUT`].
    pub(super) fn wait_for_hangup(&self) -> bool {
        let reader_exited = self
            .reader_exited
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let waited = self.reader_exit_signal.wait_timeout_while(
            reader_exited,
            RESPONSE_TIMEOUT,
            |reader_exited| !*reader_exited,
        );
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        if let Some((socket, _)) = self.writer().take() {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Makes `connected` the active connection and returns its read half.
    fn activate(&self, connected: &EstablishedSocket) -> Result<VersionedSocket, RuntimeError> {
        let writer = connected.socket.try_clone().map_err(unavailable)?;
        let reader = connected.socket.try_clone().map_err(unavailable)?;
        self.supports_builds
            .store(connected.supports_builds, Ordering::Release);
        self.supports_format_5
            .store(connected.supports_format_5, Ordering::Release);
        self.guards_memory
            .store(connected.guards_memory, Ordering::Release);
        *self.writer() = Some((writer, connected.version));
        Ok((reader, connected.version))
    }

    pub(super) fn send(&self, request: &Request) -> Result<(), RuntimeError> {
        // Encoded under the lock, because a replacement supervisor can have another version.
        let mut writer = self.writer();
        let (socket, version) = writer
            .as_mut()
            .ok_or_else(|| unavailable("it is restarting; try again in a moment"))?;
        let bytes = version
            .request_frame(request)
            .map_err(|e| RuntimeError::Invalid(format!("cannot encode the request: {e}")))?;
        socket.write_all(&bytes).map_err(|e| {
            // A partial frame may have been written, so the connection cannot be used again.
            *writer = None;
            unavailable(e)
        })
    }

    fn run_reader(&self, reader: VersionedSocket, incarnation: u64) {
        self.listen(reader, incarnation);
        *self
            .reader_exited
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = true;
        self.reader_exit_signal.notify_all();
    }

    /// Reads replies until the runtime is closed, reconnecting whenever the supervisor goes away.
    fn listen(&self, (reader, mut version): VersionedSocket, mut incarnation: u64) {
        let mut reader = io::BufReader::with_capacity(64 << 10, reader);
        loop {
            match version.read_reply(&mut reader) {
                Ok(Reply::Answer {
                    number,
                    answer: response,
                }) => {
                    if let Some(reply_tx) = self.pending_replies().remove(&number) {
                        let _ = reply_tx.send(response);
                    }
                }
                Ok(Reply::Events(events)) if events.is_empty() => {}
                Ok(Reply::Events(events)) => (self.sink)(events),
                Ok(Reply::Hello { .. }) => {}
                Ok(Reply::KeepTo(cpus)) => self.set_affinity(&cpus),
                Err(_) => {
                    if self.affinity_restricted.load(Ordering::SeqCst) {
                        // Restore the affinity, which the next supervisor inherits as our child.
                        self.set_affinity(&self.cpus);
                    }
                    *self.writer() = None;
                    self.pending_replies().clear();
                    let Some(((next_socket, next_version), next_incarnation)) =
                        self.reconnect(incarnation)
                    else {
                        return;
                    };
                    reader = io::BufReader::with_capacity(64 << 10, next_socket);
                    (version, incarnation) = (next_version, next_incarnation);
                }
            }
        }
    }

    fn set_affinity(&self, cpus: &[usize]) {
        self.affinity_restricted.store(true, Ordering::SeqCst);
        processors::set_process_affinity(cpus);
        self.affinity_restricted
            .store(cpus != self.cpus, Ordering::SeqCst);
    }

    /// Reconnects with exponential backoff. Returns `None` if the runtime is closed first.
    fn reconnect(&self, incarnation: u64) -> Option<(VersionedSocket, u64)> {
        const BACKOFF: Backoff = Backoff::from_millis(20, 5_000);
        let mut pause = BACKOFF.first;
        while !self.closed.load(Ordering::Acquire) {
            if let Ok(connected) = connect(&self.dir, self.idle, self.run_lifetime)
                && let Ok(reader) = self.activate(&connected)
            {
                // Emit the event only after reconnecting, because its handler will query which runs remain.
                if connected.incarnation != incarnation {
                    (self.sink)(vec![RunEvent::Restarted]);
                }
                return Some((reader, connected.incarnation));
            }
            std::thread::sleep(pause);
            pause = BACKOFF.after(pause);
        }
        None
    }
}
