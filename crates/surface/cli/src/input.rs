//! Decides whether to forward standard input to tasks, and reads it. Input that may belong to an enclosing
//! `while read` loop is never consumed without `--stdin`.

mod large;

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::time::{Duration, Instant};

use prism_spec::{Submission, limits};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::exit::Failure;
use crate::output::CliOutput;
pub use large::remove_spooled;

/// How long a program that has begun this one is given to write into its pipe, or a shell to let go of it.
const GRACE: Duration = Duration::from_millis(200);
/// Room for the small program that starts a command with its input.
const STARTER_MAX: u64 = 8 << 10;
/// When it is said that input is waited for.
const QUIET: Duration = Duration::from_secs(2);

/// What standard input is.
#[derive(Debug)]
enum Input {
    /// Nothing that has an end: a terminal, `/dev/null`; or at its end.
    Nothing,
    /// A file from its beginning.
    Whole(File),
    /// A pipe that nobody else reads.
    Pipe,
    /// Something is in it, and it may be for somebody else.
    Doubtful,
}

/// Gives it to the tasks, if there is any for them. `asked`: it was said that there is some. What is too large to be sent along stays on
/// this machine, if the job `runs_here`.
///
/// # Errors
/// When it is too large or cannot be read.
pub fn give(
    job: Submission,
    asked: bool,
    runs_here: &dyn Fn() -> bool,
    out: &CliOutput,
) -> Result<Submission, Failure> {
    let found = match asked {
        true => Input::Pipe,
        false => look(),
    };
    let mut reader: Box<dyn Read> = match &found {
        Input::Nothing => return Ok(job),
        Input::Doubtful => {
            out.note("standard input is not sent to the task because another process may be reading it: use --stdin to send it, or </dev/null for no input");
            return Ok(job);
        }
        Input::Whole(file) => Box::new(OffsetReader(file, 0)),
        Input::Pipe => {
            if !is_ready(QUIET) {
                out.note(
                    "waiting for standard input to send to the task; use </dev/null for no input",
                );
            }
            Box::new(crate::stdio::stdin())
        }
    };
    let sent: u64 = job.blobs.values().map(|blob| blob.len() as u64).sum();
    let room = limits::CONTENTS_MAX.saturating_sub(sent);
    let mut first = Vec::new();
    let read = reader
        .by_ref()
        .take(limits::CONTENTS_MAX + 1)
        .read_to_end(&mut first);
    let given = match read.map_err(|e| refused(&format!("cannot be read: {e}")))? as u64 {
        0 => Ok(job),
        size if size + STARTER_MAX <= room || !runs_here() => job.with_stdin(first, !is_file()),
        _ => large::spooled(first.chain(reader), out)
            .and_then(|path| job.with_stdin_at(&path, !is_file())),
    };
    given.map_err(|why| refused(&why))
}

/// Whether standard input is a file, in which a program can seek.
fn is_file() -> bool {
    rustix::fs::tell(io::stdin()).is_ok()
}

/// Whether standard input is a file with nothing in it.
pub fn is_empty_file() -> bool {
    std::fs::metadata("/proc/self/fd/0").is_ok_and(|file| file.is_file() && file.len() == 0)
}

/// Says so where input that would go to a command does not go to the tasks of a job file.
pub fn note_unused(out: &CliOutput) {
    let is_meant = match look() {
        Input::Whole(_) => true,
        Input::Pipe => waiting() > 0,
        Input::Nothing | Input::Doubtful => false,
    };
    if is_meant {
        out.note("jobs defined in a file do not read standard input: list the data in `files` and read it in `command`");
    }
}

/// Whether a file or pipeline was redirected to this process and is still unread. Does not wait
/// for an idle pipe that a parent program keeps open.
pub fn is_unread() -> bool {
    let is_pipe = std::fs::metadata("/proc/self/fd/0").is_ok_and(|it| it.file_type().is_fifo());
    match is_pipe {
        true => !is_at_end() && matches!(held_by_parent(), PipeUse::No),
        false => is_file() && matches!(look(), Input::Whole(_)),
    }
}

/// A refusal of standard input.
fn refused(why: &str) -> Failure {
    Failure::file(format!("standard input {why}"))
        .next("for large input, use `run --local` or mount the data with --volume FILE:NAME; for no input, use </dev/null")
}

