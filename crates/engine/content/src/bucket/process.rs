//! Runs a profile's `credential_process`.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};

use super::credentials::DOCUMENT_MAX;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the command's standard output.
pub(super) fn run(command: &str) -> io::Result<Vec<u8>> {
    // Reading a pipe would block for as long as any descendant kept it open.
    let mut output = File::from(memfd_create("credentials", MemfdFlags::CLOEXEC)?);
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .process_group(0)
        .spawn()?;
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let is_too_long = output
            .metadata()
            .is_ok_and(|meta| meta.len() > DOCUMENT_MAX);
        if is_too_long || started.elapsed() > TIMEOUT {
            kill_process_group(Pid::from_child(&child), Signal::KILL)?;
            child.wait()?;
            return Err(io::Error::other(match is_too_long {
                true => format!("the command printed more than {DOCUMENT_MAX} bytes"),
                false => format!("the command did not finish within {TIMEOUT:?}"),
            }));
        }
        std::thread::sleep(Duration::from_millis(10));
    };
    if !status.success() {
        return Err(io::Error::other(format!("the command failed ({status})")));
    }
    let mut bytes = Vec::new();
    output.rewind()?;
    output.take(DOCUMENT_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
