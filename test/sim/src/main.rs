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
struct Options {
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
    match options().and_then(|w| execute(&w)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("prism-sim: {e:#}");
            ExitCode::from(1)
        }
    }
}

fn options() -> Result<Options> {
    let mut options = Options {
        seeds: runner::COVERAGE_SEEDS_MIN,
        first: 1,
        steps: STEPS_MAX,
        ..Options::default()
    };
    let mut args = std::env::args().skip(1);
    while let Some(name) = args.next() {
        match name.as_str() {
            "--trace" => options.trace = true,
            "--year" => options.year = true,
            "--pools" => options.pools = true,
            "--bugs" => options.bugs = true,
            "--instances" => options.scenario = Scenario::Instances,
            "--agents" => options.scenario = Scenario::Agents,
            "--counts" => options.counts = true,
            "--help" => {
                println!("{USAGE}");
                std::process::exit(0);
            }
            _ => {
                let value = args.next();
                let value = value.with_context(|| format!("{name} needs a value\n{USAGE}"))?;
                let number = || value.parse::<u64>().context("expected a number");
                match name.as_str() {
                    "--seeds" => options.seeds = number()?,
                    "--first" => options.first = number()?,
                    "--steps" => options.steps = number()?,
                    "--seed" => options.seed = Some(number()?),
                    "--minutes" => options.minutes = Some(value.parse()?),
                    "--bug" => options.bug = Some(value.parse()?),
                    other => bail!("unknown argument {other}\n{USAGE}"),
                }
            }
        }
    }
    Ok(options)
}

fn execute(options: &Options) -> Result<()> {
    if options.pools {
        let report = match options.seed {
            _ if options.bugs => pools::bugs(options.first),
            Some(seed) => pools::many(seed, 1),
            None => pools::many(options.first, options.seeds),
        };
        println!("{}", report?);
        return Ok(());
    }
    if options.year {
        let summary = match options.seed {
            _ if options.bugs => year::check_bugs(options.first),
            Some(seed) => year::run_seeds(seed, 1),
            None => year::run_seeds(options.first, options.seeds),
        };
        println!("{}", summary?);
        return Ok(());
    }
    if let Some(seed) = options.seed {
        let outcome = run(
            seed,
            options.scenario,
            options.bug,
            options.steps,
            options.trace,
        );
        return match runner::failure(seed, options.scenario, options.bug, &outcome) {
            Some(failure) => bail!("{failure}"),
            None => Ok(()),
        };
    }
    if options.bugs {
        return bugs(options);
    }
    let deadline = options
        .minutes
        .map(|m| Instant::now() + Duration::from_secs_f64(m * 60.0));
    let totals = runner::run_seeds(
        options.first,
        options.seeds,
        options.scenario,
        deadline,
        options.steps,
    )?;
    if options.counts {
        for (event, times) in &totals.seen {
            println!("{times:>9}  {event}");
        }
    }
    println!("{totals}");
    Ok(())
}

fn bugs(options: &Options) -> Result<()> {
    let mut missed = Vec::new();
    let chosen = Bug::ALL.iter().copied();
    for bug in chosen.filter(|b| options.bug.is_none_or(|w| w == *b)) {
        match runner::find_bug(bug, options.first) {
            Some((seed, failure)) => println!("{:<26}seed {seed:<5} {failure}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    if !missed.is_empty() {
        bail!("not found within {BUG_SEEDS} seeds: {}", missed.join(", "));
    }
    println!("all planted faults are found");
    Ok(())
}
