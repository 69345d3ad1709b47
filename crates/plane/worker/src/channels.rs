//! Tracks open channels (byte streams) to this node's sandboxes.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes as Blob;
use futures::StreamExt;
use parking_lot::{Mutex, MutexGuard};
use prism_protocol::{ChannelAnswer, ChannelCall, NodeError, NodeStream, StreamItem, not_found};
use prism_runtime::{OpenedChannel, RuntimeError};
use prism_types::file_session::SessionKind;
use prism_types::{Endpoint, InstanceId, Reason, Rejection};
use rustix::net::{self, RecvFlags, SendFlags, Shutdown, SocketFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::timeout;

use crate::service::{rejection, running};
use crate::session::WorkerShared;

/// How long a call waits, and after how long without one a channel is closed.
const WAIT: Duration = Duration::from_secs(5);
const IDLE: Duration = Duration::from_secs(60);
/// Clients poll a directory watch whenever they like, and send nothing in between.
const WATCH_IDLE: Duration = Duration::from_secs(24 * 3600);
/// Maximum watches per sandbox. Each uses an inotify instance, of which an account has 128 by default.
const WATCH_MAX: usize = 32;
const WATCH: Endpoint = Endpoint::Files(SessionKind::Watch);
/// Most channels of one sandbox, and most bytes of one reading.
const OPEN_MAX: usize = 256;
const READ_MAX: usize = 256 << 10;
/// Smaller than `READ_MAX`, because a stalled client holds several chunks on the server.
const STREAM_CHUNK: u32 = 64 << 10;

struct Channel {
    socket: Arc<AsyncFd<OwnedFd>>,
    outcome: Box<dyn FnOnce() -> Result<(), RuntimeError> + Send>,
    used: Instant,
    was_read: bool,
    /// Set for listeners and watches.
    endpoint: Option<Endpoint>,
}

impl Channel {
    fn is_watch(&self) -> bool {
        self.endpoint == Some(WATCH)
    }

    fn close(self) -> prism_spawn::BlockingTask<Result<(), RuntimeError>> {
        let _closed_by_the_other_end = net::shutdown(&self.socket, Shutdown::Both);
        prism_spawn::blocking(self.outcome)
    }
}

/// By sandbox and number.
#[derive(Default)]
pub(crate) struct Channels(Mutex<BTreeMap<InstanceId, BTreeMap<u64, Channel>>>);

impl Channels {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, BTreeMap<u64, Channel>>> {
        self.0.lock()
    }

    /// Closes those of a sandbox that is over.
    pub(crate) fn close_all(&self, sandbox: InstanceId) {
        let open = self.lock().remove(&sandbox);
        open.into_iter()
            .flatten()
            .for_each(|(_, channel)| drop(channel.close()));
    }

    /// Closes those whose client has gone.
    pub(crate) fn sweep(&self) {
        for channel in self.lock().values_mut().flat_map(BTreeMap::values_mut) {
            // A stream holds the socket until its reader has finished.
            if channel.was_read && Arc::strong_count(&channel.socket) > 1 {
                channel.used = Instant::now();
            }
        }
        self.close_if(|channel| {
            channel.used.elapsed() > if channel.is_watch() { WATCH_IDLE } else { IDLE }
        });
    }

    /// What was on its way to a reader in an earlier session is lost, and the next reader would get the rest as if it were all.
    pub(crate) fn close_interrupted(&self) {
        self.close_if(|channel| channel.was_read);
    }

    fn close_if(&self, is_over: impl Fn(&Channel) -> bool) {
        for open in self.lock().values_mut() {
            let over: Vec<u64> = open
                .iter()
                .filter(|(_, c)| is_over(c))
                .map(|(n, _)| *n)
                .collect();
            over.iter()
                .filter_map(|n| open.remove(n))
                .for_each(|channel| drop(channel.close()));
        }
    }

    /// Closes a listener on this port whose client was killed: a living one asks again as soon as a call is over.
    async fn free_port(&self, sandbox: InstanceId, port: u16) {
        let listener = || {
            self.lock()
                .get(&sandbox)?
                .iter()
                .find(|(_, c)| c.endpoint == Some(Endpoint::Listen(port)))
                .map(|(number, c)| (*number, c.used))
        };
        let Some((number, used)) = listener() else {
            return;
        };
        tokio::time::sleep_until((used + WAIT + WAIT / 4).into()).await;
        if listener() == Some((number, used)) {
            let left = self
                .lock()
                .get_mut(&sandbox)
                .and_then(|open| open.remove(&number));
            drop(left.map(Channel::close));
        }
    }

    fn is_full(&self, sandbox: InstanceId) -> bool {
        self.lock().get(&sandbox).map_or(0, BTreeMap::len) >= OPEN_MAX
    }

    fn watches(&self, sandbox: InstanceId) -> usize {
        self.lock()
            .get(&sandbox)
            .map_or(0, |open| open.values().filter(|c| c.is_watch()).count())
    }

    fn add(
        &self,
        sandbox: InstanceId,
        OpenedChannel { socket, outcome }: OpenedChannel,
        endpoint: Option<Endpoint>,
    ) -> Result<ChannelAnswer, NodeError> {
        // Not counted up: after a restart an old number must not be another's channel.
        let mut number = [0; 8];
        rustix::rand::getrandom(&mut number, rustix::rand::GetRandomFlags::empty())
            .map_err(|e| broken(e.into()))?;
        let number = u64::from_ne_bytes(number);
        let _only_for_tcp = net::sockopt::set_tcp_nodelay(&socket, true);
        let socket = Arc::new(register(socket).map_err(broken)?);
        self.lock().entry(sandbox).or_default().insert(
            number,
            Channel {
                socket,
                outcome,
                used: Instant::now(),
                was_read: false,
                endpoint,
            },
        );
        Ok(ChannelAnswer::Opened(number))
    }

    fn socket(
        &self,
        sandbox: InstanceId,
        number: u64,
        reads: bool,
    ) -> Result<Arc<AsyncFd<OwnedFd>>, NodeError> {
        let mut all = self.lock();
        let channel = all
            .get_mut(&sandbox)
            .and_then(|open| open.get_mut(&number))
            .ok_or_else(closed)?;
        channel.used = Instant::now();
        channel.was_read |= reads;
        Ok(channel.socket.clone())
    }
}

/// Has the runtime watch a descriptor.
#[expect(
    deprecated,
    reason = "unsound only for a type that does not own its descriptor; its successor cannot be called in this ring"
)]
pub(crate) fn register(fd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(fd)
}

