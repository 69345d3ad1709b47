//! `cargo xtask test`: builds, runs the selected groups and prints one row for each.

pub mod build;
mod catalog;
mod checks;
mod disk_space;
mod groups;
mod host;
mod kvm;
pub mod machines;
mod options;
mod readme;
pub mod released;
mod remote_only;
mod report;
mod runner;
mod session;
mod shard;
mod skips;
mod slots;
mod tiers;
mod timing;

use std::process::ExitCode;
use std::time::Instant;

use anyhow::Result;
use parking_lot::Mutex;

use crate::repo::Repo;
use groups::{GROUPS, Group, GroupPhase, GroupWork};
use options::TestOptions;
use report::{Outcome, Report};
use session::{RunAs, Session};
use shard::Shard;
use timing::PhaseStart;

/// Runs the tests that the arguments select.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    if args.iter().any(|a| a == "--list") {
        for group in GROUPS {
            let tier = if group.long_only { "long" } else { "default" };
            println!("{:<14}{tier:<9}{}", group.name, group.about);
        }
        return Ok(ExitCode::SUCCESS);
    }
    let options = TestOptions::parse(args)?;
    let mut session = Session::new(repo, &options)?;
    if options.no_run {
        return match session.build()? {
            Outcome::Ran {
                ok: false, output, ..
            } => {
                eprintln!("{output}");
                Ok(ExitCode::FAILURE)
            }
            _ => Ok(ExitCode::SUCCESS),
        };
    }
    let mut report = Report::new(options.require_all);
    if options.groups.iter().any(|g| g.phase != GroupPhase::Lint) {
        let start = PhaseStart::now();
        let built = session.build()?;
        report.add("build", session.timings.end_phase("build", &start), built);
        if session.built().is_err() {
            return Ok(report.finish(&[]));
        }
    }
    if options.has_group("docker") {
        disk_space::check()?;
    }
    if options.has_group("machines") && machines::unavailable().is_none() {
        let start = PhaseStart::now();
        let packaged = machines::package(&session)?;
        let took = session.timings.end_phase("package", &start);
        report.add("package", took, packaged);
    }
    let report = run_phases(&session, report);
    session.timings.print(options.times);
    Ok(report.finish(&session.skips.sorted()))
}

fn run_phases(session: &Session<'_>, report: Report) -> Report {
    let report = Mutex::new(report);
    let in_phase = |phase| {
        session
            .options
            .groups
            .iter()
            .copied()
            .filter(move |g| g.phase == phase)
    };
    let run = |group: &Group| {
        let started = Instant::now();
        if let Some(result) = run_group(group, session) {
            let outcome = result.unwrap_or_else(|e| Outcome::setup_failure(format!("{e:#}")));
            let mut report = report.lock();
            report.add(group.name, started.elapsed(), outcome);
        }
    };
    let run_together = |name: &str, phase: GroupPhase| {
        let start = PhaseStart::now();
        std::thread::scope(|scope| {
            for group in in_phase(phase) {
                scope.spawn(move || run(group));
            }
        });
        session.timings.end_phase(name, &start);
    };
    // The long simulation would disturb the long tests that measure CPU shares.
    let long = session.options.long;
    in_phase(GroupPhase::Background)
        .filter(|_| long)
        .for_each(run);
    let waiting = std::thread::scope(|scope| {
        scope.spawn(|| machines::create_disks(session));
        scope.spawn(|| {
            in_phase(GroupPhase::Background)
                .filter(|_| !long)
                .for_each(run);
            in_phase(GroupPhase::Lint).for_each(run);
        });
        let start = PhaseStart::now();
        in_phase(GroupPhase::Serial).for_each(run);
        session.timings.end_phase("serial", &start);
        run_together("concurrent", GroupPhase::Concurrent);
        PhaseStart::now()
    });
    session
        .timings
        .end_phase("remaining lints and VM disks", &waiting);
    run_together("emulated", GroupPhase::Emulated);
    report.into_inner()
}

/// Returns `None` if `-p` or `--shard` selected none of the group's tests.
fn run_group(group: &Group, session: &Session<'_>) -> Option<Result<Outcome>> {
    let mut runs = Vec::new();
    if let GroupWork::Tests(suite, who) = group.work {
        runs.extend(session.runs.iter().filter(|run| run.suite() == suite));
        runs.retain(|run| who == RunAs::Caller || run.depends_on_account());
        let is_partial = session.options.package.is_some() || session.options.shard != Shard::WHOLE;
        if runs.is_empty() && is_partial {
            return None;
        }
    }
    if let Some(reason) = (group.skip_reason)(session) {
        return Some(Ok(Outcome::Skipped(reason)));
    }
    Some(match group.work {
        GroupWork::Tests(_, who) => session
            .built()
            .and_then(|built| runner::run_all(session, &runs, who, &built.binaries)),
        GroupWork::Check(check) | GroupWork::Rerun(check) => check(session),
    })
}
