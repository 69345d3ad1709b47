//! A cluster member's process, which may die at any time.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use prism_e2e::{Process, Running, TestEnv, kill};
use rustix::process::Signal;

/// How long to wait for a process to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The process of one cluster member, labelled with the member's name.
#[derive(Debug)]
pub struct Program {
    running: Option<Running>,
    name: String,
}

impl Program {
    /// Creates the handle without starting a process.
    pub fn new(name: String) -> Self {
        Self {
            running: None,
            name,
        }
    }

    /// Starts the process.
    ///
    /// # Errors
    /// Fails if it is already running.
    pub fn start(&mut self, place: &TestEnv, command: std::process::Command) -> Result<()> {
        ensure!(!self.is_up(), "{} runs already", self.name);
        self.running = Some(place.launch(command));
        Ok(())
    }

    /// The process ID, if started.
    pub fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(Running::pid)
    }

    /// Whether the process is running.
    pub fn is_up(&mut self) -> bool {
        self.running.as_mut().is_some_and(|r| !r.has_exited())
    }

    /// Checks that the process has not exited unexpectedly.
    ///
    /// # Errors
    /// The error includes the tail of its stderr.
    pub fn ensure_running(&mut self) -> Result<()> {
        if self.running.is_none() || self.is_up() {
            return Ok(());
        }
        let stderr = self.stderr();
        let tail = stderr.get(stderr.len().saturating_sub(2_000)..);
        bail!(
            "{} has ended by itself:\n{}",
            self.name,
            tail.unwrap_or(&stderr)
        )
    }

    /// Sends a signal to the process, if it is running.
    pub fn signal(&self, signal: Signal) {
        if let Some(running) = &self.running {
            running.signal(signal);
        }
    }

    /// Sends SIGKILL to the process but not its children. Returns whether it was running.
    pub fn kill(&mut self) -> bool {
        let Some(running) = self.running.take() else {
            return false;
        };
        let was_running = Process::from_pid(running.pid()).is_some();
        kill(running.pid());
        running.wait(EXIT_TIMEOUT);
        was_running
    }

    /// Waits for the process to exit and returns its output, or `None` if it was not started.
    pub fn wait(&mut self) -> Option<prism_e2e::Output> {
        Some(self.running.take()?.wait(EXIT_TIMEOUT))
    }

    /// Standard error output since the last start.
    pub fn stderr(&self) -> String {
        let stderr = self.running.as_ref().map(Running::stderr);
        stderr.unwrap_or_default()
    }
}