fn closed() -> NodeError {
    not_found(
        "the channel is closed; channels close on request, when the sandbox stops or its node restarts, after an interrupted read, or after a minute of inactivity",
    )
}

fn broken(e: io::Error) -> NodeError {
    Rejection::new(Reason::WrongState, format!("channel I/O failed: {e}"))
}

/// Carries a call out.
pub(crate) async fn call(
    shared: Arc<WorkerShared>,
    sandbox: InstanceId,
    call: ChannelCall,
) -> Result<ChannelAnswer, NodeError> {
    let all = &shared.channels;
    match call {
        ChannelCall::Open(to) => {
            if let Endpoint::Listen(port) = to {
                all.free_port(sandbox, port).await;
            }
            prism_spawn::blocking(move || open(&shared, sandbox, to))
                .await
                .map_err(|e| broken(e.into()))?
        }
        ChannelCall::OpenConsole => prism_spawn::blocking(move || open_console(&shared, sandbox))
            .await
            .map_err(|e| broken(e.into()))?,
        ChannelCall::Accept(number) => {
            let listener = all.socket(sandbox, number, false)?;
            let next = listener.async_io(Interest::READABLE, |fd| {
                Ok(net::accept_with(
                    fd,
                    SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
                )?)
            });
            match timeout(WAIT, next).await {
                Ok(socket) if !all.is_full(sandbox) => all.add(
                    sandbox,
                    OpenedChannel {
                        socket: socket.map_err(broken)?,
                        outcome: Box::new(|| Ok(())),
                    },
                    None,
                ),
                _ => Ok(ChannelAnswer::NotYet),
            }
        }
        ChannelCall::Read(number, 0) => all
            .socket(sandbox, number, false)
            .map(|_| ChannelAnswer::NotYet),
        ChannelCall::Read(number, most) => {
            let socket = all.socket(sandbox, number, true)?;
            Ok(
                match timeout(WAIT, read(&socket, most)).await.ok().transpose()? {
                    None => ChannelAnswer::NotYet,
                    Some(data) if data.is_empty() => ChannelAnswer::End,
                    Some(data) => ChannelAnswer::Data(data),
                },
            )
        }
        ChannelCall::Write(number, data, last) => {
            write(&*all.socket(sandbox, number, false)?, &data, last)
                .await
                .map_err(broken)
        }
        ChannelCall::Close(number) => {
            let channel = all
                .lock()
                .get_mut(&sandbox)
                .and_then(|open| open.remove(&number));
            let outcome = channel
                .ok_or_else(closed)?
                .close()
                .await
                .map_err(|e| broken(e.into()))?;
            outcome.map(|()| ChannelAnswer::End).map_err(rejection)
        }
    }
}

