//! Runs a program and captures its output in files.

use std::fs::{self, File};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::procs;
use crate::wait::until_within;

/// A program that runs in a process group of its own. Dropping it kills the group.
#[derive(Debug)]
pub struct Running {
    child: Child,
    name: String,
    stdout: PathBuf,
    stderr: PathBuf,
    exit_status: Option<ExitStatus>,
}

/// The exit code and output of a finished program.
#[derive(Clone, Debug)]
pub struct Output {
    /// The command line.
    pub name: String,
    /// Exit code: 130 after SIGINT, as in a shell, and `None` after another signal.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Running {
    /// Spawns the command. Output goes to `log_prefix` with the extensions `.out` and `.err`.
    pub fn start(mut command: Command, log_prefix: PathBuf) -> Result<Self> {
        let name = std::iter::once(command.get_program())
            .chain(command.get_args())
            .map(|word| word.to_string_lossy().chars().take(200).collect::<String>())
            .collect::<Vec<_>>()
            .join(" ");
        let (stdout, stderr) = (
            log_prefix.with_extension("out"),
            log_prefix.with_extension("err"),
        );
        let child = command
            .stdout(File::create(&stdout)?)
            .stderr(File::create(&stderr)?)
            .process_group(0)
            .spawn()
            .with_context(|| format!("starting {name}"))?;
        Ok(Self {
            child,
            name,
            stdout,
            stderr,
            exit_status: None,
        })
    }

    /// The process ID, which is also the process group ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process has exited.
    ///
    /// # Panics
    /// If waiting for the child fails.
    pub fn has_exited(&mut self) -> bool {
        if self.exit_status.is_none() {
            self.exit_status = self
                .child
                .try_wait()
                .expect("our own child can be waited for");
        }
        self.exit_status.is_some()
    }

    /// Standard output so far.
    pub fn stdout(&self) -> String {
        read_lossy(&self.stdout)
    }

    /// Standard error so far.
    pub fn stderr(&self) -> String {
        read_lossy(&self.stderr)
    }

    /// Sends SIGKILL to the process group and waits for the process to exit.
    ///
    /// # Panics
    /// On timeout.
    pub fn kill_group(&mut self) {
        procs::kill_group(self.pid());
        self.wait_for_status(Duration::from_secs(30));
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: rustix::process::Signal) {
        if let Some(pid) = i32::try_from(self.pid())
            .ok()
            .and_then(rustix::process::Pid::from_raw)
        {
            // The process may have exited already.
            let _ = rustix::process::kill_process(pid, signal);
        }
    }

    /// Waits for the process to exit.
    ///
    /// # Panics
    /// On timeout. The message includes its output.
    pub fn wait(mut self, timeout: Duration) -> Output {
        let status = self.wait_for_status(timeout);
        let is_interrupted = status.signal() == Some(rustix::process::Signal::INT.as_raw());
        Output {
            name: self.name.clone(),
            code: status.code().or(is_interrupted.then_some(130)),
            stdout: self.stdout(),
            stderr: self.stderr(),
        }
    }

    fn wait_for_status(&mut self, timeout: Duration) -> ExitStatus {
        let what = format!("the end of {}", self.name);
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            until_within(timeout, &what, || {
                self.has_exited().then_some(self.exit_status).flatten()
            })
        }));
        result.unwrap_or_else(|_| {
            panic!(
                "{what} did not come; it printed\n{}\n{}",
                self.stdout(),
                self.stderr()
            )
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.has_exited() {
            procs::kill_group(self.pid());
            // A failed wait cannot be handled in a destructor.
            let _ = self.child.wait();
        }
    }
}

impl Output {
    /// Asserts the exit code and returns the output.
    ///
    /// # Panics
    /// If the code differs. The message includes stdout and stderr.
    #[track_caller]
    pub fn expect(self, code: i32) -> Self {
        let Self {
            name,
            stdout,
            stderr,
            ..
        } = &self;
        assert_eq!(self.code, Some(code), "{name}\n{stdout}\n{stderr}");
        self
    }

    /// Parses stdout as JSON.
    ///
    /// # Panics
    /// If it is not valid JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|e| {
            panic!(
                "{}: no JSON ({e}):\n{}\n{}",
                self.name, self.stdout, self.stderr
            )
        })
    }

    /// Parses stdout as a sequence of JSON values.
    ///
    /// # Panics
    /// If it is not valid JSON.
    #[track_caller]
    pub fn json_or_lines(&self) -> Vec<Value> {
        serde_json::Deserializer::from_str(&self.stdout)
            .into_iter()
            .map(|v| v.unwrap_or_else(|e| panic!("{}: no JSON ({e}): {}", self.name, self.stdout)))
            .collect()
    }
}

fn read_lossy(path: &PathBuf) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}
