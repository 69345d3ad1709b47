//! State shared by one run of `cargo xtask test`: the build, the selected tests, scratch space and accounts.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::build::{self, BuildArtifacts};
use super::catalog::{self, TestRun};
use super::options::TestOptions;
use super::report::{Counts, Outcome};
use super::skips::SkipLog;
use super::slots::TestSlots;
use super::timing::Timings;
use crate::process::{self, CommandOutcome};
use crate::repo::Repo;

/// The account that `scripts/setup-test-host` creates. Without it, tests run as `nobody`.
const ACCOUNT: &str = "prism-test";
const NOBODY: u32 = 65_534;

/// Time limit of one test process.
const TEST_TIMEOUT: Duration = Duration::from_secs(1_500);
/// Time limit of the build and of clippy, generous because compilers are slow rather than stuck.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(3 * 3_600);

/// The account that runs a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunAs {
    /// The account that runs xtask.
    Caller,
    /// An ordinary user, even when root runs xtask.
    User,
}

/// One run of the tests.
pub struct Session<'a> {
    /// The checkout.
    pub repo: &'a Repo,
    /// The parsed command line.
    pub options: &'a TestOptions,
    /// The selected tests, known after the build.
    pub runs: Vec<TestRun>,
    /// Limits concurrency across groups.
    pub slots: TestSlots,
    /// Limits emulated guests, each of which keeps a CPU busy.
    pub guest_slots: TestSlots,
    /// The tests that reported a skip.
    pub skips: SkipLog,
    /// The durations of phases and tests.
    pub timings: Timings,
    /// Copies of the programs and examples that every account can read.
    pub stage: PathBuf,
    /// The environment variable and binary directory of each earlier release that a selected test needs.
    pub released: Vec<(&'static str, PathBuf)>,
    built: Option<BuildArtifacts>,
    scratch: PathBuf,
    directories: AtomicUsize,
}

impl<'a> Session<'a> {
    /// Creates the scratch directory, which is removed on drop.
    pub fn new(repo: &'a Repo, options: &'a TestOptions) -> Result<Self> {
        // Kept short: it holds Unix sockets, whose paths are limited to 107 bytes.
        let scratch = std::env::temp_dir().join(format!("px{}", std::process::id()));
        create_readable(&scratch)?;
        Ok(Self {
            repo,
            options,
            runs: Vec::new(),
            slots: TestSlots::for_host(),
            guest_slots: TestSlots::per_cpu(),
            skips: SkipLog::default(),
            timings: Timings::default(),
            stage: scratch.join("stage"),
            released: Vec::new(),
            built: None,
            scratch,
            directories: AtomicUsize::new(0),
        })
    }

    /// Builds the programs and selects the tests.
    pub fn build(&mut self) -> Result<Outcome> {
        let mut output = String::new();
        for mut command in build::commands(self.repo, self.options)? {
            let outcome = self.run_within(&mut command, BUILD_TIMEOUT)?;
            if !outcome.ok {
                let mut errors = build::parse_output(&outcome.output)?.diagnostics;
                let from_cargo = outcome.output.lines().filter(|l| !l.starts_with('{'));
                errors.extend(from_cargo.map(str::to_owned));
                return Ok(Outcome::setup_failure(errors.join("\n")));
            }
            output += &outcome.output;
        }
        let built = build::parse_output(&output)?;
        self.runs = catalog::select(self.repo, &built.tests, self.options)?;
        if !self.options.no_run {
            self.copy_programs_to_stage(&built)?;
        }
        for release in &super::released::RELEASES {
            if release.is_needed(self) {
                let directory = super::released::binaries(self.repo, release)?;
                self.released.push((release.variable, directory));
            }
        }
        self.built = Some(built);
        Ok(Outcome::empty())
    }