fn check_limit(shared: &WorkerShared, sandbox: InstanceId) -> Result<(), NodeError> {
    if shared.channels.is_full(sandbox) {
        return Err(Rejection::retryable(
            Reason::Overloaded,
            format!(
                "the sandbox has reached its limit of {OPEN_MAX} open connections and file transfers"
            ),
        ));
    }
    Ok(())
}

fn open_console(shared: &WorkerShared, id: InstanceId) -> Result<ChannelAnswer, NodeError> {
    let spec = running(shared, id)?.spec;
    check_limit(shared, id)?;
    let console = shared.drivers.console(&spec).map_err(rejection)?;
    let opened = OpenedChannel {
        socket: console.attach(id).map_err(rejection)?,
        outcome: Box::new(|| Ok(())),
    };
    shared.channels.add(id, opened, None)
}

fn open(
    shared: &WorkerShared,
    sandbox: InstanceId,
    to: Endpoint,
) -> Result<ChannelAnswer, NodeError> {
    let spec = running(shared, sandbox)?.spec;
    check_limit(shared, sandbox)?;
    let files = shared.drivers.files(&spec).map_err(rejection)?;
    if to == WATCH && shared.channels.watches(sandbox) >= WATCH_MAX {
        return Err(Rejection::new(
            Reason::WrongState,
            format!(
                "the sandbox has reached its limit of {WATCH_MAX} directory watches; stop one first"
            ),
        ));
    }
    let endpoint = (to == WATCH || matches!(to, Endpoint::Listen(_))).then(|| to.clone());
    shared.channels.add(
        sandbox,
        files.open_channel(sandbox, &spec, to).map_err(rejection)?,
        endpoint,
    )
}

/// Streams a channel's output. While idle, it has no buffer and no timer.
pub(crate) fn stream(shared: Arc<WorkerShared>, sandbox: InstanceId, number: u64) -> NodeStream {
    let attached = shared.channels.socket(sandbox, number, true);
    futures::stream::try_unfold((), move |()| {
        let socket = attached
            .clone()
            .and_then(|_| shared.channels.socket(sandbox, number, true));
        async move {
            let socket = socket?;
            let data = read(&socket, STREAM_CHUNK).await?;
            Ok((!data.is_empty()).then_some((StreamItem::Data(data), ())))
        }
    })
    .boxed()
}

async fn read(socket: &AsyncFd<OwnedFd>, most: u32) -> Result<Blob, NodeError> {
    let read = socket.async_io(Interest::READABLE, |fd| {
        let mut data = Vec::with_capacity(READ_MAX.min(most as usize));
        net::recv(
            fd,
            rustix::buffer::spare_capacity(&mut data),
            RecvFlags::empty(),
        )?;
        Ok(Blob::from(data))
    });
    read.await.map_err(broken)
}

async fn write(socket: &AsyncFd<OwnedFd>, data: &[u8], last: bool) -> io::Result<ChannelAnswer> {
    let (mut taken, until) = (0, tokio::time::Instant::now() + WAIT);
    while taken < data.len() {
        let sent = socket.async_io(Interest::WRITABLE, |fd| {
            Ok(net::send(fd, &data[taken..], SendFlags::NOSIGNAL)?)
        });
        match tokio::time::timeout_at(until, sent).await {
            Ok(sent) => taken += sent?,
            Err(_) => return Ok(ChannelAnswer::Taken(taken as u64)),
        }
    }
    if last {
        let _closed_by_the_other_end = net::shutdown(socket, Shutdown::Write);
    }
    Ok(ChannelAnswer::Taken(taken as u64))
}
