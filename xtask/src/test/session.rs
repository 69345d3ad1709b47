//! State shared by one run of `cargo xtask test`: the build, the selected tests, scratch space and tools.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::accounts::create_readable;
use super::build::{self, BuildArtifacts};
use super::catalog::{self, TestRun};
use super::options::TestOptions;
use super::outcome::{Counts, Outcome};
use super::skips::SkipLog;
use super::slots::TestSlots;
use super::timing::Timings;
use super::tools::{HostView, HostViews, Needs, missing_tools};
use crate::process::{self, CommandOutcome};
use crate::repo::Repo;

/// Time limit of one test process.
const TEST_TIMEOUT: Duration = Duration::from_secs(1_500);
/// Time limit of the build and of clippy, generous because compilers are slow rather than stuck.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(3 * 3_600);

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
    /// The views of this host, one for each set of declared tools.
    pub views: HostViews,
    /// The tests that did not run.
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
        let scratch = tempfile::Builder::new().prefix("px").tempdir()?.keep();
        fs::set_permissions(&scratch, fs::Permissions::from_mode(0o755))?;
        Ok(Self {
            repo,
            options,
            runs: Vec::new(),
            slots: TestSlots::for_host(),
            guest_slots: TestSlots::per_cpu(),
            views: HostViews::new(scratch.clone(), repo.root.clone()),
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
        self.runs = catalog::select(&built.tests, self.options)?;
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
        let tests = self.runs.iter().filter(|run| run.declared.also_as_user);
        let mut files: Vec<PathBuf> = tests.map(|run| run.program.path.clone()).collect();
        files.dedup();
        files.push(self.repo.root.join("examples"));
        if built.binaries.is_dir() {
            files.extend(["prismd", "prismctl", "prism-vm"].map(|name| built.binaries.join(name)));
        }
        let mut copy = Command::new("sh");
        copy.args(["-ec", r#"cp -r "$@" "$0"; chmod -R a+rX "$0""#]);
        let copied = self.run(copy.arg(&self.stage).args(files))?;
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
        self.check_within(command, TEST_TIMEOUT)
    }

    /// Like [`Self::check`], killing the command after `limit`.
    pub fn check_within(&self, command: &mut Command, limit: Duration) -> Result<Outcome> {
        let ended = self.run_within(command, limit)?;
        Ok(Outcome {
            counts: Counts::parse(&ended.output),
            ok: ended.ok,
            output: ended.output,
        })
    }

    /// Like [`Self::check`], for a command that sees only these tools. Skips it if one is missing.
    pub fn check_with(&self, label: &str, tools: &[&str], command: &Command) -> Result<Outcome> {
        self.with_tools(label, 1, &Needs::of(tools)?, |view| {
            self.check(&mut view.confine(command))
        })
    }

    /// Calls `work` with a view of this host that has only these tools. If one is missing, skips that many tests instead.
    pub fn with_tools(
        &self,
        label: &str,
        tests: usize,
        needs: &Needs,
        work: impl FnOnce(&HostView) -> Result<Outcome>,
    ) -> Result<Outcome> {
        let missing = missing_tools(needs);
        if missing.is_empty() {
            return work(&*self.views.get(needs)?);
        }
        self.skips.add_missing(label, tests as u64, missing);
        Ok(Outcome::skipped(tests as u64))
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
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        let removed = fs::remove_dir_all(&self.scratch).or_else(|_| {
            // Sandboxes leave directories that only root can enter as they are.
            let mut chmod = Command::new("chmod");
            chmod.args(["-R", "u+rwX"]).arg(&self.scratch).output()?;
            fs::remove_dir_all(&self.scratch)
        });
        if let Err(e) = removed {
            eprintln!("xtask: {:?} was not removed: {e}", self.scratch);
        }
    }
}
