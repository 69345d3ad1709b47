//! Builds the remote-only `prismctl`, tests it on Linux and links it for macOS.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::accounts::RunAs;
use super::outcome::Outcome;
use super::runner;
use super::session::{BUILD_TIMEOUT, Session};
use super::tools::Needs;

/// Runs the tests of remote commands against the ordinary `prismd`.
pub fn test(session: &Session<'_>) -> Result<Outcome> {
    // A directory of its own, because the other groups use the full `prismctl`.
    let target = session.repo.root.join("target/remote-only");
    let mut cargo = session.repo.cargo();
    cargo.args(["build", "--quiet", "--no-default-features", "--target-dir"]);
    build(
        session,
        cargo.arg(&target).arg(session.options.profile.flag()),
    )?;
    let client = target
        .join(
            session
                .options
                .profile
                .directory()
                .trim_start_matches("target/"),
        )
        .join("prismctl");
    let binaries = session.directory()?;
    fs::copy(client, binaries.join("prismctl"))?;
    for name in ["prismd", "prism-vm"] {
        fs::hard_link(session.stage.join(name), binaries.join(name))?;
    }
    let runs = Vec::from_iter(
        session
            .runs
            .iter()
            .filter(|run| run.declared.also_with_remote_cli),
    );
    runner::run_all(session, &runs, RunAs::Caller, &binaries)
}

/// Compiles and links for ARM64 macOS.
pub fn build_for_macos(session: &Session<'_>) -> Result<Outcome> {
    let script = session.repo.root.join("scripts/cross-build-macos");
    session.with_tools("macos", 1, &Needs::of(&["macos_toolchain"])?, |_| {
        build(session, Command::new("nice").args(["-n", "19"]).arg(script))?;
        Ok(Outcome::empty())
    })
}

fn build(session: &Session<'_>, command: &mut Command) -> Result<()> {
    let ended = session.run_within(command, BUILD_TIMEOUT)?;
    ensure!(ended.ok, "{}", ended.output);
    Ok(())
}
