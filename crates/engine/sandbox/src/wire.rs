//! Protocol between daemon and supervisor over a Unix socket: a fixed handshake, then
//! length-prefixed frames of batched messages.
//!
//! Version 4 supervisors exchange these types in postcard, except for [`Launch`]. Add variants at
//! the end, and add fields with [`prism_types::named::only`].

mod legacy;
#[cfg(test)]
mod tests;
mod version;

use std::io::{self, Read};

use prism_runtime::{
    BootMs, Capability, Exec, Launch, RunEvent, RunObservation, RuntimeError, Usage,
};
use prism_types::{Millis, RunId, named};
use serde::{Deserialize, Serialize};

pub use version::ProtocolVersion;

/// Largest frame.
pub const MAX_FRAME: usize = 256 << 20;

/// From the daemon.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Start a batch.
    Launch(Vec<Launch>),
    /// Start a program in a sandbox.
    Exec(Exec),
    /// End runs.
    Stop { ids: Vec<RunId>, grace: Millis },
    /// Drop what is remembered of runs that are over.
    Forget(Vec<RunId>),
    /// End everything, then the supervisor.
    Shutdown,
    /// Move the ends of leases.
    Renew { ids: Vec<RunId>, until: BootMs },
    /// Something that is answered by an [`QueryResponse`] with the same number.
    Ask {
        number: u64,
        question: SupervisorQuery,
    },
}

/// From the daemon, to be answered.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum SupervisorQuery {
    /// Feed standard input, and close it if so told.
    Input {
        id: RunId,
        #[serde(with = "prism_runtime::byte_string")]
        bytes: Vec<u8>,
        eof: bool,
    },
    /// Send a signal.
    Signal { id: RunId, signal: i32 },
    /// Set a terminal's rows and columns.
    Resize { id: RunId, rows: u16, columns: u16 },
    /// Tell of every run.
    Observe,
    /// Tell what a run uses.
    Usage(RunId),
    /// Tell the number of a sandbox's first process.
    FirstProcess(RunId),
    /// Tell what works here.
    Capabilities,
    /// Begin or continue to freeze a run. Since version 5.
    Freeze(RunId),
    /// Thaw a run. Since version 5.
    Thaw(RunId),
    /// Hold (`true`) or release a run. Since version 5.
    Hold(RunId, bool),
}

/// To the daemon, in answer.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum QueryResponse {
    /// It is done.
    Done,
    /// Every run.
    Runs(Vec<RunObservation>),
    /// What it uses.
    Usage(Usage),
    /// The number of a process on the host.
    Process(u32),
    /// What works.
    Capabilities(Vec<Capability>),
    /// Whether the run is frozen, or was until the thaw.
    Frozen(bool),
}

/// To the daemon.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// The first: a number of this supervisor's life, and whether it took over from one that died with runs.
    Hello {
        /// Differs between lives.
        life: u64,
        /// Whether runs were lost before it began.
        lost: bool,
    },
    /// The answer to a question.
    Answer {
        number: u64,
        answer: Result<QueryResponse, RuntimeError>,
    },
    /// What happened since.
    Events(Vec<RunEvent>),
    /// The processors to keep to, the others being taken by runs that are held there; all that the supervisor has when none is.
    KeepTo(Vec<usize>),
}

/// Appends a postcard frame, for helper processes that run the same binary as their parent.
///
/// # Errors
/// The frame is too large.
pub fn frame<T: Serialize>(value: &T, out: Vec<u8>) -> io::Result<Vec<u8>> {
    frame_with(out, |out| {
        postcard::to_extend(value, out).map_err(io::Error::other)
    })
}

/// Appends a frame of the current supervisor protocol.
///
/// # Errors
/// The frame is too large.
pub fn named_frame<T: Serialize>(value: &T, out: Vec<u8>) -> io::Result<Vec<u8>> {
    frame_with(out, |out| {
        named::append(value, out).map_err(io::Error::other)
    })
}

fn frame_with(
    mut out: Vec<u8>,
    append_body: impl FnOnce(Vec<u8>) -> io::Result<Vec<u8>>,
) -> io::Result<Vec<u8>> {
    let at = out.len();
    out.extend([0; 4]);
    let mut out = append_body(out)?;
    let length = out.len() - at - 4;
    if length > MAX_FRAME {
        return Err(io::Error::other(format!(
            "a frame of {length} bytes exceeds the limit of {MAX_FRAME}"
        )));
    }
    let length = u32::try_from(length).map_err(io::Error::other)?;
    out[at..at + 4].copy_from_slice(&length.to_le_bytes());
    Ok(out)
}

/// The length in a frame's head.
///
/// # Errors
/// When it is too large.
pub fn length(head: [u8; 4]) -> io::Result<usize> {
    let length = u32::from_le_bytes(head) as usize;
    if length > MAX_FRAME {
        return Err(io::Error::other(format!(
            "a frame of {length} bytes is too large"
        )));
    }
    Ok(length)
}

/// Reads one postcard frame, blocking.
///
/// # Errors
/// The stream's, or a body that is no `T`.
pub fn read_frame<T: for<'de> Deserialize<'de>>(from: &mut impl Read) -> io::Result<T> {
    postcard::from_bytes(&read_body(from)?).map_err(io::Error::other)
}

fn read_body(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    from.read_exact(&mut head)?;
    let mut body = vec![0; length(head)?];
    from.read_exact(&mut body)?;
    Ok(body)
}
