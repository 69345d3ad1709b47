//! One chaos run: start the cluster and clients, inject faults in sequence, heal the cluster and check the results.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;
use prism_e2e::chaos::{Random, SoakOptions};

use crate::bucket::TestBucket;
use crate::cold_records;
use crate::counts::Counts;
use crate::database::service;
use crate::health;
use crate::jobs::{self, Job};
use crate::linear::{Span, Verdict, check};
use crate::load::{self, Histories, Register};
use crate::plan::FaultPlan;
use crate::register::{Answer, Call, Operation};
use crate::site::{StoreBackend, TestCluster};
use crate::soak::SoakLoad;
use crate::stateful::{self, StatefulLoad};

/// Number of concurrent register clients.
const CLIENTS: usize = 4;
/// Step limit of the linearizability search, per register.
const SEARCH_STEPS_MAX: u64 = 3_000_000;
/// Number of calls printed on each side of a call that cannot be linearized.
const CONTEXT_CALLS: usize = 12;

/// Runs the chaos test and returns whether it passed.
///
/// # Errors
/// Fails if the cluster cannot be created on this machine.
pub fn run(options: &SoakOptions, store: StoreBackend, plan: &FaultPlan) -> Result<bool> {
    service::programs()?;
    if plan.needs_bucket() {
        TestBucket::require_program()?;
    }
    let mut random = options.random("chaos");
    let seed = random.seed();
    let minutes = options.minutes;
    println!("chaos: {minutes} minutes on {}, seed {seed}", store.name());
    let started = Instant::now();
    let counts = Mutex::new(Counts::new(seed, plan.faults.clone()));
    let site = TestCluster::new(store, plan.moves_clocks());
    let mut site = site.context("the cluster does not come about")?;
    println!("{:>4} s  all are there", started.elapsed().as_secs());
    let result = catch_unwind(AssertUnwindSafe(|| {
        run_scenario(minutes, plan, &mut site, &mut random, &counts)
    }));
    let result = result.unwrap_or_else(|_| Err(anyhow!("see the panic above")));
    let mut logs = site.logs();
    if result.is_err() {
        logs.extend(stateful::diagnostics(&site));
    }
    let shutdown = match &result {
        Ok(()) => catch_unwind(AssertUnwindSafe(|| site.shutdown()))
            .unwrap_or_else(|_| Err(anyhow!("see the panic above"))),
        Err(_) => Ok(()),
    };
    let mut counts = counts.into_inner();
    for e in [result.err(), shutdown.err()].into_iter().flatten() {
        counts.violation(format!("{e:#}"));
    }
    counts.duration(started.elapsed());
    println!("{}", counts.json());
    let Some(failure) = counts.failure_reason() else {
        return Ok(true);
    };
    let log_dir = save_logs(seed, &logs)?;
    let faults = match *plan == FaultPlan::new(store, minutes) {
        true => String::new(),
        false => format!(" --faults {}", plan.names().join(",")),
    };
    println!(
        "chaos: FAILED: {failure}\nlogs: {log_dir}\nagain: cargo xtask chaos --store {} --minutes {minutes} --seed {seed}{faults}",
        store.name()
    );
    Ok(false)
}

/// Saves the logs of a failed run and returns their directory.
fn save_logs(seed: u64, logs: &[(String, String)]) -> Result<String> {
    let directory = std::env::temp_dir().join(format!("prism-chaos-{seed}"));
    std::fs::create_dir_all(&directory)?;
    for (name, text) in logs {
        std::fs::write(directory.join(format!("{name}.log")), text)?;
    }
    Ok(directory.display().to_string())
}

/// Runs the load, faults and checks on a started cluster.
fn run_scenario(
    minutes: u64,
    plan: &FaultPlan,
    site: &mut TestCluster,
    random: &mut Random,
    counts: &Mutex<Counts>,
) -> Result<()> {
    let data = StatefulLoad::deploy(site)?;
    let soak = SoakLoad::deploy(site, plan, minutes)?;
    let soak = soak.as_ref();
    let histories = Histories::new(random.seed());
    let stop = AtomicBool::new(false);
    let access = site.access.clone();
    let (fault_result, mut jobs) = std::thread::scope(|scope| {
        scope.spawn(|| data.rows.write_until(&stop));
        scope.spawn(|| data.write_files_until(&stop));
        if let Some(soak) = soak {
            let (rows, stop) = (&data.rows.ledger, &stop);
            scope.spawn(move || soak.run_until(rows, stop));
        }
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let rng = Random::with_seed("client", random.next_u64());
            let (access, histories, stop) = (&access, &histories, &stop);
            clients.push(
                scope.spawn(move || load::client(access, histories, counts, rng, minutes, stop)),
            );
        }
        let rng = Random::with_seed("jobs", random.next_u64());
        let submits = scope.spawn(|| jobs::client(&access, counts, rng, &stop));
        let fault_result = catch_unwind(AssertUnwindSafe(|| {
            inject_faults(minutes, plan, site, &data, soak, random, counts)
        }));
        stop.store(true, Ordering::Relaxed);
        let fault_result = fault_result.unwrap_or_else(|_| Err(anyhow!("see the panic above")));
        let mut client_result = Ok(());
        for client in clients {
            let client = client
                .join()
                .unwrap_or_else(|_| Err(anyhow!("a client panicked")));
            client_result = client_result.and(client);
        }
        let jobs = submits
            .join()
            .unwrap_or_else(|_| Err(anyhow!("a client panicked")));
        (fault_result.and(client_result), jobs)
    });
    if let Some(soak) = soak {
        println!("{}", soak.usage.lock().tables());
    }
    // Check the histories even after another failure, because they may reveal its cause.
    let recovery = fault_result.and_then(|()| {
        soak.map_or(Ok(()), |soak| soak.backups.unschedule())?;
        heal_and_verify(site, counts, &histories, &mut jobs)?;
        data.finish()?;
        soak.map_or(Ok(()), |soak| soak.finish(site))
    });
    counts.lock().set_data(data.report());
    counts
        .lock()
        .set_soak(soak.map(SoakLoad::report).unwrap_or_default());
    let linear = check_histories(histories, counts);
    recovery.and(linear)
}

