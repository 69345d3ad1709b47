//! `prism-sim`: runs many seeds, traces one seed, or checks that the deliberate bugs are detected.

#![forbid(unsafe_code)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use prism_sim::bugs::Bug;
use prism_sim::runner::{self, BUG_SEEDS};
use prism_sim::setup::Scenario;
use prism_sim::world::{STEPS_MAX, run};
use prism_sim::{pools, year};

const USAGE: &str =
    "usage: prism-sim [--seeds N] [--first S] [--steps N] [--minutes M] [--counts] [--instances | --agents]
       prism-sim --seed S [--bug NAME] [--trace] [--instances | --agents]
       prism-sim --bugs [--first S]
       prism-sim (--year | --pools) [--seeds N] [--first S] [--seed S] [--bugs]";

#[derive(Default)]
struct Wanted {
    seeds: u64,
    first: u64,
    steps: u64,
    minutes: Option<f64>,
    seed: Option<u64>,
    trace: bool,
    bugs: bool,
    year: bool,
    pools: bool,
    bug: Option<Bug>,
    counts: bool,
    scenario: Scenario,
}

fn main() -> ExitCode {
    match wanted().and_then(|w| carry_out(&w)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("prism-sim: {e:#}");
            ExitCode::from(1)
        }
    }
}

fn wanted() -> Result<Wanted> {
    let mut wanted = Wanted {
        seeds: runner::COVERAGE_SEEDS_MIN,
        first: 1,
        steps: STEPS_MAX,
        ..Wanted::default()
    };
    let mut args = std::env::args().skip(1);
    while let Some(name) = args.next() {
        match name.as_str() {
            "--trace" => wanted.trace = true,
            "--year" => wanted.year = true,
            "--pools" => wanted.pools = true,
            "--bugs" => wanted.bugs = true,
            "--instances" => wanted.scenario = Scenario::Instances,
            "--agents" => wanted.scenario = Scenario::Agents,
            "--counts" => wanted.counts = true,
            "--help" => {
                println!("{USAGE}");
                std::process::exit(0);
            }
            _ => {
                let value = args.next();
                let value = value.with_context(|| format!("{name} needs a value\n{USAGE}"))?;
                let number = || value.parse::<u64>().context("expected a number");
                match name.as_str() {
                    "--seeds" => wanted.seeds = number()?,
                    "--first" => wanted.first = number()?,
                    "--steps" => wanted.steps = number()?,
                    "--seed" => wanted.seed = Some(number()?),
                    "--minutes" => wanted.minutes = Some(value.parse()?),
                    "--bug" => wanted.bug = Some(value.parse()?),
                    other => bail!("unknown argument {other}\n{USAGE}"),
                }
            }
        }
    }
    Ok(wanted)
}

fn carry_out(wanted: &Wanted) -> Result<()> {
    if wanted.pools {
        let report = match wanted.seed {
            _ if wanted.bugs => pools::bugs(wanted.first),
            Some(seed) => pools::many(seed, 1),
            None => pools::many(wanted.first, wanted.seeds),
        };
        println!("{}", report?);
        return Ok(());
    }
    if wanted.year {
        let told = match wanted.seed {
            _ if wanted.bugs => year::bugs(wanted.first),
            Some(seed) => year::many(seed, 1),
            None => year::many(wanted.first, wanted.seeds),
        };
        println!("{}", told?);
        return Ok(());
    }
    if let Some(seed) = wanted.seed {
        let outcome = run(
            seed,
            wanted.scenario,
            wanted.bug,
            wanted.steps,
            wanted.trace,
        );
        return match runner::failure(seed, wanted.scenario, wanted.bug, &outcome) {
            Some(failure) => bail!("{failure}"),
            None => Ok(()),
        };
    }
    if wanted.bugs {
        return bugs(wanted);
    }
    let until = wanted
        .minutes
        .map(|m| Instant::now() + Duration::from_secs_f64(m * 60.0));
    let sum = runner::run_seeds(
        wanted.first,
        wanted.seeds,
        wanted.scenario,
        until,
        wanted.steps,
    )?;
    if wanted.counts {
        for (what, times) in &sum.seen {
            println!("{times:>9}  {what}");
        }
    }
    println!("{sum}");
    Ok(())
}

fn bugs(wanted: &Wanted) -> Result<()> {
    let mut missed = Vec::new();
    let chosen = Bug::ALL.iter().copied();
    for bug in chosen.filter(|b| wanted.bug.is_none_or(|w| w == *b)) {
        match runner::find_bug(bug, wanted.first) {
            Some((seed, how)) => println!("{:<26}seed {seed:<5} {how}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    if !missed.is_empty() {
        bail!("not found within {BUG_SEEDS} seeds: {}", missed.join(", "));
    }
    println!("all planted faults are found");
    Ok(())
}
