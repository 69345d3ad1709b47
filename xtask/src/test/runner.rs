//! Runs test programs concurrently, each process with its own home directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};

use super::accounts::{RunAs, command_as, set_home};
use super::catalog::TestRun;
use super::outcome::{Counts, Outcome};
use super::session::Session;
use super::skips;
use super::tools::HostView;

/// Runs all of `runs` and sums their results. The caller's account tests the programs in `binaries`.
pub fn run_all(
    session: &Session<'_>,
    runs: &[&TestRun],
    who: RunAs,
    binaries: &Path,
) -> Result<Outcome> {
    let (slots, threads) = match runs.first().map(|run| run.group()) {
        // These count the host's cgroups, mounts and memory.
        Some("sandbox") => (&session.slots, 1),
        Some("guests") => (&session.guest_slots, session.guest_slots.capacity),
        _ => (&session.slots, session.slots.capacity),
    };
    let next = AtomicUsize::new(0);
    let work = || -> Result<Outcome> {
        let mut outcome = Outcome::empty();
        while let Some(run) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let needs = run.declared.needs.and(who.needs())?;
            let start = |view: &_| slots.run(|| run_one(session, run, who, binaries, view));
            let label = label(run, who);
            outcome = outcome.and(session.with_tools(&label, run.names.len(), &needs, start)?);
        }
        Ok(outcome)
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        threads
            .into_iter()
            .try_fold(Outcome::empty(), |sum, thread| {
                Ok(sum.and(thread.join().expect("the runner does not panic")?))
            })
    })
}

fn label(run: &TestRun, who: RunAs) -> String {
    run.label() + if who.is_ordinary() { " (user)" } else { "" }
}

fn run_one(
    session: &Session<'_>,
    run: &TestRun,
    who: RunAs,
    binaries: &Path,
    view: &HostView,
) -> Result<Outcome> {
    let uid = who.uid();
    let mut command = command(session, run, uid, binaries)?;
    // Without the variable, the sandbox tests would repeat themselves as an ordinary user.
    command
        .args(["--quiet", "--exact"])
        .args(&run.names)
        .env("PRISM_TEST_ROOT_ONLY", "1")
        .env_remove("CARGO");
    if !session.options.long && std::env::var_os("PROPTEST_CASES").is_none() {
        // The long tier runs as many cases as each property asks for.
        command.env("PROPTEST_CASES", "16");
    }
    set_home(&mut command, &session.home(uid)?);
    let skip_file = session.directory()?.join("skips");
    fs::write(&skip_file, "")?;
    // A test may change to another account before it skips.
    fs::set_permissions(&skip_file, fs::Permissions::from_mode(0o666))?;
    command.env(skips::VARIABLE, &skip_file);
    let ended = session.run(&mut view.confine(&command))?;
    let label = label(run, who);
    let skips = fs::read_to_string(&skip_file).with_context(|| format!("reading {skip_file:?}"))?;
    let skipped = session.skips.add_file(&run.program.package_name, &skips);
    let counts = Counts::parse(&ended.output).with_skips(skipped);
    // A process that exits early with status 0 has not run its tests.
    let ok = ended.ok && counts.passed + counts.skipped >= run.names.len() as u64;
    let output = match ok {
        true => String::new(),
        false => format!(
            "FAILED {label} ({} s; declares {}):\n{}\n",
            ended.elapsed.as_secs(),
            run.declared.needs,
            ended.output
        ),
    };
    session.timings.add_test(ended.elapsed, &label);
    Ok(Outcome { counts, ok, output })
}

fn command(
    session: &Session<'_>,
    run: &TestRun,
    uid: Option<u32>,
    binaries: &Path,
) -> Result<Command> {
    let program = &run.program;
    let (path, [package, binaries, repo]) = match uid {
        None => (
            program.path.clone(),
            [
                program.directory.as_path(),
                binaries,
                session.repo.root.as_path(),
            ],
        ),
        Some(_) => (
            session
                .stage
                .join(program.path.file_name().unwrap_or_default()),
            [session.stage.as_path(); 3],
        ),
    };
    let mut command = command_as(uid, path);
    command
        .current_dir(package)
        .env("CARGO_MANIFEST_DIR", package)
        .env("PRISM_BIN_DIR", binaries)
        .env("PRISM_REPO_DIR", repo);
    for (variable, directory) in &session.released {
        command.env(variable, directory);
    }
    Ok(command)
}
