//! Builds `prism-bench` and the programs that it starts, and runs it.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::repo::Repo;
use crate::test::released::{self, Release};

/// Time limit of one benchmark whose result is saved, so that a stuck one does not block the rest.
const TIME_LIMIT: &str = "2h";
/// The exit code of `timeout`.
const TIMED_OUT: i32 = 124;
/// Variables that select other binaries or sizes than the tables describe.
const OVERRIDES: [&str; 2] = ["PRISM_BIN_DIR", "PRISM_BENCH_SLEEPERS"];

/// A finished release build.
pub struct BenchRunner {
    root: PathBuf,
    program: PathBuf,
    /// The variables that name the programs of earlier releases.
    releases: Vec<(&'static str, PathBuf)>,
}

impl BenchRunner {
    /// Builds the checkout, and those of `candidates` that the named benchmarks compare it with.
    pub fn build(repo: &Repo, candidates: &[Release], names: &[&str]) -> Result<Self> {
        // Located first, because the build may replace this executable.
        let program = std::env::current_exe()?.with_file_name("../release/prism-bench");
        // Benchmarks find the other programs next to their own. One build shares the libraries.
        let mut cargo = repo.cargo();
        cargo.args(["build", "--release", "--quiet", "--workspace"]);
        for name in ["prismd", "prismctl", "prism-vm", "prism-bench"] {
            cargo.args(["--bin", name]);
        }
        let built = cargo.status().context("cargo could not be started")?;
        ensure!(built.success(), "the build failed; nothing was measured");
        let mut releases = Vec::new();
        for release in candidates {
            if let Some(name) = names.iter().find(|it| release.benches.contains(it)) {
                eprintln!("preparing the earlier release for {name}");
                releases.push((release.variable, released::binaries(repo, release)?));
            }
        }
        Ok(Self {
            root: repo.root.clone(),
            program,
            releases,
        })
    }

    /// `prism-bench` without arguments.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.root).envs(self.releases.clone());
        command
    }

    /// Runs one benchmark and returns its JSON object. Its progress goes to standard error.
    pub fn measure(&self, name: &str, quick: bool) -> Result<Value> {
        // A daemon that outlives a failed benchmark would keep a pipe open.
        let output = tempfile::NamedTempFile::new()?;
        let status = Command::new("timeout")
            .current_dir(&self.root)
            .envs(self.releases.clone())
            .args(["--foreground", TIME_LIMIT])
            .arg(&self.program)
            .arg(name)
            .args(quick.then_some("--quick"))
            .stdin(Stdio::null())
            .stdout(output.reopen()?)
            .status()
            .context("timeout could not be started")?;
        ensure!(
            status.code() != Some(TIMED_OUT),
            "it exceeded the time limit of {TIME_LIMIT}"
        );
        ensure!(status.success(), "prism-bench ended with {status}");
        let result: Value = serde_json::from_slice(&fs::read(output.path())?)
            .context("prism-bench printed no JSON")?;
        ensure!(result.is_object(), "prism-bench printed {result}");
        Ok(result)
    }
}

/// Fails if the environment would make a saved result describe something other than the checkout.
pub fn refuse_overrides() -> Result<()> {
    for variable in OVERRIDES {
        ensure!(
            std::env::var_os(variable).is_none(),
            "{variable} changes what is measured; unset it to save results"
        );
    }
    Ok(())
}