/// Injects each kind of fault once, in seeded order, then random faults until the time is up.
fn inject_faults(
    minutes: u64,
    plan: &FaultPlan,
    site: &mut TestCluster,
    data: &StatefulLoad,
    soak: Option<&SoakLoad>,
    random: &mut Random,
    counts: &Mutex<Counts>,
) -> Result<()> {
    let started = Instant::now();
    let mut untried = plan.faults.clone();
    while !untried.is_empty() || started.elapsed() < Duration::from_secs(minutes * 60) {
        let fault = match untried.len() as u64 {
            0 => *random.choose(&plan.faults),
            n => untried.swap_remove(random.below(n) as usize),
        };
        let baseline = data.before_fault(fault.database())?;
        std::thread::sleep(Duration::from_millis(500) + random.duration_below(2_500));
        if let Some(soak) = soak {
            soak.usage.lock().sample(&site.members, site.leader());
        }
        let injected_at = Instant::now();
        let target = fault
            .inject(site, data, soak, random)
            .with_context(|| format!("during {}", fault.name()))?;
        let took = injected_at.elapsed();
        let after = site
            .wait_until_writable()
            .with_context(|| format!("after {} of {target}", fault.name()))?;
        site.ensure_running()
            .and_then(|()| data.after_fault(fault.database(), &baseline))
            .and_then(|()| health::wait_until_explained(site))
            .and_then(|()| soak.map_or(Ok(()), |soak| soak.archive.check_round_trip()))
            .with_context(|| format!("after {} of {target}", fault.name()))?;
        let mut counts = counts.lock();
        counts.record_recovery(fault, after);
        println!(
            "{:>4} s  {} of {target} for {:.1} s; writes at every server after {:.1} s more; {} rows; {}",
            started.elapsed().as_secs(),
            fault.name(),
            took.as_secs_f64(),
            after.as_secs_f64(),
            data.rows.ledger.count(),
            counts.progress_line()
        );
    }
    Ok(())
}

/// Heals the cluster, waits for it to converge, checks that job results were recorded exactly once
/// and reads every register a final time.
fn heal_and_verify(
    site: &mut TestCluster,
    counts: &Mutex<Counts>,
    histories: &Histories,
    jobs: &mut Result<Vec<Job>>,
) -> Result<()> {
    site.heal()?;
    site.wait_until_writable()?;
    let took = site.wait_until_ready()?;
    println!("all are there again after {:.1} s", took.as_secs_f64());
    let jobs = match jobs {
        Ok(jobs) => jobs,
        Err(e) => bail!("the client of jobs: {e:#}"),
    };
    cold_records::wait_until_cold(&site.access, "job")?;
    let recorded = jobs::check(&site.access, counts, jobs)?;
    counts.lock().recorded(recorded);
    histories.read_all(&site.access, counts)
}

/// Checks that every register's history is linearizable.
fn check_histories(histories: Histories, counts: &Mutex<Counts>) -> Result<()> {
    let registers = histories.all();
    let calls: usize = registers.iter().map(|r| r.calls.len()).sum();
    let write_gap = longest_write_gap(&registers);
    counts
        .lock()
        .checked(registers.len() as u64, calls as u64, write_gap);
    for register in &registers {
        match check(
            &crate::register::Register,
            &register.calls,
            SEARCH_STEPS_MAX,
        ) {
            Verdict::Linearizable => {}
            Verdict::Undecided => bail!(
                "{} is not decided within {SEARCH_STEPS_MAX} steps",
                register.name
            ),
            Verdict::NotLinearizable { placed, stuck } => bail!(
                "the history of {} is not linearizable: {placed} of its {} calls can be put in order, then this has no place:\n{}",
                register.name,
                register.calls.len(),
                format_context(&register.calls, stuck)
            ),
        }
    }
    Ok(())
}

/// The longest gap between two acknowledged writes, across all registers.
fn longest_write_gap(registers: &[Register]) -> Duration {
    let write =
        |s: &&Span<Call>| s.call.operation != Operation::Get && s.call.outcome == Answer::Done;
    let calls = registers.iter().flat_map(|r| &r.calls);
    let mut ends: Vec<u64> = calls.filter(write).filter_map(|s| s.to).collect();
    ends.sort_unstable();
    let longest = ends.windows(2).map(|two| two[1] - two[0]).max();
    Duration::from_nanos(longest.unwrap_or(0))
}

/// Formats the calls around `stuck` in order of start time, with times in milliseconds.
fn format_context(calls: &[Span<Call>], stuck: usize) -> String {
    let mut order: Vec<usize> = (0..calls.len()).collect();
    order.sort_by_key(|index| calls[*index].from);
    let position = order.iter().position(|index| *index == stuck).unwrap_or(0);
    let shown = order
        .iter()
        .skip(position.saturating_sub(CONTEXT_CALLS))
        .take(2 * CONTEXT_CALLS);
    let line = |index: &usize| {
        let span = &calls[*index];
        let ms = |t: u64| t as f64 / 1e6;
        let to = span
            .to
            .map_or_else(|| "?".to_owned(), |t| format!("{:.1}", ms(t)));
        let mark = if *index == stuck { ">" } else { " " };
        format!("{mark} {:.1} to {to} ms: {:?}", ms(span.from), span.call)
    };
    shown.map(line).collect::<Vec<_>>().join("\n")
}
