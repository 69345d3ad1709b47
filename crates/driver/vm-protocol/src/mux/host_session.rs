//! The host's end of a session: its handshake and the loop of its thread.

use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::rand::{GetRandomFlags, getrandom};

use super::frame::{Frame, PADDING};
use super::greeting::Greeting;
use super::link::Link;
use super::stream::Stream;
use super::transport::Transport;
use super::violation;

pub struct HostSession {
    id: [u8; 16],
    /// Whether the guest has joined the session.
    is_started: bool,
    link: Link,
    last_stream: u64,
    wake: UnixStream,
}

fn random_id() -> io::Result<[u8; 16]> {
    let mut id = [0; 16];
    getrandom(&mut id, GetRandomFlags::empty())?;
    Ok(id)
}

impl HostSession {
    /// A byte on `wake` interrupts [`Self::turn`], and its end closes the session.
    pub fn new(wake: UnixStream) -> io::Result<Self> {
        Ok(Self {
            id: random_id()?,
            is_started: false,
            link: Link::default(),
            last_stream: 0,
            wake,
        })
    }

    /// Starts or continues the session on a new transport. Fails with `InvalidData` if the guest
    /// cannot continue it, and can be repeated after other errors.
    pub fn greet(&mut self, fd: OwnedFd, timeout: Duration) -> io::Result<Transport> {
        let (started, mut transport) = (Instant::now(), Transport::new(fd)?);
        let own = Greeting {
            nonce: random_id()?,
            session: self.id,
            received: self.is_started.then(|| self.link.replay.received()),
        };
        transport.greeting = vec![0; PADDING];
        own.encode(&mut transport.greeting);
        let answer = loop {
            if let Some(answer) = Greeting::take(&mut transport.input, |it| it.nonce == own.nonce) {
                break answer;
            }
            let Some(remaining) = timeout.checked_sub(started.elapsed()) else {
                let message = format!("the guest did not respond within {timeout:.0?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            };
            self.link.turn(&mut transport, None, Some(remaining))?;
        };
        match answer.received {
            Some(position) => self.link.replay.rewind(position)?,
            // Sending the retained frames again would repeat their commands.
            None if self.is_started => return Err(violation("the guest forgot its session")),
            None => {}
        }
        (self.is_started, transport.is_synchronized) = (true, true);
        Ok(transport)
    }

    pub fn dispatch(&mut self, transport: &mut Transport) -> io::Result<()> {
        let open = || Err(violation("the guest opened a stream"));
        self.link.dispatch(&mut transport.input, open)
    }

    pub fn open(&mut self, socket: UnixStream) {
        self.last_stream += 1;
        Frame::Open.encode(self.last_stream, &mut self.link.output);
        let stream = Stream::new(socket);
        self.link.streams.insert(self.last_stream, stream);
    }

    pub fn open_streams(&self) -> usize {
        self.link.streams.values().filter(|it| it.is_open()).count()
    }

    pub fn turn(&mut self, transport: &mut Transport) -> io::Result<()> {
        let is_woken = self.link.turn(transport, Some(self.wake.as_fd()), None)?;
        if is_woken && self.wake.read(&mut [0; 64])? == 0 {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}
