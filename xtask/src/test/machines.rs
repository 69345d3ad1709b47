//! The `machines` and `containers` groups: runs the scripts in `test/machines` and counts their results.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::build::INTEGRATION;
use super::host::missing;
use super::report::{Counts, Outcome};
use super::session::{Session, is_root};
use crate::repo::Repo;
use crate::run_foreground;

/// Each Debian that the package is for.
const SUITES: [&str; 3] = ["bullseye", "bookworm", "trixie"];
/// What the scripts call, apart from what every Debian has.
const TOOLS: &[&str] = &[
    "mmdebstrap",
    "mkfs.ext4",
    "qemu-system-x86_64",
    "ss",
    "ssh",
    "ssh-keygen",
];
/// Longest time of one machine: its disk, its boot and its checks.
const LIMIT: Duration = Duration::from_secs(3_600);

/// Makes the package that the machines install. Before anything else runs: it links the programs once more, in their place.
pub fn package(session: &Session<'_>) -> Result<Outcome> {
    for old in packages(session.repo)? {
        fs::remove_file(&old).with_context(|| format!("removing {old:?}"))?;
    }
    let made = crate::package::create(session.repo, session.options.profile, None);
    Ok(made.map_or_else(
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
pub fn make_disks(session: &Session<'_>) {
    if !session.options.has_group("machines") || unavailable().is_some() {
        return;
    }
    for suite in suites(session) {
        let mut command = Command::new("nice");
        command.args(["-n", "19", "unshare", "--mount"]);
        command.arg(session.repo.root.join("test/machines/disk.sh"));
        // A failure happens again at boot, and is reported there.
        let _ = session.run_within(command.arg(suite), LIMIT);
    }
}

/// Boots and checks the VMs, at most one per CPU at a time.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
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
            .run(|| counted(session, suite, &mut command))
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

/// Runs the programs in containers of a Docker engine, the one that is there or one for this alone.
pub fn containers(session: &Session<'_>) -> Result<Outcome> {
    let scratch = session.directory()?;
    let mut command = Command::new(session.repo.root.join("test/machines/containers.sh"));
    command
        .arg(&session.built()?.binaries)
        .env("TMPDIR", &scratch);
    counted(session, "container", &mut command)
}

/// Why this host cannot run VMs, if it cannot.
pub fn unavailable() -> Option<String> {
    if std::env::consts::ARCH != "x86_64" {
        return Some("the machines are x86-64, and this one is not".to_owned());
    }
    if !is_root() {
        return Some("not root, who makes their disks".to_owned());
    }
    missing(TOOLS)
}

/// Runs a script of checks; each line `ok ...` or `FAILED ...` is one.
fn counted(session: &Session<'_>, place: &str, command: &mut Command) -> Result<Outcome> {
    let ended = session.slots.run(|| session.run_within(command, LIMIT))?;
    let lines = |word: &str| ended.output.lines().filter(|l| l.starts_with(word)).count() as u64;
    let counts = Counts {
        passed: lines("ok "),
        failed: lines("FAILED "),
        skipped: 0,
    };
    let ok = ended.ok && counts.failed == 0 && counts.passed > 0;
    let mut output = String::new();
    if !ok {
        let told = ended.output.lines().filter(|l| !l.starts_with("ok "));
        output.extend(told.map(|l| format!("{place}: {l}\n")));
    }
    Ok(Outcome::Ran { counts, ok, output })
}

/// `cargo xtask machines`: one machine to look at.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    let Some((place, line)) = args.split_first() else {
        bail!(
            "usage: cargo xtask machines [anna@]SUITE [COMMAND], where SUITE is bullseye, bookworm or trixie"
        );
    };
    if let Some(why) = unavailable() {
        bail!("{why}");
    }
    let (account, suite) = place.split_once('@').unwrap_or(("root", place));
    if !SUITES.contains(&suite) {
        bail!("no machine {suite:?}: expected {}", SUITES.join(", "));
    }
    let files = made(repo)?;
    let mut command = Command::new(repo.root.join("test/machines/boot.sh"));
    command.arg(suite).arg(files);
    command.args(["ssh", "-t", &format!("{account}@machine")]);
    run_foreground(command.args(line))
}

/// A directory with what was built last: the package and its programs, or those of this machine while there is none.
fn made(repo: &Repo) -> Result<PathBuf> {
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
