//! Runs a provider's program with a deadline and bounded output.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{ProviderError, ProviderResult};

const OUTPUT_MAX: u64 = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The server's other variables may hold its credentials, and `sbatch` would export them.
const INHERITED: &[&str] = &[
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "LANG",
    "LD_LIBRARY_PATH",
    "SLURM_CONF",
    "SLURM_CONF_SERVER",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

/// A program that exited by itself.
pub(crate) struct ProgramOutput {
    program: String,
    pub status: ExitStatus,
    pub stdout: String,
    stderr: String,
}

impl ProgramOutput {
    /// The program's own message, or its exit status if it printed none.
    pub fn failure(&self) -> String {
        [self.stderr.trim(), self.stdout.trim()]
            .into_iter()
            .find(|text| !text.is_empty())
            .map_or_else(
                || format!("{} failed ({})", self.program, self.status),
                str::to_owned,
            )
    }

    /// The standard output of a successful run.
    pub fn success(self) -> ProviderResult<String> {
        match self.status.success() {
            true => Ok(self.stdout),
            false => Err(ProviderError::Unknown(self.failure())),
        }
    }
}

/// A command that inherits only [`INHERITED`].
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    let inherited = |name| Some((name, std::env::var_os(name)?));
    command
        .env_clear()
        .envs(INHERITED.iter().filter_map(inherited));
    command
}

pub(crate) fn run(
    mut command: Command,
    input: &str,
    deadline: Instant,
) -> ProviderResult<ProgramOutput> {
    let program = command.get_program().to_string_lossy().into_owned();
    let (mut child, files) = spawn(&mut command, input)
        .map_err(|error| ProviderError::Refused(format!("cannot start {program}: {error}")))?;
    let waited = wait(&mut child, &files, deadline);
    if waited.is_err() && matches!(child.try_wait(), Ok(None)) {
        let _already_gone = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let _already_gone = child.wait();
    }
    let collect = || {
        for file in &files {
            // A background process that inherited the file must not fill the server's memory.
            fcntl_add_seals(file, SealFlags::GROW)?;
        }
        Ok(ProgramOutput {
            program: program.clone(),
            status: waited?,
            stdout: read(&files[0])?,
            stderr: read(&files[1])?,
        })
    };
    collect().map_err(|error: io::Error| ProviderError::Unknown(format!("{program}: {error}")))
}

/// Uses memory files, because a pipe would block for as long as any descendant kept it open.
fn spawn(command: &mut Command, input: &str) -> io::Result<(Child, [File; 2])> {
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let file = || memfd_create("provider", flags).map(File::from);
    let (stdin, stdout, stderr) = (file()?, file()?, file()?);
    stdin.write_all_at(input.as_bytes(), 0)?;
    let child = command
        .stdin(stdin)
        .stdout(stdout.try_clone()?)
        .stderr(stderr.try_clone()?)
        .process_group(0)
        .spawn()?;
    Ok((child, [stdout, stderr]))
}

fn wait(child: &mut Child, files: &[File], deadline: Instant) -> io::Result<ExitStatus> {
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        for file in files {
            checked_length(file)?;
        }
        if Instant::now() >= deadline {
            return Err(io::Error::other("timed out"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn checked_length(file: &File) -> io::Result<usize> {
    match file.metadata()?.len() {
        length @ ..=OUTPUT_MAX => Ok(length as usize),
        _ => Err(io::Error::other(format!(
            "printed more than {} MiB",
            OUTPUT_MAX >> 20
        ))),
    }
}

fn read(file: &File) -> io::Result<String> {
    let mut bytes = vec![0; checked_length(file)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
