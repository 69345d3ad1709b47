//! `cargo xtask test`: builds, runs the selected groups and prints one row for each.

pub mod build;
mod catalog;
mod checks;
mod groups;
mod host;
pub mod machines;
mod options;
mod readme;
mod released;
mod report;
mod runner;
mod session;
mod slots;
mod tiers;

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::Result;

use crate::repo::Repo;
use groups::{GROUPS, Group, GroupPhase, GroupWork};
use options::TestOptions;
use report::{Outcome, Report};
use session::{RunAs, Session};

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
    let mut report = Report::new(options.require_all);
    if options.groups.iter().any(|g| g.phase != GroupPhase::Lint) {
        let started = Instant::now();
        let built = session.build()?;
        report.add("build", started.elapsed(), built);
        if session.built().is_err() {
            return Ok(report.finish());
        }
    }
    if options.has_group("machines") && machines::unavailable().is_none() {
        let started = Instant::now();
        let packaged = machines::package(&session)?;
        report.add("package", started.elapsed(), packaged);
    }
    Ok(run_phases(&session, report).finish())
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
            let outcome = result.unwrap_or_else(|e| Outcome::broken(format!("{e:#}")));
            let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
            report.add(group.name, started.elapsed(), outcome);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            machines::make_disks(session);
            in_phase(GroupPhase::Lint).for_each(run);
        });
        in_phase(GroupPhase::Serial).for_each(run);
        for group in in_phase(GroupPhase::Concurrent) {
            scope.spawn(move || run(group));
        }
    });
    in_phase(GroupPhase::Emulated).for_each(run);
    report.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Returns `None` if `-p` selected none of the group's tests.
fn run_group(group: &Group, session: &Session<'_>) -> Option<Result<Outcome>> {
    let mut runs = Vec::new();
    if let GroupWork::Tests(suite, who) = group.work {
        runs.extend(session.runs.iter().filter(|run| run.suite() == suite));
        runs.retain(|run| who == RunAs::Caller || run.depends_on_account());
        if runs.is_empty() && session.options.package.is_some() {
            return None;
        }
    }
    if let Some(reason) = (group.skip_reason)(session) {
        return Some(Ok(Outcome::Skipped(reason)));
    }
    Some(match group.work {
        GroupWork::Tests(_, who) => runner::run_all(session, &runs, who),
        GroupWork::Check(check) => check(session),
    })
}
