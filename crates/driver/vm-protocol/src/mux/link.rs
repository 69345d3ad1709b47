//! The event loop that both ends of the connection share.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};

use super::frame::Frame;
use super::stream::Stream;

/// The size of one read. Streams also pause while this much output is queued.
const BATCH: usize = 64 << 10;

pub struct Link {
    transport: OwnedFd,
    pub input: Vec<u8>,
    pub output: Vec<u8>,
    pub streams: BTreeMap<u64, Stream>,
    buffer: Vec<u8>,
}

impl Link {
    pub fn new(transport: OwnedFd) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&transport, true)?;
        Ok(Self {
            transport,
            input: Vec::new(),
            output: Vec::new(),
            streams: BTreeMap::new(),
            buffer: vec![0; BATCH],
        })
    }

    /// Waits for I/O and performs it. Returns whether `wake` is readable. Fails with
    /// `UnexpectedEof` if the peer has disconnected.
    pub fn turn(
        &mut self,
        wake: Option<BorrowedFd<'_>>,
        timeout: Option<Duration>,
    ) -> io::Result<bool> {
        self.flush()?;
        let can_send = self.output.len() < BATCH;
        if can_send {
            for (id, stream) in &mut self.streams {
                stream.grant_credit(*id, &mut self.output);
            }
        }
        self.streams.retain(|_, stream| stream.is_open());
        let mut flags = PollFlags::IN;
        flags.set(PollFlags::OUT, !self.output.is_empty());
        let mut fds = vec![PollFd::new(&self.transport, flags)];
        for stream in self.streams.values() {
            fds.extend(
                stream
                    .interest(can_send)
                    .map(|flags| PollFd::new(&stream.socket, flags)),
            );
        }
        fds.extend(wake.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)));
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        retry_on_intr(|| poll(&mut fds, timeout.as_ref()))?;
        let events: Vec<PollFlags> = fds.iter().map(PollFd::revents).collect();

        let polled = (self.streams.iter_mut()).filter(|(_, it)| it.interest(can_send).is_some());
        for ((&id, stream), events) in polled.zip(&events[1..]) {
            if events.contains(PollFlags::IN) {
                stream.collect(id, &mut self.buffer, &mut self.output);
            }
            if events.intersects(PollFlags::HUP | PollFlags::ERR) {
                stream.stop_receiving(id, &mut self.output);
            } else if events.contains(PollFlags::OUT) {
                stream.deliver(id, &mut self.output);
            }
        }
        if !(events[0] - PollFlags::OUT).is_empty() {
            self.fill()?;
        }
        Ok(wake.is_some() && events.last().is_some_and(|last| !last.is_empty()))
    }

    fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match rustix::io::write(&self.transport, &self.output) {
                Ok(0) | Err(Errno::AGAIN | Errno::INTR) => break,
                Ok(count) => drop(self.output.drain(..count)),
                // The peer's last frames may still be unread.
                Err(Errno::PIPE) => self.output.clear(),
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    fn fill(&mut self) -> io::Result<()> {
        match rustix::io::read(&self.transport, &mut self.buffer[..]) {
            Ok(0) | Err(Errno::CONNRESET) => {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the connection to the guest closed",
                ));
            }
            Ok(count) => self.input.extend_from_slice(&self.buffer[..count]),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }

    /// Handles the complete frames in the input. `open` returns the socket for a new stream, or
    /// `None` to refuse the stream.
    pub fn dispatch(
        &mut self,
        mut open: impl FnMut() -> io::Result<Option<UnixStream>>,
    ) -> io::Result<()> {
        let mut rest = &self.input[..];
        let mut handle_all = || {
            while let Some((id, frame)) = Frame::decode(&mut rest)? {
                if frame != Frame::Open {
                    // Frames can cross the close of their stream.
                    if let Some(stream) = self.streams.get_mut(&id) {
                        stream.receive(frame)?;
                        stream.deliver(id, &mut self.output);
                    }
                } else if let Some(socket) = open()? {
                    self.streams.insert(id, Stream::new(socket));
                } else {
                    Frame::ReadClosed.encode(id, &mut self.output);
                    Frame::WriteClosed.encode(id, &mut self.output);
                }
            }
            Ok(())
        };
        let result = handle_all();
        let handled = self.input.len() - rest.len();
        self.input.drain(..handled);
        result
    }
}
