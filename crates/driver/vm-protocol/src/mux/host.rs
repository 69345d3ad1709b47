//! The host side of the multiplexer, which carries many streams over one connection between a VM and its host.

use std::convert::Infallible;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::net::SendFlags;
use rustix::rand::{GetRandomFlags, getrandom};

use super::frame::{Frame, GREETING, MAGIC, PADDING, take_greeting};
use super::link::Link;
use super::stream::Stream;
use super::{MAX_STREAMS, violation};

/// A session with a guest, served by one thread. Dropping the last clone closes all streams.
#[derive(Clone, Debug)]
pub struct Mux {
    state: Arc<Mutex<MuxState>>,
    wake: Arc<UnixStream>,
}

#[derive(Debug, Default)]
struct MuxState {
    queued: Vec<UnixStream>,
    open: usize,
    failure: Option<io::Error>,
}

impl Mux {
    /// Starts a session and waits until the guest, which may still be booting, has joined it.
    pub fn connect(transport: impl Into<OwnedFd>, timeout: Duration) -> io::Result<Self> {
        let started = Instant::now();
        let mut link = Link::new(transport.into())?;
        let mut greeting = [0; GREETING];
        getrandom(&mut greeting, GetRandomFlags::empty())?;
        greeting[..MAGIC.len()].copy_from_slice(MAGIC);
        link.output = vec![0; PADDING];
        link.output.extend_from_slice(&greeting);
        while take_greeting(&mut link.input, &greeting).is_none() {
            let Some(remaining) = timeout.checked_sub(started.elapsed()) else {
                let message = format!("the guest did not respond within {timeout:.0?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            };
            link.turn(None, Some(remaining))?;
        }
        let (wake, wake_receiver) = UnixStream::pair()?;
        let mux = Self {
            state: Arc::default(),
            wake: Arc::new(wake),
        };
        let state = mux.state.clone();
        std::thread::Builder::new()
            .name("mux".to_owned())
            .spawn(move || {
                let Err(failure) = run(&mut link, &wake_receiver, &state);
                let failure = Some(failure);
                *state.lock() = MuxState {
                    failure,
                    ..MuxState::default()
                };
            })?;
        Ok(mux)
    }

    /// Opens a stream.
    pub fn open(&self) -> io::Result<UnixStream> {
        let (caller_end, mux_end) = UnixStream::pair()?;
        self.attach(mux_end)?;
        Ok(caller_end)
    }

    /// Connects `socket` directly to a new stream, without an extra copy or thread. Fails with
    /// `ResourceBusy` at [`MAX_STREAMS`], or with the session's error if it has failed.
    pub fn attach(&self, socket: UnixStream) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some(failure) = &state.failure {
            return Err(io::Error::new(failure.kind(), failure.to_string()));
        }
        if state.open + state.queued.len() >= MAX_STREAMS {
            let message =
                format!("the guest already has {MAX_STREAMS} open commands and connections");
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
        }
        state.queued.push(socket);
        // If the buffer is full, a wake-up is already pending.
        let _ = rustix::net::send(&self.wake, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        Ok(())
    }

    /// Closes the session for all clones, and waits until it no longer uses the transport.
    pub fn close(&self) {
        let _ = self.wake.shutdown(std::net::Shutdown::Write);
        self.wait();
    }

    /// Blocks until the session fails, and returns the cause.
    pub fn wait(&self) -> io::Error {
        let _ = (&*self.wake).read_exact(&mut [0]);
        match &self.state.lock().failure {
            Some(failure) => io::Error::new(failure.kind(), failure.to_string()),
            None => io::ErrorKind::ConnectionAborted.into(),
        }
    }
}

fn run(
    link: &mut Link,
    mut wake_receiver: &UnixStream,
    state: &Mutex<MuxState>,
) -> io::Result<Infallible> {
    let mut last_id = 0;
    loop {
        link.dispatch(|| Err(violation("the guest opened a stream")))?;
        let mut state = state.lock();
        for socket in state.queued.drain(..) {
            last_id += 1;
            Frame::Open.encode(last_id, &mut link.output);
            link.streams.insert(last_id, Stream::new(socket));
        }
        state.open = link.streams.values().filter(|it| it.is_open()).count();
        drop(state);
        if link.turn(Some(wake_receiver.as_fd()), None)? && wake_receiver.read(&mut [0; 64])? == 0 {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
    }
}
