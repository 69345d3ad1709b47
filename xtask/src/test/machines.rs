//! The `machines` and `containers` groups: runs the scripts in `test/machines` and counts their results.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::build::INTEGRATION;
use super::outcome::{Counts, Outcome};
use super::session::Session;
use super::tools::{HostView, Needs, missing_tools};
use crate::repo::Repo;
use crate::run_foreground;

/// The Debian releases that the package supports.
const SUITES: [&str; 3] = ["bullseye", "bookworm", "trixie"];
/// The tools of `disk.sh` and `boot.sh`.
pub(super) const TOOLS: &[&str] = &["root", "mmdebstrap", "e2fsprogs", "qemu", "iproute2", "ssh"];
/// Time limit for one VM, covering disk creation, boot and checks.
const VM_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Builds the package that the VMs install. Must run before other tests, because it relinks the binaries in place.
pub fn package(session: &Session<'_>) -> Result<Outcome> {
    for old in packages(session.repo)? {
        fs::remove_file(&old).with_context(|| format!("removing {old:?}"))?;
    }
    let built = crate::package::create(session.repo, session.options.profile, None);
    Ok(built.map_or_else(
        |e| Outcome::setup_failure(format!("{e:#}")),
        |_| Outcome::empty(),
    ))
}

fn packages(repo: &Repo) -> Result<Vec<PathBuf>> {
    let Ok(entries) = fs::read_dir(repo.root.join("target/package")) else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    for entry in entries {
        found.push(entry?.path());
    }
    found.retain(|path| path.extension().is_some_and(|e| e == "deb"));
    Ok(found)
}

/// The Debian releases of the selected tier.
fn suites(session: &Session<'_>) -> &'static [&'static str] {
    if session.options.long {
        &SUITES
    } else {
        &["trixie"]
    }
}

/// Creates missing VM disks at low priority, in a mount namespace so that other tests do not see the mounts.
pub fn create_disks(session: &Session<'_>) {
    for suite in suites(session) {
        let mut command = Command::new("nice");
        command.args(["-n", "19", "unshare", "--mount"]);
        command.arg(session.repo.root.join("test/machines/disk.sh"));
        // A failure happens again at boot, and is reported there.
        let _ = session.run_within(command.arg(suite), VM_TIMEOUT);
    }
}

/// Boots and checks the VMs, at most one per CPU at a time.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    let boot = |view: &_| check_suites(session, view);
    session.with_tools("machines", suites(session).len(), &Needs::of(TOOLS)?, boot)
}

fn check_suites(session: &Session<'_>, view: &HostView) -> Result<Outcome> {
    let files = session.directory()?;
    let packages = packages(session.repo)?;
    let package = packages.first().context("there is no package")?;
    let tests = &session.built()?.tests;
    let escape = tests
        .iter()
        .find(|t| t.package_name == "prism-sandbox" && t.target == INTEGRATION);
    let escape = &escape.context("the sandbox tests are not built")?.path;
    fs::copy(package, files.join("prism.deb")).context("copying the package")?;
    fs::copy(escape, files.join("escape")).context("copying the probes")?;
    let scripts = session.repo.root.join("test/machines");
    let check = |suite: &str| {
        let scratch = session.directory()?;
        let mut command = Command::new(scripts.join("boot.sh"));
        command
            .arg(suite)
            .arg(&files)
            .arg(scripts.join("check.sh"))
            .env("TMPDIR", &scratch);
        session
            .guest_slots
            .run(|| run_checks(session, suite, &mut view.confine(&command)))
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = suites(session)
            .iter()
            .map(|suite| scope.spawn(move || check(suite)))
            .collect();
        threads
            .into_iter()
            .try_fold(Outcome::empty(), |sum, thread| {
                anyhow::Ok(sum.and(thread.join().expect("the runner does not panic")?))
            })
    })
}

/// Runs the binaries in Docker containers, using the host's engine or a temporary one.
pub fn containers(session: &Session<'_>) -> Result<Outcome> {
    let scratch = session.directory()?;
    let mut command = Command::new(session.repo.root.join("test/machines/containers.sh"));
    command
        .arg(&session.built()?.binaries)
        .env("TMPDIR", &scratch);
    let needs = Needs::of(&["mmdebstrap", "e2fsprogs", "ssh", "docker"])?;
    session.with_tools("containers", 1, &needs, |view| {
        run_checks(session, "container", &mut view.confine(&command))
    })
}

/// Runs a check script and counts each `ok ...` or `FAILED ...` line as one result.
pub(super) fn run_checks(
    session: &Session<'_>,
    label: &str,
    command: &mut Command,
) -> Result<Outcome> {
    let result = session
        .slots
        .run(|| session.run_within(command, VM_TIMEOUT))?;
    let lines = |word: &str| {
        result
            .output
            .lines()
            .filter(|l| l.starts_with(word))
            .count() as u64
    };
    let counts = Counts {
        passed: lines("ok "),
        failed: lines("FAILED "),
        skipped: 0,
    };
    let ok = result.ok && counts.failed == 0 && counts.passed > 0;
    let mut output = String::new();
    if !ok {
        let diagnostics = result.output.lines().filter(|l| !l.starts_with("ok "));
        output.extend(diagnostics.map(|l| format!("{label}: {l}\n")));
    }
    Ok(Outcome { counts, ok, output })
}

/// `cargo xtask machines`: boots one VM for interactive use.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    let Some((target, remote_command)) = args.split_first() else {
        bail!(
            "usage: cargo xtask machines [anna@]SUITE [COMMAND], where SUITE is bullseye, bookworm or trixie"
        );
    };
    if let Some(tool) = missing_tools(&Needs::of(TOOLS)?).first() {
        bail!("a VM needs {}: {}", tool.name, tool.advice);
    }
    let (account, suite) = target.split_once('@').unwrap_or(("root", target));
    if !SUITES.contains(&suite) {
        bail!("no machine {suite:?}: expected {}", SUITES.join(", "));
    }
    let files = stage_files(repo)?;
    let mut command = Command::new(repo.root.join("test/machines/boot.sh"));
    command.arg(suite).arg(files);
    command.args(["ssh", "-t", &format!("{account}@machine")]);
    run_foreground(command.args(remote_command))
}

/// Copies the latest package and its binaries into a directory for the VM. Uses the host's release
/// binaries if no package has been built.
fn stage_files(repo: &Repo) -> Result<PathBuf> {
    let files = repo.root.join("target/machines");
    fs::create_dir_all(&files)?;
    let portable = repo.root.join("target/package/bin");
    let programs = if portable.is_dir() {
        portable
    } else {
        repo.root.join("target/release")
    };
    for name in ["prismctl", "prismd"] {
        fs::copy(programs.join(name), files.join(name))
            .with_context(|| format!("{name} is not built: cargo build --release"))?;
    }
    if let Some(package) = packages(repo)?.first() {
        fs::copy(package, files.join("prism.deb"))?;
    }
    Ok(files)
}
