//! The guest side of the multiplexer, which carries many streams over one connection between a VM and its host.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Weak};

use super::frame::{MAGIC, take_greeting};
use super::link::Link;

/// The session that a stream belongs to.
#[derive(Clone, Debug)]
pub struct Session(Weak<()>);

impl Session {
    /// Whether the session is still current. Distinguishes a stream that the host closed from one
    /// that was lost to a snapshot or restore.
    pub fn is_active(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// Passes each new stream to `accept`, which must not block. Returns when the host disconnects.
pub fn serve(
    transport: impl Into<OwnedFd>,
    mut accept: impl FnMut(UnixStream, Session),
) -> io::Result<()> {
    let mut link = Link::new(transport.into())?;
    loop {
        match serve_session(&mut link, &mut accept) {
            Ok(()) => link.streams.clear(),
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(e) => return Err(e),
        }
    }
}

/// Serves one session. Returns at the first invalid frame, which is how the host signals a new session.
fn serve_session(link: &mut Link, accept: &mut impl FnMut(UnixStream, Session)) -> io::Result<()> {
    link.output = loop {
        if let Some(greeting) = take_greeting(&mut link.input, MAGIC) {
            break greeting;
        }
        link.turn(None, None)?;
    };
    let active = Arc::new(());
    let mut open = || {
        Ok(UnixStream::pair().ok().map(|(mux_end, handler_end)| {
            accept(handler_end, Session(Arc::downgrade(&active)));
            mux_end
        }))
    };
    while link.dispatch(&mut open).is_ok() {
        link.turn(None, None)?;
    }
    Ok(())
}
