//! Finds or starts the supervisor of a directory, and performs the handshake.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use prism_runtime::RuntimeError;

use super::{RESPONSE_TIMEOUT, unavailable};
use crate::hints;
use crate::login::{self, RunLifetime};
use crate::supervisor::{has_running_work, moved_from};
use crate::wire::{GreetingError, ProtocolVersion, Reply, Request};

/// Number of 10 ms polls to wait for an idle supervisor to exit.
const EXIT_POLLS_MAX: u32 = 1_000;

/// Connects to the supervisor of `dir`.
///
/// # Errors
/// Fails if no supervisor is listening.
pub(crate) fn dial(dir: &Path) -> io::Result<UnixStream> {
    // Unix socket paths have a short length limit, so go through the directory's descriptor.
    let handle = File::open(dir)?;
    UnixStream::connect(format!(
        "/proc/self/fd/{}/supervisor.sock",
        handle.as_raw_fd()
    ))
}

/// Starts a supervisor and waits until it is ready (or there is one already).
fn start(dir: &Path, idle: Duration, run_lifetime: RunLifetime) -> Result<(), RuntimeError> {
    if let Some(why) = hints::no_supervisor() {
        return Err(RuntimeError::Unsupported(why.to_owned()));
    }
    let spawn = |mut command: Command| {
        command
            .arg("supervise")
            .arg(dir)
            .arg(idle.as_millis().to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        crate::reaper::with_subreaper(|| command.output())
    };
    // If the systemd user manager cannot start it, the supervisor runs without cgroups and reports that.
    let managed_output =
        login::under_user_manager(run_lifetime).and_then(|command| spawn(command).ok());
    if managed_output.is_some_and(|output| output.status.success()) {
        return Ok(());
    }
    let output = spawn(Command::new("/proc/self/exe"))
        .map_err(|e| unavailable(format_args!("start it: {e}")))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(RuntimeError::Unsupported(format!(
        "the supervisor of {} did not start: {}",
        dir.display(),
        stderr.trim()
    )))
}

/// A connection that has completed the handshake.
pub(super) struct EstablishedSocket {
    pub(super) socket: UnixStream,
    pub(super) version: ProtocolVersion,
    pub(super) incarnation: u64,
    pub(super) runs_lost: bool,
    pub(super) supports_builds: bool,
    pub(super) supports_format_5: bool,
    pub(super) guards_memory: bool,
}

pub(super) fn connect(
    dir: &Path,
    idle: Duration,
    run_lifetime: RunLifetime,
) -> Result<EstablishedSocket, RuntimeError> {
    const ATTEMPTS: u32 = 5;
    let mut last_error = unavailable("no attempt was made");
    for _ in 0..ATTEMPTS {
        let socket = match dial(dir) {
            Ok(socket) => socket,
            Err(_) => {
                start(dir, idle, run_lifetime)?;
                match dial(dir) {
                    Ok(socket) => socket,
                    Err(e) => {
                        last_error = unavailable(e);
                        continue;
                    }
                }
            }
        };
        match handshake(socket) {
            Ok(Ok(connected)) => return Ok(connected),
            Ok(Err(why)) => return Err(RuntimeError::Unsupported(why.to_string())),
            // The supervisor was exiting. The next attempt starts a new one.
            Err(e) => last_error = unavailable(e),
        }
    }
    Err(last_error)
}

/// Stops a supervisor that started before its directory was moved, since it would write output to
/// the old path. Fails if it has active runs.
pub(super) fn stop_if_dir_moved(dir: &Path) -> Result<(), RuntimeError> {
    let (Ok(socket), Some(old)) = (dial(dir), moved_from(dir)) else {
        return Ok(());
    };
    if has_running_work(dir) {
        let (old, data) = (old.display(), dir.parent().unwrap_or(dir).display());
        return Err(RuntimeError::Unsupported(format!(
            "the data directory was moved while work started from {old} is still running: move it back, or stop that work with `prismd end --data-dir={data}`"
        )));
    }
    if let Ok(Ok(mut connected)) = handshake(socket) {
        let encoded = connected.version.request_frame(&Request::Shutdown);
        // The supervisor may already have exited.
        let _ = encoded.and_then(|frame| connected.socket.write_all(&frame));
    }
    for _ in 0..EXIT_POLLS_MAX {
        if dial(dir).is_err() {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Err(unavailable(
        "the supervisor of the previous data directory did not exit",
    ))
}

fn handshake(mut socket: UnixStream) -> io::Result<Result<EstablishedSocket, GreetingError>> {
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    let mut peer_greeting = [0; 8];
    socket.read_exact(&mut peer_greeting)?;
    let version = match ProtocolVersion::of_greeting(peer_greeting) {
        Ok(version) => version,
        Err(why) => return Ok(Err(why)),
    };
    socket.write_all(&version.greeting())?;
    let Reply::Hello {
        life: incarnation,
        lost: runs_lost,
        builds: supports_builds,
        format_5: supports_format_5,
        guards_memory,
    } = version.read_reply(&mut socket)?
    else {
        return Err(io::Error::other("the supervisor did not send a handshake"));
    };
    socket.set_read_timeout(None)?;
    Ok(Ok(EstablishedSocket {
        socket,
        version,
        incarnation,
        runs_lost,
        supports_builds,
        supports_format_5,
        guards_memory,
    }))
}
