//! `cargo xtask torture` and `cargo xtask chaos`: build the node and the soak test, then run the test.

use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use crate::repo::Repo;
use crate::run_foreground;
use crate::test::build;

/// Runs the single-node soak test, with load, kills and faults.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    build_and_run(repo, "prism-e2e", "torture", args)
}

/// Runs the cluster soak test: three servers and five workers under load, with machine and network faults.
pub fn chaos(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    build_and_run(repo, "prism-chaos", "prism-chaos", args)
}

/// Builds and runs a package's binary, and returns its exit code.
fn build_and_run(repo: &Repo, package: &str, program: &str, args: &[String]) -> Result<ExitCode> {
    let output = repo
        .cargo()
        .args(["build", "--release", "--quiet", "--bins"])
        .args([
            "-p",
            "prism",
            "-p",
            package,
            "--message-format=json-render-diagnostics",
        ])
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cargo could not be started")?;
    if !output.status.success() {
        bail!("it does not build; nothing was run");
    }
    let built = build::parse_output(&String::from_utf8_lossy(&output.stdout))?;
    let mut command = std::process::Command::new(built.binaries.join(program));
    command
        .args(args)
        .env("PRISM_BIN_DIR", &built.binaries)
        .env("PRISM_REPO_DIR", &repo.root);
    run_foreground(&mut command)
}
