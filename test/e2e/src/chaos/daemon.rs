//! Manages a `prismd` that may fail to start and whose processes can be killed individually.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use serde_json::Value;

use crate::http::Api;
use crate::procs::{self, Process};
use crate::program::{Output, Running};
use crate::server::api_from_context;
use crate::test_env::TestEnv;
use crate::wait::{TIMEOUT, until};

/// A `prismd` process and its test environment.
#[derive(Debug)]
pub struct Daemon {
    // Dropped first, so that the process stops before its directory is removed.
    running: Option<Running>,
    api: Api,
    data: PathBuf,
    env: Vec<(String, OsString)>,
    /// The daemon's test environment.
    pub place: TestEnv,
}

impl Daemon {
    /// Creates a daemon without starting it.
    pub fn new() -> Self {
        let place = TestEnv::new();
        Self {
            running: None,
            api: Api {
                address: String::new(),
                token: None,
            },
            data: place.data(),
            env: Vec::new(),
            place,
        }
    }

    /// Overrides the data directory.
    #[must_use]
    pub fn with_data(mut self, data: &Path) -> Self {
        self.data = data.to_owned();
        self
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn with_env(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.env.push((name.to_owned(), value.into()));
        self
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    fn launch(&self) -> Running {
        // Remove the stale context of the previous start.
        let _ = fs::remove_file(self.contexts_path());
        let mut command = self.place.command("prismd");
        command
            .args(["dev", "--api=127.0.0.1:0", "--data-dir"])
            .arg(&self.data)
            .envs(self.env.iter().map(|(k, v)| (k, v)));
        self.place.launch(command)
    }

    fn contexts_path(&self) -> PathBuf {
        self.place.path().join("config/prism/contexts.toml")
    }

    /// Starts the daemon and waits until it is ready.
    ///
    /// # Errors
    /// Returns its output if it exits or is not ready in time.
    pub fn start(&mut self) -> Result<()> {
        let mut running = self.launch();
        let started = Instant::now();
        loop {
            if let Some(api) = self.ready() {
                self.api = api;
                self.running = Some(running);
                return Ok(());
            }
            if running.has_exited() || started.elapsed() > TIMEOUT {
                bail!(
                    "prismd did not start: {}{}",
                    running.stdout(),
                    running.stderr()
                );
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    fn ready(&self) -> Option<Api> {
        let api = api_from_context(&fs::read_to_string(self.contexts_path()).ok()?)?;
        let health = api.try_send("GET", "/health", &[], b"").ok()?;
        let view: Value = serde_json::from_slice(&health.body).ok()?;
        (health.status == 200 && view["ready"] == true).then_some(api)
    }

    /// Starts the daemon, expecting startup to fail, and returns its output.
    ///
    /// # Panics
    /// If it does not exit.
    pub fn start_expecting_failure(&self) -> Output {
        self.launch().wait(TIMEOUT)
    }

    /// An API client with the token from the daemon's latest context.
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Whether the daemon is running.
    pub fn is_up(&mut self) -> bool {
        self.running.as_mut().is_some_and(|r| !r.has_exited())
    }

    /// Standard error output since the last start.
    pub fn stderr(&self) -> String {
        self.running
            .as_ref()
            .map(Running::stderr)
            .unwrap_or_default()
    }

    /// Waits for the daemon to exit on its own.
    ///
    /// # Panics
    /// On timeout, or if it was not started.
    pub fn wait_for_exit(&mut self) -> Output {
        self.running.take().expect("it runs").wait(TIMEOUT)
    }

    /// Sends SIGKILL to the daemon but not its children.
    pub fn kill(&mut self) {
        if let Some(running) = self.running.take() {
            procs::kill(running.pid());
            running.wait(TIMEOUT);
        }
    }

    /// Waits for the supervisor process and returns it.
    ///
    /// # Panics
    /// On timeout.
    pub fn supervisor(&self) -> Process {
        until("a supervisor", || procs::supervisor(&self.data))
    }

    /// Sends SIGKILL to the supervisor only, and returns the processes that this orphans.
    ///
    /// # Panics
    /// If there is no supervisor, or it does not die.
    pub fn kill_supervisor(&self) -> Vec<Process> {
        let supervisor = self.supervisor();
        let orphans = procs::descendants(supervisor.pid);
        procs::kill(supervisor.pid);
        until("the supervisor's death", || {
            (!supervisor.is_alive()).then_some(())
        });
        orphans
    }

    /// Stops the daemon gracefully with SIGTERM.
    ///
    /// # Errors
    /// Fails if it is not running.
    pub fn stop(&mut self) -> Result<Output> {
        let running = self.running.take().context("it runs")?;
        running.signal(Signal::TERM);
        Ok(running.wait(TIMEOUT))
    }
}

impl Default for Daemon {
    fn default() -> Self {
        Self::new()
    }
}