    fn copy_programs_to_stage(&self, built: &BuildArtifacts) -> Result<()> {
        create_readable(&self.stage)?;
        let tests = self.runs.iter().filter(|run| run.depends_on_account());
        let mut files: Vec<PathBuf> = tests.map(|run| run.program.path.clone()).collect();
        files.dedup();
        files.push(self.repo.root.join("examples"));
        if built.binaries.is_dir() {
            files.extend(["prismd", "prismctl", "prism-vm"].map(|name| built.binaries.join(name)));
        }
        let copied = self.run(Command::new("cp").arg("-r").args(files).arg(&self.stage))?;
        ensure!(copied.ok, "copying the programs: {}", copied.output);
        Ok(())
    }

    /// The result of the build.
    pub fn built(&self) -> Result<&BuildArtifacts> {
        self.built.as_ref().context("nothing is built")
    }

    /// Runs a command to completion.
    pub fn run(&self, command: &mut Command) -> Result<CommandOutcome> {
        self.run_within(command, TEST_TIMEOUT)
    }

    /// Runs a command, killing it after `limit`.
    pub fn run_within(&self, command: &mut Command, limit: Duration) -> Result<CommandOutcome> {
        command.env("PRISM_TEST_LONG", if self.options.long { "1" } else { "0" });
        process::run(command, &self.directory()?, limit)
    }

    /// Runs a command whose exit status is the result.
    pub fn check(&self, command: &mut Command) -> Result<Outcome> {
        let outcome = self.run(command)?;
        Ok(Outcome::Ran {
            counts: Counts::parse(&outcome.output),
            ok: outcome.ok,
            output: outcome.output,
        })
    }

    /// Creates an empty scratch directory.
    pub fn directory(&self) -> Result<PathBuf> {
        let number = self.directories.fetch_add(1, Ordering::Relaxed);
        let directory = self.scratch.join(number.to_string());
        create_readable(&directory)?;
        Ok(directory)
    }

    /// Creates a home directory for this account.
    pub fn home(&self, uid: Option<u32>) -> Result<PathBuf> {
        let home = self.directory()?;
        create_readable(&home.join("tmp"))?;
        chown(home.join("tmp"), uid, uid)?;
        chown(&home, uid, uid)?;
        Ok(home)
    }

    /// The UID to run a test as, or `None` to stay with the current user.
    pub fn account(&self, run_as: RunAs) -> Option<u32> {
        (run_as == RunAs::User && is_root()).then(|| {
            let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
            accounts
                .lines()
                .find_map(|l| {
                    l.strip_prefix(ACCOUNT)?
                        .strip_prefix(":")?
                        .split(':')
                        .nth(1)
                })
                .and_then(|uid| uid.parse().ok())
                .unwrap_or(NOBODY)
        })
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if let Err(e) = fs::remove_dir_all(&self.scratch) {
            eprintln!("xtask: {:?} was not removed: {e}", self.scratch);
        }
    }
}

/// Whether xtask runs as root.
pub fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|m| m.uid() == 0)
}

/// Isolates a command from the caller's configuration, using `home` for its home and temporary files.
pub fn set_home(command: &mut Command, home: &Path) {
    for name in [
        "XDG_CONFIG_HOME",
        "XDG_DATA_HOME",
        "XDG_STATE_HOME",
        "XDG_CACHE_HOME",
        "XDG_RUNTIME_DIR",
        "PRISM_CONTEXT",
        "PRISM_API",
        "PRISM_TOKEN",
    ] {
        command.env_remove(name);
    }
    command.env("PRISM_REGISTRIES", "127.0.0.1,localhost");
    command.env("HOME", home).env("TMPDIR", home.join("tmp"));
}

/// A command that runs as `uid`, or as the caller.
pub fn command_as(uid: Option<u32>, program: impl AsRef<OsStr>) -> Command {
    let Some(id) = uid.map(|uid| uid.to_string()) else {
        return Command::new(program);
    };
    let mut command = Command::new("setpriv");
    command
        .args(["--reuid", &id, "--regid", &id, "--clear-groups", "--"])
        .arg(program);
    command
}

/// Creates a directory that other accounts can enter, whatever the umask.
fn create_readable(path: &Path) -> Result<()> {
    fs::create_dir(path)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("creating {path:?}"))
}
