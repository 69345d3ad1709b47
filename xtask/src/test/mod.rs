//! `cargo xtask test`: the groups, in order and then in lanes, quiet unless something fails, and a last line that sums them up.

pub mod build;
mod groups;
pub mod machines;
mod readme;
mod report;
mod session;

use std::process::{Command, ExitCode};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::pass_on;
use crate::repo::Repo;
use groups::{GROUPS, Group, Lane};
use report::{Outcome, Report};
use session::Session;

/// How many programs `--times` names.
const SLOWEST: usize = 40;
/// This program, which the build may have replaced since it was started.
const XTASK: &str = "/proc/self/exe";
/// Set to 1 by `--long`, for this program and every test that has a long form.
const LONG: &str = "PRISM_TEST_LONG";
/// Groups that run when they are named, or with `--long`.
const ONLY_LONG: &[&str] = &["doc"];

fn is_long() -> bool {
    std::env::var_os(LONG).is_some_and(|value| value == "1")
}

struct Wanted {
    require_all: bool,
    times: bool,
    groups: Vec<&'static Group>,
}

/// Runs the groups that the arguments name.
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    if args.iter().any(|a| a == "--list") {
        for group in GROUPS {
            println!("{:<14}{}", group.name, group.about);
        }
        return Ok(ExitCode::SUCCESS);
    }
    if args.iter().any(|a| a == "--long") {
        let others = args.iter().filter(|a| *a != "--long");
        return pass_on(Command::new(XTASK).arg("test").args(others).env(LONG, "1"));
    }
    let wanted = parse(args)?;
    let mut session = Session::new(repo)?;
    let mut report = Report::new(wanted.require_all);
    if wanted.groups.iter().any(|g| g.needs_build) {
        let started = Instant::now();
        let built = session.build()?;
        report.add("build", started.elapsed(), built);
    }
    if session.is_built() && wanted.groups.iter().any(|g| g.name == "machines") {
        let started = Instant::now();
        let made = machines::package(&session)?;
        report.add("package", started.elapsed(), made);
    }
    let report = Mutex::new(report);
    run_all(&wanted.groups, &session, &report)?;
    let report = report.into_inner().unwrap_or_else(PoisonError::into_inner);
    if wanted.times {
        println!("{:>10} {:>6}  program", "time", "busy");
        for took in session.slowest(SLOWEST) {
            let seconds = took.time.as_secs_f64();
            println!("{seconds:>8.1} s {:>4} %  {}", took.busy, took.program);
        }
    }
    Ok(report.finish())
}

/// First what runs alone, then three lanes side by side; the spare one beside all of it.
fn run_all(groups: &[&'static Group], session: &Session<'_>, report: &Mutex<Report>) -> Result<()> {
    let lane = |lane: Lane, session: &Session<'_>| {
        for group in groups.iter().filter(|g| g.lane == lane) {
            let (took, outcome) = run(group, session);
            let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
            report.add(group.name, took, outcome);
        }
    };
    let (spare, second, third) = (
        session.beside("ps")?,
        session.beside("py")?,
        session.beside("pz")?,
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            if groups.iter().any(|g| g.name == "machines") {
                machines::make_disks(&spare);
            }
            lane(Lane::Spare, &spare);
        });
        lane(Lane::Alone, session);
        scope.spawn(|| lane(Lane::Second, &second));
        scope.spawn(|| lane(Lane::Third, &third));
        lane(Lane::First, session);
    });
    Ok(())
}

fn run(group: &Group, session: &Session<'_>) -> (Duration, Outcome) {
    let started = Instant::now();
    let outcome = if group.needs_build && !session.is_built() {
        Outcome::broken("not run: the build failed".to_owned())
    } else {
        (group.run)(session).unwrap_or_else(|e| Outcome::broken(format!("{e:#}")))
    };
    (started.elapsed(), outcome)
}

fn parse(args: &[String]) -> Result<Wanted> {
    let mut wanted = Wanted {
        require_all: false,
        times: false,
        groups: Vec::new(),
    };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--require" => match args.next().map(String::as_str) {
                Some("all") => wanted.require_all = true,
                other => bail!("--require expects all, found {other:?}"),
            },
            "--times" => wanted.times = true,
            "--require=all" => wanted.require_all = true,
            name => match GROUPS.iter().find(|g| g.name == name) {
                Some(group) => wanted.groups.push(group),
                None => {
                    let names: Vec<_> = GROUPS.iter().map(|g| g.name).collect();
                    bail!("no group {name:?}: expected {}", names.join(", "));
                }
            },
        }
    }
    if wanted.groups.is_empty() {
        let is_due = |group: &&Group| is_long() || !ONLY_LONG.contains(&group.name);
        wanted.groups = GROUPS.iter().filter(is_due).collect();
    }
    Ok(wanted)
}