fn look() -> Input {
    use rustix::fs::FileType;
    let stdin = io::stdin();
    let Ok(stat) = rustix::fs::fstat(&stdin) else {
        return Input::Nothing;
    };
    let doubtful = |is_there: bool| match is_there {
        true => Input::Doubtful,
        false => Input::Nothing,
    };
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => {
            let size = u64::try_from(stat.st_size).unwrap_or(0);
            let Ok(at) = rustix::fs::tell(&stdin) else {
                return Input::Nothing;
            };
            match rustix::io::dup(&stdin) {
                Ok(file) if at == 0 && size > 0 => Input::Whole(File::from(file)),
                // Somebody has read some of it, and may go on with that.
                _ => doubtful(at < size),
            }
        }
        FileType::Fifo => match holder() {
            PipeUse::No => Input::Pipe,
            PipeUse::AsInput => doubtful(!is_at_end()),
            PipeUse::Outside if is_ready(QUIET) => Input::Pipe,
            PipeUse::Elsewhere | PipeUse::Outside => Input::Doubtful,
        },
        // Node gives its children such; who has written nothing yet may still do so.
        FileType::Socket => doubtful(!is_ready(GRACE) || waiting() > 0),
        _ => Input::Nothing,
    }
}

/// Who else has the pipe that is standard input. In `data | prismctl` the shell has made it and keeps no end of it; a loop has it as its
/// own standard input. A program that has begun this one keeps the end into which it writes, if it has anything to say.
fn holder() -> PipeUse {
    let began = Instant::now();
    loop {
        match held_by_parent() {
            PipeUse::Elsewhere if is_ready(Duration::from_millis(10)) => return PipeUse::No,
            PipeUse::Elsewhere if began.elapsed() < GRACE => {}
            held => return held,
        }
    }
}

/// How another process has the pipe that is standard input.
enum PipeUse {
    No,
    /// As its own standard input. Also where that cannot be known.
    AsInput,
    Elsewhere,
    /// It comes from outside of this container. A terminal may be at its other end, and never close it.
    Outside,
}

/// The process that began this one; of programs that only begin another and wait for it, who began those.
/// It is 0 outside of this container, where an engine makes a pipe for each command.
fn parent() -> Option<u32> {
    const WAIT: &[&str] = &[
        "catatonit",
        "docker-init",
        "dumb-init",
        "flock",
        "nice",
        "nohup",
        "podman-init",
        "setsid",
        "stdbuf",
        "sudo",
        "time",
        "timeout",
        "tini",
    ];
    let mut parent = std::os::unix::process::parent_id();
    while parent != 0 {
        let name = std::fs::read_to_string(format!("/proc/{parent}/comm")).ok()?;
        let is_in_front = parent == 1 && name.trim_end() == "prismctl";
        if !WAIT.contains(&name.trim_end()) && !is_in_front {
            return Some(parent);
        }
        let status = std::fs::read_to_string(format!("/proc/{parent}/status")).ok()?;
        let above = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent = above.trim().parse().ok()?;
    }
    Some(0)
}

/// How the process that began this one has its standard input.
fn held_by_parent() -> PipeUse {
    let parent = match parent() {
        None => return PipeUse::AsInput,
        Some(0) => return PipeUse::Outside,
        Some(parent) => parent,
    };
    let folder = format!("/proc/{parent}/fd");
    let (Ok(ours), Ok(entries)) = (
        std::fs::read_link("/proc/self/fd/0"),
        std::fs::read_dir(folder),
    ) else {
        return PipeUse::AsInput;
    };
    let mut held = PipeUse::No;
    for entry in entries.flatten() {
        if std::fs::read_link(entry.path()).is_ok_and(|link| link == ours) {
            if entry.file_name() == "0" {
                return PipeUse::AsInput;
            }
            held = PipeUse::Elsewhere;
        }
    }
    held
}

/// Whether there is something to read, or the end, within this time.
fn is_ready(limit: Duration) -> bool {
    let stdin = io::stdin();
    let mut fds = [PollFd::new(&stdin, PollFlags::IN)];
    let limit = Timespec::try_from(limit).ok();
    poll(&mut fds, limit.as_ref()).is_ok_and(|ready| ready > 0)
}

/// Whether nothing is in a pipe, and nothing more can come.
fn is_at_end() -> bool {
    is_ready(Duration::ZERO) && waiting() == 0
}

/// How many bytes can be read at once.
fn waiting() -> u64 {
    rustix::io::ioctl_fionread(io::stdin()).unwrap_or(0)
}

/// A file from a place on, read without moving the one that others read on from.
struct OffsetReader<'a>(&'a File, u64);

impl Read for OffsetReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read_at(into, self.1)?;
        self.1 += read as u64;
        Ok(read)
    }
}
