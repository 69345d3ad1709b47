//! The connection to the node's hub, which ends whenever the daemon restarts.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use prism_types::Backoff;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::{CallDecision, CallHeld, CallRequest, LINE_BYTES_MAX, ToHub};

const RECONNECT: Backoff = Backoff::from_millis(10, 500);
/// Above this, the meter reconnects instead. Its greeting then replaces what was not sent.
const UNSENT_BYTES_MAX: usize = 4 << 20;
const IDLE_BUFFER_BYTES: usize = 4 << 10;

#[derive(Deserialize)]
#[serde(untagged)]
enum FromHub {
    Decision(Box<CallDecision>),
    Held(CallHeld),
}

#[derive(Default)]
pub(crate) struct HubConnection {
    socket: RefCell<Option<Rc<OwnedWriteHalf>>>,
    unsent: RefCell<Vec<u8>>,
    questions: RefCell<BTreeMap<u64, Question>>,
    changed: Notify,
    is_closing: Cell<bool>,
    /// Whether the hub's latest line showed that no limit applies.
    pub is_unlimited: Cell<bool>,
    /// Whether the hub has missed a deadline since its latest line.
    pub is_silent: Cell<bool>,
}

struct Question {
    decision: oneshot::Sender<CallDecision>,
    is_held: Rc<Cell<bool>>,
}

impl HubConnection {
    pub(crate) fn is_connected(&self) -> bool {
        self.socket.borrow().is_some()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    pub(crate) fn waiting_calls(&self) -> usize {
        self.questions.borrow().len()
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Self) -> bool) {
        while !condition(self) {
            self.changed.notified().await;
        }
    }

    /// The receiver fails if the connection ends. `is_held` is set once the hub says that it waits.
    pub(crate) fn ask(
        &self,
        request: CallRequest,
        is_held: Rc<Cell<bool>>,
    ) -> oneshot::Receiver<CallDecision> {
        let (decision, receiver) = oneshot::channel();
        self.questions
            .borrow_mut()
            .insert(request.number, Question { decision, is_held });
        self.send(&ToHub::Begin(request));
        receiver
    }

    pub(crate) fn forget(&self, number: u64) {
        self.questions.borrow_mut().remove(&number);
    }

    /// Writes at once if the socket allows it. Drops the message while the hub is away.
    pub(crate) fn send(&self, message: &ToHub) {
        if let (true, Ok(line)) = (self.is_connected(), serde_json::to_vec(message)) {
            self.unsent.borrow_mut().extend_from_slice(&line);
            self.unsent.borrow_mut().push(b'\n');
            self.flush();
        }
    }

    /// Makes [`Self::maintain`] return once the hub has read everything, or is away.
    pub(crate) fn close(&self) {
        self.is_closing.set(true);
        self.changed.notify_waiters();
    }

    /// A call reports the hub's absence if it matters, so errors are dropped here.
    pub(crate) async fn maintain(&self, path: &Path, hello: impl Fn() -> ToHub) {
        let mut delay = Duration::ZERO;
        loop {
            if let Ok(stream) = connect(path).await {
                let (reader, writer) = stream.into_split();
                *self.socket.borrow_mut() = Some(Rc::new(writer));
                self.send(&hello());
                self.changed.notify_waiters();
                let mut reading = pin!(self.read(reader, &mut delay));
                let is_reading = tokio::select! {
                    _ = &mut reading => false,
                    _ = self.write() => true,
                };
                self.disconnect();
                if is_reading && self.is_closing() {
                    let _ = reading.await;
                }
            }
            delay = RECONNECT.after(delay);
            if timeout(delay, self.until(Self::is_closing)).await.is_ok() {
                return;
            }
        }
    }

    /// Resets `delay` only once the hub answers, so that one that drops each connection gets a pause.
    async fn read(&self, reader: OwnedReadHalf, delay: &mut Duration) -> io::Result<()> {
        let (mut reader, mut line) = (
            BufReader::with_capacity(IDLE_BUFFER_BYTES, reader),
            Vec::new(),
        );
        loop {
            line.clear();
            (&mut reader)
                .take(LINE_BYTES_MAX as u64)
                .read_until(b'\n', &mut line)
                .await?;
            if !line.ends_with(b"\n") {
                return Ok(());
            }
            *delay = Duration::ZERO;
            self.is_silent.set(false);
            // The relay outlives an upgrade of the daemon, which may add messages.
            if let Ok(message) = serde_json::from_slice(&line) {
                self.receive(message);
            }
        }
    }

    fn receive(&self, message: FromHub) {
        let mut questions = self.questions.borrow_mut();
        match message {
            FromHub::Decision(decision) => {
                self.is_unlimited.set(!decision.is_limited);
                if let Some(question) = questions.remove(&decision.number) {
                    let _ = question.decision.send(*decision);
                }
            }
            FromHub::Held(CallHeld { held }) => {
                self.is_unlimited.set(false);
                if let Some(question) = questions.get(&held) {
                    question.is_held.set(true);
                }
            }
        }
    }

    async fn write(&self) -> Option<()> {
        let has_unsent = |hub: &Self| !hub.unsent.borrow().is_empty();
        loop {
            self.until(|hub| has_unsent(hub) || hub.is_closing() || !hub.is_connected())
                .await;
            let socket = self.socket.borrow().clone().filter(|_| has_unsent(self))?;
            tokio::select! {
                _ = socket.writable() => self.flush(),
                () = self.until(|hub| !hub.is_connected()) => {}
            }
        }
    }

    fn flush(&self) {
        let Some(socket) = self.socket.borrow().clone() else {
            return;
        };
        let mut unsent = self.unsent.borrow_mut();
        let has_failed = match socket.try_write(&unsent) {
            Ok(len) => {
                unsent.drain(..len);
                false
            }
            Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        };
        if has_failed || unsent.len() > UNSENT_BYTES_MAX {
            drop(unsent);
            self.disconnect();
        } else if unsent.is_empty() {
            unsent.shrink_to(IDLE_BUFFER_BYTES);
        } else {
            self.changed.notify_waiters();
        }
    }

    /// Dropping the write half shuts it down, so the hub reads to the end and closes its side.
    fn disconnect(&self) {
        self.socket.take();
        self.unsent.take();
        self.questions.take();
        self.changed.notify_waiters();
    }
}

/// Connects through the directory's descriptor, because a socket address has only 108 bytes.
async fn connect(path: &Path) -> io::Result<UnixStream> {
    let (dir, name) = path
        .parent()
        .zip(path.file_name())
        .ok_or(io::ErrorKind::InvalidInput)?;
    let dir = File::open(dir)?;
    UnixStream::connect(format!(
        "/proc/self/fd/{}/{}",
        dir.as_raw_fd(),
        name.display()
    ))
    .await
}
