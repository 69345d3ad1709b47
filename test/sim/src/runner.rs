//! Runs seeds in sequence, collects counts, and checks that seeds replay identically and deliberate bugs are detected.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::agents::AGENT_COVERAGE;
use crate::bugs::Bug;
use crate::instances::coverage::{WORKLOAD_COVERAGE, WORKLOAD_COVERAGE_RUNS};
use crate::setup::Scenario;
use crate::world::{Outcome, STEPS, run};

/// One seed in so many is run twice, and has to go the same way.
const REPLAYED: u64 = 100;
/// Seeds within which a planted fault is found.
pub const BUG_SEEDS: u64 = 500;
/// From so many seeds on everything that should sometimes happen has to have happened.
pub const ENOUGH: u64 = 2_000;
/// Tries in a hundred that have to succeed.
const CARRIED_OUT: u64 = 30;

/// One seed in this many gets a second run with instances. Their traffic shifts all later events, so
/// adding them to the first run would change which seeds find the other bugs. From [`ENOUGH`]
/// seeds on, every seed gets one.
const INSTANCES_EVERY: u64 = 12;

/// Situations that must occur, each with the number of runs with instances that is enough for it.
const INSTANCE_COVERAGE: &[(u64, &str)] = &[
    (8, "a health check stopped an instance"),
    (8, "a sandbox started again on its disk"),
    (8, "a sandbox stayed stopped until the end"),
    (8, "an instance restarted after an exit"),
    (8, "an instance was destroyed"),
    (8, "an updated workload converged"),
    (50, "a driver call failed"),
    (50, "a restarted daemon adopted an instance"),
    (50, "a worker came back with an unwanted instance"),
    (50, "a workload was removed"),
    (50, "an instance changed while its worker was away"),
    (50, "an instance restarted after a longer backoff"),
];

/// What has to happen in some run.
const SOMETIMES: &[&str] = &[
    "a daemon was stuck",
    "a daemon fell while its runs went on",
    "a disk was full",
    "a disk was slow",
    "a fence refused a write",
    "a leader learned from its fence that it is deposed",
    "a job was over while its worker was away",
    "a leader lost in mid-commit",
    "a leader took over",
    "a leader was asked to hand over",
    "a learner became a voter",
    "a lease ended a run",
    "a lease was renewed",
    "a message doubled",
    "a message lost",
    "a node went offline",
    "a one-way partition",
    "a repeated submit was answered from its key",
    "a request passed on to the leader",
    "a request was repeated",
    "a result came again, or too late",
    "a server fell while it wrote",
    "a server was replaced",
    "a server fell right after its vote",
    "a session broke",
    "a snapshot installed",
    "a snapshot taken",
    "a supervisor died",
    "a sync failed",
    "a torn log tail dropped",
    "a wall clock jumped",
    "a watch fell behind what is kept",
    "a worker came back with a superseded run",
    "a worker came back with what it was thought to have",
    "a worker came back without what it had started",
    "a worker's machine lost power",
    "a worker was asked what it holds",
    "a worker was replaced",
    "a write passed on by a deposed leader",
    "all servers fell at once",
    "an offline node was heard of in its old session",
    "an unsynced write lost",
    "somebody stood still",
];

/// What many runs came to.
#[derive(Debug, Default)]
pub struct Sum {
    /// Seeds.
    pub seeds: u64,
    /// Runs with sandboxes and workloads.
    pub instance_runs: u64,
    /// Runs with agents.
    pub agent_runs: u64,
    /// Of them run twice.
    pub replayed: u64,
    /// Events.
    pub steps: u64,
    /// Jobs that clients were told of.
    pub jobs: u64,
    /// Requests carried out, and tries.
    pub requests: (u64, u64),
    /// How often things happened that should sometimes.
    pub seen: BTreeMap<&'static str, u64>,
    /// Time it took.
    pub took: Duration,
}

impl std::fmt::Display for Sum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let seconds = self.took.as_secs_f64();
        write!(
            f,
            "{} seeds in {seconds:.1} s ({:.0} a second), {} of them twice, {} with instances, {} with agents: {} events, {} requests carried out in {} tries, {} jobs; all invariants hold",
            self.seeds,
            self.seeds as f64 / seconds.max(0.001),
            self.replayed,
            self.instance_runs,
            self.agent_runs,
            self.steps,
            self.requests.0,
            self.requests.1,
            self.jobs
        )?;
        let workloads = WORKLOAD_COVERAGE.iter().filter(|_| self.instance_runs > 0);
        let agents = AGENT_COVERAGE.iter().filter(|_| self.agent_runs > 0);
        for what in workloads.chain(agents.map(|(_, what)| what)) {
            write!(f, "\n{:>9}  {what}", self.seen.get(what).unwrap_or(&0))?;
        }
        Ok(())
    }
}

