//! Starts a network relay (`prism-network`) and passes it the sandbox's network namespace.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};

use prism_sys::{process, stdio};
use prism_types::RunId;

/// Where they meet, by a path that is short enough for a socket.
fn socket(dir: &File, run: &RunId) -> String {
    format!("/proc/self/fd/{}/{run}", dir.as_raw_fd())
}

/// Starts one. It ends by itself, and is reaped as any child is.
pub fn start(dir: &Path, run: &RunId) -> io::Result<()> {
    let opened = File::open(dir)?;
    let _of_an_earlier_start = fs::remove_file(socket(&opened, run));
    let listener = OwnedFd::from(UnixListener::bind(socket(&opened, run))?);
    let mut relay = Command::new("/proc/self/exe");
    relay
        .arg(prism_runtime::RELAY)
        .arg(dir)
        .arg(run.as_str())
        .env_clear();
    relay
        .stdin(listener)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map(drop)
}

/// Has it set up this process's network namespace.
pub fn join(dir: &Path, run: &RunId) -> io::Result<()> {
    let relay = UnixStream::connect(socket(&File::open(dir)?, run))?;
    stdio::send_fd(relay.as_fd(), File::open("/proc/self/ns/net")?.as_fd())?;
    stdio::send_fd(relay.as_fd(), process::pidfd(std::process::id())?.as_fd())?;
    match BufReader::new(relay).lines().next().transpose()? {
        Some(line) if line.is_empty() => Ok(()),
        why => Err(io::Error::other(
            why.unwrap_or_else(|| "the network relay exited".to_owned()),
        )),
    }
}
