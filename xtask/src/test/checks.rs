//! Groups that run a tool instead of test programs: lints, rustdoc, the simulation and the chaos run.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::build::TARGETS;
use super::outcome::Outcome;
use super::session::{BUILD_TIMEOUT, Session};
use super::tools::{HostView, Needs};
use crate::repo::lints_in_build;
use crate::tidy;

/// Runs the tree checks, rustfmt and clippy.
pub fn lints(session: &Session<'_>) -> Result<Outcome> {
    let problems = tidy::problems(session.repo)?;
    let tree = Outcome::of_check(problems.is_empty(), problems.join("\n") + "\n");
    Ok(tree.and(rustfmt(session)?).and(clippy(session)?))
}

fn rustfmt(session: &Session<'_>) -> Result<Outcome> {
    session.with_tools("rustfmt", 1, &Needs::of(&["rustfmt"])?, |_| {
        let mut cargo = session.repo.cargo();
        let ended = session.run(cargo.args(["fmt", "--all", "--", "--check", "-l"]))?;
        Ok(match ended.ok {
            true => Outcome::empty(),
            false => Outcome::setup_failure(format!(
                "not formatted; run `cargo xtask fix`:\n{}",
                ended.output
            )),
        })
    })
}

/// Clippy's findings: those of the build if it was linted, or else of a separate pass if the options ask for one.
fn clippy(session: &Session<'_>) -> Result<Outcome> {
    if lints_in_build()
        && let Ok(built) = session.built()
    {
        let findings = &built.diagnostics;
        return Ok(Outcome::of_check(findings.is_empty(), findings.join("\n")));
    }
    if !session.options.clippy_pass {
        return Ok(Outcome::empty());
    }
    session.with_tools("clippy", 1, &Needs::of(&["clippy"])?, |_| {
        let mut command = session.repo.cargo_low_priority();
        command
            .args(["clippy", "--quiet"])
            .args(TARGETS)
            .args(["--", "-D", "warnings"]);
        let ended = session.run_within(&mut command, BUILD_TIMEOUT)?;
        Ok(Outcome::of_check(ended.ok, ended.output))
    })
}

/// Lints, type-checks and unit-tests the JavaScript and the TypeScript SDK.
pub fn javascript(session: &Session<'_>) -> Result<Outcome> {
    let run = |script: &str, tools: &[&str]| {
        let command = Command::new(session.repo.root.join(script));
        session.check_with(script, tools, &command)
    };
    let dashboard = run("test/dashboard/lint", &["browser_tools", "e2b"])?;
    Ok(dashboard.and(run("sdk/typescript/tools/check", &["typescript"])?))
}

/// Walks the dashboard in Chromium.
pub fn dashboard(session: &Session<'_>) -> Result<Outcome> {
    const TOOLS: &[&str] = &[
        "root",
        "iproute2",
        "browser_tools",
        "chromium",
        "busybox",
        "curl",
    ];
    let mut command = Command::new(session.repo.root.join("test/dashboard/run"));
    command
        .env("PRISM_BIN_DIR", &session.built()?.binaries)
        .env("TMPDIR", session.directory()?);
    // All browser tests share one process, which can outlast the limit of a single test.
    let limit = Duration::from_mins(50);
    let check = |view: &HostView| session.check_within(&mut view.confine(&command), limit);
    (session.slots).run(|| session.with_tools("dashboard", 1, &Needs::of(TOOLS)?, check))
}

/// Builds the API documentation, denying warnings.
pub fn doc(session: &Session<'_>) -> Result<Outcome> {
    let mut command = session.repo.cargo();
    command.env("RUSTDOCFLAGS", "-D warnings").args([
        "doc",
        "--quiet",
        "--workspace",
        "--lib",
        "--no-deps",
    ]);
    session.check(&mut command)
}

/// Checks the invariants on many seeds. The long tier also checks that the simulation finds each planted bug.
pub fn sim(session: &Session<'_>) -> Result<Outcome> {
    let program = session.built()?.binaries.join("prism-sim");
    let runs: &[&str] = match session.options.long {
        true => &[
            "--seeds 2000",
            "--agents --seeds 2000",
            "--bugs",
            "--year --seeds 2000",
            "--year --bugs",
            "--pools --seeds 2000",
            "--pools --bugs",
        ],
        false => &[
            "--seeds 100",
            "--agents --seeds 12",
            "--year --seeds 50",
            "--pools --seeds 50",
        ],
    };
    runs.iter().try_fold(Outcome::empty(), |sum, args| {
        let mut command = Command::new(&program);
        Ok(sum.and(session.check_with("sim", &[], command.args(args.split(' ')))?))
    })
}

/// Runs a real cluster under faults.
pub fn chaos(session: &Session<'_>) -> Result<Outcome> {
    let minutes = std::env::var("PRISM_CHAOS_MINUTES");
    let minutes: u64 = match &minutes {
        Ok(text) => text
            .parse()
            .with_context(|| format!("PRISM_CHAOS_MINUTES: expected a number, found {text:?}"))?,
        Err(_) if session.options.long => 10,
        Err(_) => 1,
    };
    let binaries = &session.built()?.binaries;
    let mut command = Command::new(binaries.join("prism-chaos"));
    command
        .args(["--minutes", &minutes.to_string()])
        .env("PRISM_BIN_DIR", binaries)
        .env("PRISM_REPO_DIR", &session.repo.root);
    if minutes == 1 {
        // The default tier injects the same faults each time; longer runs explore.
        command.args(["--seed", "1"]);
    }
    let mut needs = Needs::of(&["root", "iptables", "postgres", "procps"])?;
    if minutes > 1 {
        needs = needs.and(&["minio"])?;
    }
    session.with_tools("chaos", 1, &needs, |view| {
        let limit = Duration::from_secs((minutes + 20) * 60);
        let ended = session.run_within(&mut view.confine(&command), limit)?;
        Ok(Outcome::of_check(ended.ok, ended.output))
    })
}

/// Fails if a generated reference page differs from the committed one.
pub fn reference(session: &Session<'_>) -> Result<Outcome> {
    for (path, text) in crate::reference::pages(session.repo, &session.built()?.binaries)? {
        let is_current = session.repo.read(&path).is_ok_and(|found| found == text);
        anyhow::ensure!(is_current, "{path} is stale; run `cargo xtask docs`");
    }
    Ok(Outcome::empty())
}