/// What a failed run is told as.
pub fn failure(
    seed: u64,
    scenario: Scenario,
    bug: Option<Bug>,
    outcome: &Outcome,
) -> Option<String> {
    let violation = outcome.violation.as_ref()?;
    let mode = match scenario {
        Scenario::Jobs => "",
        Scenario::Instances => " --instances",
        Scenario::Agents => " --agents",
    };
    let planted = bug.map_or(String::new(), |b| format!(" --bug {}", b.name()));
    Some(format!(
        "seed {seed} breaks {}: {}\nthe last of what happened:\n{}replay it: cargo run --release -p prism-sim -- --seed {seed}{mode}{planted} --trace",
        violation.invariant, violation.what, outcome.trace
    ))
}

/// Runs seeds until there are enough of them or the time is over. [`Scenario::Jobs`] adds some runs with instances.
///
/// # Errors
/// When something does not hold, with all that is needed to replay it.
pub fn many(
    first: u64,
    seeds: u64,
    scenario: Scenario,
    until: Option<Instant>,
    steps: u64,
) -> Result<Sum> {
    let started = Instant::now();
    let mut sum = Sum::default();
    let mut seed = first;
    loop {
        let over = match until {
            Some(until) => Instant::now() >= until,
            None => sum.seeds >= seeds,
        };
        if over {
            break;
        }
        add_run(&mut sum, seed, scenario, steps)?;
        if scenario == Scenario::Jobs && (seeds >= ENOUGH || seed.is_multiple_of(INSTANCES_EVERY)) {
            add_run(&mut sum, seed, Scenario::Instances, steps)?;
        }
        sum.seeds += 1;
        seed += 1;
    }
    sum.took = started.elapsed();
    judge(&sum)?;
    Ok(sum)
}

fn add_run(sum: &mut Sum, seed: u64, scenario: Scenario, steps: u64) -> Result<()> {
    let outcome = run(seed, scenario, None, steps, false);
    if let Some(failure) = failure(seed, scenario, None, &outcome) {
        bail!("{failure}");
    }
    let replays = match scenario {
        Scenario::Agents => sum.agent_runs.is_multiple_of(REPLAYED),
        Scenario::Instances => sum.instance_runs.is_multiple_of(REPLAYED),
        Scenario::Jobs => seed.is_multiple_of(REPLAYED),
    };
    if replays {
        sum.replayed += 1;
        let again = run(seed, scenario, None, steps, false);
        if again.fingerprint != outcome.fingerprint {
            bail!("seed {seed} does not replay: two runs of it differ");
        }
    }
    let (done, tries) = outcome.requests;
    if outcome.jobs == 0 || done == 0 {
        bail!(
            "seed {seed}: only {done} requests were carried out in {tries} tries, and {} jobs: the run shows nothing",
            outcome.jobs
        );
    }
    sum.instance_runs += u64::from(scenario == Scenario::Instances);
    sum.agent_runs += u64::from(scenario == Scenario::Agents);
    sum.steps += outcome.steps;
    sum.jobs += outcome.jobs as u64;
    sum.requests.0 += outcome.requests.0;
    sum.requests.1 += outcome.requests.1;
    for (what, times) in outcome.seen {
        *sum.seen.entry(what).or_default() += times;
    }
    Ok(())
}

/// Whether the runs did enough to mean anything.
fn judge(sum: &Sum) -> Result<()> {
    // Agents show their progress by finishing.
    if sum.agent_runs == 0 && sum.requests.0 * 100 < sum.requests.1 * CARRIED_OUT {
        let (done, all) = sum.requests;
        bail!("only {done} requests were carried out in {all} tries: such runs show nothing");
    }
    let never: Vec<&str> = {
        let jobs = SOMETIMES
            .iter()
            .copied()
            .filter(|_| sum.seeds - sum.agent_runs >= ENOUGH);
        let agents = AGENT_COVERAGE
            .iter()
            .filter(|(runs, _)| sum.agent_runs >= *runs);
        let instances = INSTANCE_COVERAGE
            .iter()
            .filter(|(runs, _)| sum.instance_runs >= *runs);
        let workloads = WORKLOAD_COVERAGE
            .iter()
            .copied()
            .filter(|_| sum.instance_runs >= WORKLOAD_COVERAGE_RUNS);
        let all = jobs
            .chain(workloads)
            .chain(instances.chain(agents).map(|(_, what)| *what));
        all.filter(|what| !sum.seen.contains_key(what)).collect()
    };
    if !never.is_empty() {
        bail!(
            "over {} seeds there never was: {}",
            sum.seeds,
            never.join("; ")
        );
    }
    Ok(())
}

/// The seed that finds a planted fault, and the invariant that it breaks.
pub fn find(bug: Bug, first: u64) -> Option<(u64, String)> {
    (first..first + BUG_SEEDS).find_map(|seed| {
        let violation = run(seed, bug.scenario(), Some(bug), STEPS, false).violation?;
        if bug
            .agent_invariant()
            .is_some_and(|expected| expected != violation.invariant)
        {
            return None;
        }
        Some((seed, format!("{}: {}", violation.invariant, violation.what)))
    })
}
