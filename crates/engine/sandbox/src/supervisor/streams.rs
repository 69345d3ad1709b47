//! Creates a run's pipes, or the socket that receives its terminal.

use std::os::fd::OwnedFd;
use std::path::Path;

use prism_runtime::Program;
use prism_types::STDERR_VARIABLE;
use rustix::fs::Mode;
use rustix::pipe::{PipeFlags, pipe_with};

use super::output::{Input, Stream};
use crate::child::Stdio;

/// Our ends of a run's streams.
#[derive(Default)]
pub(super) struct StreamEnds {
    pub(super) streams: [Option<Stream>; 2],
    pub(super) input: Option<Input>,
    pub(super) terminal_socket: Option<OwnedFd>,
    pub(super) beginning: Option<OwnedFd>,
}

/// Makes them: our ends, and the program's.
pub(super) fn streams(
    program: Option<&Program>,
    logs: &Path,
    keep: u64,
) -> std::io::Result<(StreamEnds, Stdio)> {
    let (mut ends, mut stdio) = (StreamEnds::default(), Stdio::default());
    let Some(program) = program else {
        return Ok((ends, stdio));
    };
    if program.tty.is_some() {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        ends.terminal_socket = Some(ours.into());
        stdio.terminal = Some(theirs.into());
        return Ok((ends, stdio));
    }
    // In a sandbox the pipes' owner is nobody, and programs open them anew by name: `echo >/dev/stderr`. Only who has one can name it.
    let pipe = || {
        let (from, to) = pipe_with(PipeFlags::CLOEXEC)?;
        rustix::fs::fchmod(&to, Mode::from_raw_mode(0o666))?;
        Ok::<_, std::io::Error>((from, to))
    };
    let ours = |fd: OwnedFd| rustix::io::ioctl_fionbio(&fd, true).map(|()| fd);
    let (out, theirs) = pipe()?;
    ends.streams[0] = Some(Stream::new(ours(out)?, logs, "stdout", keep));
    stdio.output = Some(theirs);
    if program
        .env
        .iter()
        .any(|(name, to)| name == STDERR_VARIABLE && to == "stdout")
    {
        stdio.error = stdio.output.as_ref().map(OwnedFd::try_clone).transpose()?;
    } else {
        let (err, theirs) = pipe()?;
        ends.streams[1] = Some(Stream::new(ours(err)?, logs, "stderr", keep));
        stdio.error = Some(theirs);
    }
    if program.stdin {
        let (theirs, input) = pipe()?;
        ends.input = Some(Input::new(ours(input)?));
        stdio.input = Some(theirs);
    }
    Ok((ends, stdio))
}
