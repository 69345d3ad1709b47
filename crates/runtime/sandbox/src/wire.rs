//! Protocol between the node daemon and the supervisor, the process that owns the node's runs
//! (tasks, sandboxes and commands). It uses a Unix socket: a fixed handshake, then length-prefixed
//! frames of batched messages.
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

pub use version::{GreetingError, ProtocolVersion};

/// Maximum size of a frame's body, in bytes.
pub const MAX_FRAME: usize = 256 << 20;

/// A message from the daemon to the supervisor.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Start a batch of runs.
    Launch(Vec<Launch>),
    /// Start a program in a sandbox.
    Exec(Exec),
    /// Stop runs.
    Stop { ids: Vec<RunId>, grace: Millis },
    /// Discard the records of finished runs.
    Forget(Vec<RunId>),
    /// Stop all runs, then exit.
    Shutdown,
    /// Extend the leases of these runs.
    Renew { ids: Vec<RunId>, until: BootMs },
    /// A query. The supervisor sends a [`Reply::Answer`] with the same `number`.
    Ask {
        number: u64,
        question: SupervisorQuery,
    },
    /// Replace the time limit of these tasks. Needs `format_5` in [`Reply::Hello`].
    SetTimeLimit {
        ids: Vec<RunId>,
        limit: Option<Millis>,
    },
}

/// A request that expects a response.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum SupervisorQuery {
    /// Write to standard input, and close it if `eof` is set.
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
    /// List all runs.
    Observe,
    /// Get a run's resource usage.
    Usage(RunId),
    /// Get the host PID of a sandbox's init process.
    FirstProcess(RunId),
    /// Get the host's capabilities.
    Capabilities,
    /// Begin or continue to freeze a run. Since version 5.
    Freeze(RunId),
    /// Thaw a run. Since version 5.
    Thaw(RunId),
    /// Pause (`true`) or resume a run. Unlike a freeze, a pause survives a thaw and the daemon's
    /// exit. Since version 5.
    Hold(RunId, bool),
    /// Get the resource usage of many runs. Needs `format_5` in [`Reply::Hello`].
    Usages(Vec<RunId>),
    /// As `FirstProcess`, for a caller that only reads `/proc`. Needs `format_5` in [`Reply::Hello`].
    InspectFirstProcess(RunId),
}

/// The response to a [`SupervisorQuery`].
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum QueryResponse {
    /// Success, with no value.
    Done,
    /// Every run.
    Runs(Vec<RunObservation>),
    /// A run's resource usage.
    Usage(Usage),
    /// A host PID.
    Process(u32),
    /// The host's capabilities.
    Capabilities(Vec<Capability>),
    /// Whether the run is frozen, or was until the thaw.
    Frozen(bool),
    /// The resource usage of each run, or `None` for one that is not running.
    Usages(Vec<Option<Usage>>),
}

/// A message from the supervisor to the daemon.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// The first message on a connection.
    Hello {
        /// Identifies this supervisor process. Changes on every restart.
        life: u64,
        /// Whether the previous supervisor died with active runs.
        lost: bool,
        /// Whether it can run build steps and images on a host base.
        #[serde(default, with = "prism_types::named::only")]
        builds: bool,
        /// Whether it can fill a build's cache mount from layers, and mount a volume for one file.
        #[serde(default, with = "prism_types::named::only")]
        format_5: bool,
        /// Whether it enforces memory reservations, which needs cgroups.
        #[serde(default, with = "prism_types::named::only")]
        guards_memory: bool,
    },
    /// The response to the [`Request::Ask`] with the same `number`.
    Answer {
        number: u64,
        answer: Result<QueryResponse, RuntimeError>,
    },
    /// Run events since the last batch.
    Events(Vec<RunEvent>),
    /// The CPU affinity that the daemon should use: the CPUs not reserved for pinned runs, or all
    /// of the supervisor's CPUs.
    KeepTo(Vec<usize>),
}

/// Appends a postcard frame, for helper processes that run the same binary as their parent.
///
/// # Errors
/// The frame is too large.
pub fn frame<T: Serialize>(value: &T, out: Vec<u8>) -> io::Result<Vec<u8>> {
    frame_with(out, |out| {
        postcard::serialize_with_flavor(value, out).map_err(io::Error::other)
    })
}

/// Appends a frame in the named-field encoding of the current supervisor protocol.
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
    let start = out.len();
    out.extend([0; 4]);
    let mut out = append_body(out)?;
    let length = out.len() - start - 4;
    if length > MAX_FRAME {
        return Err(io::Error::other(format!(
            "a frame of {length} bytes exceeds the limit of {MAX_FRAME}"
        )));
    }
    let length = u32::try_from(length).map_err(io::Error::other)?;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    Ok(out)
}

/// Decodes the body length from a frame header.
///
/// # Errors
/// Fails if it exceeds the frame size limit.
pub fn length(header: [u8; 4]) -> io::Result<usize> {
    let length = u32::from_le_bytes(header) as usize;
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
/// Fails on an I/O error, or if the body does not decode as `T`.
pub fn read_frame<T: for<'de> Deserialize<'de>>(reader: &mut impl Read) -> io::Result<T> {
    postcard::from_bytes(&read_body(reader)?).map_err(io::Error::other)
}

fn read_body(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut header = [0; 4];
    reader.read_exact(&mut header)?;
    let mut body = vec![0; length(header)?];
    reader.read_exact(&mut body)?;
    Ok(body)
}
