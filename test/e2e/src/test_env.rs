//! A temporary directory holding the home, configuration, state and data directories of a test's programs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::program::{Output, Running};
use crate::wait::{TIMEOUT, until_within};
use crate::{procs, tools};

const COOL_AFTER: &str = "PRISM_COOL_AFTER";

/// An isolated set of directories for a test's programs. Dropping it kills every process started in
/// it and removes the directories. Logs are printed first if the test failed.
#[derive(Debug)]
pub struct TestEnv {
    directory: TempDir,
    launch_count: AtomicU32,
}

impl TestEnv {
    /// Creates the directories.
    ///
    /// # Panics
    /// If the temporary directory is not writable.
    pub fn new() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("pe")
            .tempdir()
            .expect("the temporary directory can be written");
        for name in [
            "home", "config", "state", "cache", "run", "data", "work", "logs", "tmp",
        ] {
            fs::create_dir(directory.path().join(name)).expect("a fresh directory can be filled");
        }
        tools::install(&directory.path().join("tools")).expect("a fresh directory can be filled");
        Self {
            directory,
            launch_count: AtomicU32::new(0),
        }
    }

    /// The root directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// A directory for the test's own files; programs run in it.
    pub fn work(&self) -> PathBuf {
        self.path().join("work")
    }

    /// The data directory of `prismd`.
    pub fn data(&self) -> PathBuf {
        self.path().join("data")
    }

    /// Writes a file in the work directory and returns its path.
    ///
    /// # Panics
    /// If the write fails.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.work().join(name);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).expect("our own directory can be written");
        }
        fs::write(&path, content).expect("our own directory can be written");
        path.to_string_lossy().into_owned()
    }

    /// Builds a command for a Prism binary, with environment variables that point only at these directories.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(binaries().join(program));
        let subdir = |name: &str| self.path().join(name);
        command
            .env_clear()
            .env("PRISM_REGISTRIES", "127.0.0.1,localhost")
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", subdir("home"))
            .env("TMPDIR", subdir("tmp"))
            .env("XDG_CONFIG_HOME", subdir("config"))
            .env("XDG_DATA_HOME", subdir("data"))
            .env("XDG_STATE_HOME", subdir("state"))
            .env("XDG_CACHE_HOME", subdir("cache"))
            .env("XDG_RUNTIME_DIR", subdir("run"))
            .env("NO_COLOR", "1")
            // Lets the whole suite run on cold records.
            .envs(std::env::var_os(COOL_AFTER).map(|time| (COOL_AFTER, time)))
            .stdin(Stdio::null())
            .current_dir(self.work());
        command
    }

    /// Starts a Prism binary.
    ///
    /// # Panics
    /// If it cannot be spawned.
    pub fn start(&self, program: &str, args: &[&str]) -> Running {
        let mut command = self.command(program);
        command.args(args);
        self.launch(command)
    }

    /// Starts a prepared command.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn launch(&self, command: Command) -> Running {
        let n = self.launch_count.fetch_add(1, Ordering::Relaxed);
        Running::start(command, self.path().join("logs").join(n.to_string()))
            .unwrap_or_else(|e| panic!("{e:#}"))
    }

    /// Runs `prismctl` to completion.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn ctl(&self, args: &[&str]) -> Output {
        self.start("prismctl", args).wait(TIMEOUT)
    }

    /// Runs `prismctl` to completion with `input` on stdin.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn ctl_with(&self, input: &[u8], args: &[&str]) -> Output {
        let path = self.write("input", input);
        let file = fs::File::open(path).expect("it was just written");
        let mut command = self.command("prismctl");
        command.args(args).stdin(file);
        self.launch(command).wait(TIMEOUT)
    }

    /// The PID and command line of every process still running in this environment.
    pub fn processes(&self) -> Vec<String> {
        procs::using_dir(self.path())
            .into_iter()
            .map(procs::describe)
            .collect()
    }

    /// Kills every process in this environment, including supervisors and sandboxes, and waits for them to exit.
    ///
    /// # Panics
    /// On timeout.
    pub fn kill_all(&self) {
        until_within(Duration::from_secs(30), "the end of what ran", || {
            let remaining = procs::using_dir(self.path());
            remaining.iter().copied().for_each(procs::kill);
            remaining.iter().copied().for_each(procs::thaw);
            remaining.is_empty().then_some(())
        });
    }

    /// The tail of every log and stderr file, for failure messages.
    pub fn logs(&self) -> String {
        let mut text = String::new();
        let mut files = Vec::new();
        collect_files(&self.path().join("logs"), &mut files);
        collect_files(&self.data(), &mut files);
        collect_files(&self.path().join("state"), &mut files);
        files.retain(|path| path.extension().is_some_and(|e| e == "err" || e == "log"));
        files.sort();
        for path in files {
            let content = fs::read(&path).unwrap_or_default();
            if !content.is_empty() {
                let tail = &content[content.len().saturating_sub(4_000)..];
                text.push_str(&format!(
                    "== {}\n{}\n",
                    path.display(),
                    String::from_utf8_lossy(tail)
                ));
            }
        }
        text
    }

    /// Asserts that no Prism process panicked in this environment.
    ///
    /// # Panics
    /// If a log contains a panic message.
    #[track_caller]
    pub fn assert_no_panic(&self) {
        let logs = self.logs();
        assert!(!logs.contains("panicked at"), "{logs}");
    }

    /// Resolves a path relative to the repository root, such as `examples/digits/sweep.yaml`.
    pub fn repo(path: &str) -> String {
        let root = std::env::var_os("PRISM_REPO_DIR").map_or_else(
            || PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")),
            PathBuf::from,
        );
        root.join(path).to_string_lossy().into_owned()
    }
}

impl Default for TestEnv {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for TestEnv {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        let killed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.kill_all()));
        if killed.is_err() && !std::thread::panicking() {
            panic!("these could not be ended: {:?}", self.processes());
        }
        unmount(self.path());
    }
}

/// Detaches all mounts under a directory, so that it can be removed.
fn unmount(directory: &Path) {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let prefix = directory.to_string_lossy();
    for line in mounts.lines().rev() {
        let target = line.split(' ').nth(1).unwrap_or_default();
        if target.starts_with(&*prefix) {
            // If this fails, removing the directory fails too.
            let _ = rustix::mount::unmount(target, rustix::mount::UnmountFlags::DETACH);
        }
    }
}

fn collect_files(directory: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => collect_files(&entry.path(), into),
            Ok(kind) if kind.is_file() => into.push(entry.path()),
            _ => {}
        }
    }
}

/// Directory of the built binaries: `PRISM_BIN_DIR`, or the Cargo output directory of this test.
fn binaries() -> PathBuf {
    find_binaries().unwrap_or_else(|e| panic!("{e:#}"))
}

fn find_binaries() -> Result<PathBuf> {
    if let Some(dir) = std::env::var_os("PRISM_BIN_DIR") {
        return Ok(dir.into());
    }
    let test = std::env::current_exe().context("where this test is")?;
    let found = test.ancestors().find(|dir| dir.join("prismd").is_file());
    let missing = || format!("no prismd above {test:?}; build it first: cargo build");
    Ok(found.with_context(missing)?.to_owned())
}
