//! Soak test: subjects one node to random load, kills, and disk and clock faults, and verifies acknowledged work. Run by `cargo
//! xtask torture`; prints a line per minute and a final JSON object.

#![forbid(unsafe_code)]

mod counts;
mod epoch;
mod fault;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use prism_e2e::chaos::{Daemon, Shim, SoakOptions};
use prism_e2e::{ExpectedSandboxes, Leftovers, Oracle};

use counts::Counts;
use epoch::{Epoch, Phase};
use fault::Fault;

/// Number of recent epochs whose jobs are verified again after each epoch.
const RECHECKED_EPOCHS: usize = 4;

fn main() -> ExitCode {
    match SoakOptions::from_args(30).and_then(|options| torture(&options)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("torture: {e:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs epochs until the time is up or a check fails. Returns whether the run passed.
fn torture(options: &SoakOptions) -> Result<bool> {
    let mut random = options.random("torture");
    println!(
        "torture: {} minutes, seed {}",
        options.minutes,
        random.seed()
    );
    let mut counts = Counts::new(random.seed());
    let shim = Shim::new()?;
    let [preload, control] = shim.env();
    let mut daemon = Daemon::new()
        .with_env(preload.0, preload.1)
        .with_env(control.0, control.1);
    daemon.start()?;
    let mut leftovers = Leftovers::default();
    leftovers.record(&daemon.place);
    let mut oracles: Vec<Oracle> = Vec::new();
    let started = Instant::now();
    let (mut reported_minute, mut number) = (0, 0);
    while started.elapsed() < Duration::from_secs(options.minutes * 60) && counts.is_passing() {
        // Inject each kind once before choosing at random, so that short runs cover them all.
        let fault = *Fault::ALL
            .get(number)
            .unwrap_or_else(|| random.choose(Fault::ALL));
        let mut epoch = Epoch {
            number,
            fault,
            phase: Phase::Load,
            daemon: &mut daemon,
            shim: &shim,
            random: &mut random,
            counts: &mut counts,
            oracles: &mut oracles,
        };
        let result = catch_unwind(AssertUnwindSafe(|| epoch.run()));
        let phase = epoch.phase;
        let result = result.unwrap_or_else(|_| bail!("see the panic above"));
        if let Err(e) = result {
            println!(
                "epoch {number}, {fault:?}, {phase:?}: {e:?}\n{}",
                daemon.stderr()
            );
            counts.record_failure(phase, &format!("{e:?}"));
        }
        number += 1;
        let minute = started.elapsed().as_secs() / 60;
        if minute > reported_minute {
            reported_minute = minute;
            println!("{minute:>3} min  {}", counts.summary());
        }
    }
    if counts.is_passing() {
        finish(&mut daemon, &mut oracles, &leftovers, &mut counts);
    }
    counts.set_duration(started.elapsed());
    println!("{}", counts.json());
    Ok(counts.is_passing() && counts.coverage_gap().is_none())
}

/// Verifies all acknowledged work a final time, then stops the node and checks for leaks.
fn finish(daemon: &mut Daemon, oracles: &mut [Oracle], leftovers: &Leftovers, counts: &mut Counts) {
    let api = daemon.api().clone();
    for oracle in oracles {
        if let Err(e) = oracle.check(&api, ExpectedSandboxes::MayBeLost) {
            println!("at the end: {e:?}");
            counts.record_failure(Phase::Check, &format!("{e:?}"));
        }
    }
    let shutdown = catch_unwind(AssertUnwindSafe(|| {
        daemon.stop().map(|output| output.expect(0))?;
        leftovers.assert_none(&daemon.place);
        daemon.place.assert_no_panic();
        anyhow::Ok(())
    }));
    if !matches!(shutdown, Ok(Ok(()))) {
        counts.record_failure(Phase::Recovery, "the node did not end as it should");
    }
}
