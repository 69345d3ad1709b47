//! Runs seeds in sequence, collects counts, and checks that seeds replay identically and deliberate bugs are detected.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::agents::AGENT_COVERAGE;
use crate::bugs::Bug;
use crate::instances::coverage::{WORKLOAD_COVERAGE, WORKLOAD_COVERAGE_RUNS};
use crate::setup::Scenario;
use crate::world::{Outcome, STEPS_MAX, run};

/// One seed in this many is run twice to check determinism.
const REPLAY_EVERY: u64 = 100;
/// Number of seeds within which each injected bug must be detected.
pub const BUG_SEEDS: u64 = 500;
/// Number of seeds from which every expected situation must have occurred.
pub const COVERAGE_SEEDS_MIN: u64 = 2_000;
/// Minimum percentage of request attempts that must succeed.
const SUCCESS_PERCENT_MIN: u64 = 30;

/// One seed in this many gets a second run with instances. Their traffic shifts all later events, so
/// adding them to the first run would change which seeds find the other bugs. From [`COVERAGE_SEEDS_MIN`]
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

/// Situations with cold jobs, and the number of seeds that is enough for all of them.
const COLD_JOB_COVERAGE: (u64, &[&str]) = (
    100,
    &[
        "a job cooled",
        "a job was warmed",
        "a leader took over cold jobs",
    ],
);

/// Situations that must each occur in at least one run.
const JOB_COVERAGE: &[&str] = &[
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

/// Totals over many runs.
#[derive(Debug, Default)]
pub struct Totals {
    /// Number of seeds run.
    pub seeds: u64,
    /// Runs with sandboxes and workloads.
    pub instance_runs: u64,
    /// Runs with agents.
    pub agent_runs: u64,
    /// Runs that were repeated to check determinism.
    pub replayed: u64,
    /// Events processed.
    pub steps: u64,
    /// Jobs acknowledged to clients.
    pub jobs: u64,
    /// Counts of successful requests and of all attempts.
    pub requests: (u64, u64),
    /// How often each tracked situation occurred.
    pub seen: BTreeMap<&'static str, u64>,
    /// Elapsed wall time.
    pub elapsed: Duration,
}

impl std::fmt::Display for Totals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let seconds = self.elapsed.as_secs_f64();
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
        for situation in workloads.chain(agents.map(|(_, situation)| situation)) {
            write!(
                f,
                "\n{:>9}  {situation}",
                self.seen.get(situation).unwrap_or(&0)
            )?;
        }
        Ok(())
    }
}

/// Formats a run's violation with its trace and replay command. Returns `None` if the run passed.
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
    let bug_flag = bug.map_or(String::new(), |b| format!(" --bug {}", b.name()));
    Some(format!(
        "seed {seed} breaks {}: {}\nthe last of what happened:\n{}replay it: cargo run --release -p prism-sim -- --seed {seed}{mode}{bug_flag} --trace",
        violation.invariant, violation.message, outcome.trace
    ))
}

/// Runs `seeds` seeds, or until the deadline if one is given. [`Scenario::Jobs`] adds some runs with instances.
///
/// # Errors
/// Fails if a check fails, with the details needed to replay it.
pub fn run_seeds(
    first: u64,
    seeds: u64,
    scenario: Scenario,
    deadline: Option<Instant>,
    steps: u64,
) -> Result<Totals> {
    let started = Instant::now();
    let mut totals = Totals::default();
    let mut seed = first;
    loop {
        let is_done = match deadline {
            Some(deadline) => Instant::now() >= deadline,
            None => totals.seeds >= seeds,
        };
        if is_done {
            break;
        }
        add_run(&mut totals, seed, scenario, steps)?;
        if scenario == Scenario::Jobs
            && (seeds >= COVERAGE_SEEDS_MIN || seed.is_multiple_of(INSTANCES_EVERY))
        {
            add_run(&mut totals, seed, Scenario::Instances, steps)?;
        }
        totals.seeds += 1;
        seed += 1;
    }
    totals.elapsed = started.elapsed();
    check_coverage(&totals)?;
    Ok(totals)
}

fn add_run(totals: &mut Totals, seed: u64, scenario: Scenario, steps: u64) -> Result<()> {
    let outcome = run(seed, scenario, None, steps, false);
    if let Some(failure) = failure(seed, scenario, None, &outcome) {
        bail!("{failure}");
    }
    let replays = match scenario {
        Scenario::Agents => totals.agent_runs.is_multiple_of(REPLAY_EVERY),
        Scenario::Instances => totals.instance_runs.is_multiple_of(REPLAY_EVERY),
        Scenario::Jobs => seed.is_multiple_of(REPLAY_EVERY),
    };
    if replays {
        totals.replayed += 1;
        let replay = run(seed, scenario, None, steps, false);
        if replay.fingerprint != outcome.fingerprint {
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
    totals.instance_runs += u64::from(scenario == Scenario::Instances);
    totals.agent_runs += u64::from(scenario == Scenario::Agents);
    totals.steps += outcome.steps;
    totals.jobs += outcome.jobs as u64;
    totals.requests.0 += outcome.requests.0;
    totals.requests.1 += outcome.requests.1;
    for (situation, times) in outcome.coverage {
        *totals.seen.entry(situation).or_default() += times;
    }
    Ok(())
}

/// Checks that the runs made enough progress and covered the expected situations.
fn check_coverage(totals: &Totals) -> Result<()> {
    // Agents show their progress by finishing.
    if totals.agent_runs == 0 && totals.requests.0 * 100 < totals.requests.1 * SUCCESS_PERCENT_MIN {
        let (done, all) = totals.requests;
        bail!("only {done} requests were carried out in {all} tries: such runs show nothing");
    }
    let missing: Vec<&str> = {
        let jobs = JOB_COVERAGE
            .iter()
            .copied()
            .filter(|_| totals.seeds - totals.agent_runs >= COVERAGE_SEEDS_MIN);
        let (seeds, cold_jobs) = COLD_JOB_COVERAGE;
        let cold_jobs =
            (cold_jobs.iter().copied()).filter(|_| totals.seeds - totals.agent_runs >= seeds);
        let agents = AGENT_COVERAGE
            .iter()
            .filter(|(runs, _)| totals.agent_runs >= *runs);
        let instances = INSTANCE_COVERAGE
            .iter()
            .filter(|(runs, _)| totals.instance_runs >= *runs);
        let workloads = WORKLOAD_COVERAGE
            .iter()
            .copied()
            .filter(|_| totals.instance_runs >= WORKLOAD_COVERAGE_RUNS);
        let all = jobs
            .chain(cold_jobs)
            .chain(workloads)
            .chain(instances.chain(agents).map(|(_, situation)| *situation));
        all.filter(|situation| !totals.seen.contains_key(situation))
            .collect()
    };
    if !missing.is_empty() {
        bail!(
            "over {} seeds there never was: {}",
            totals.seeds,
            missing.join("; ")
        );
    }
    Ok(())
}

/// Returns the first seed that detects an injected bug, with the violation.
pub fn find_bug(bug: Bug, first: u64) -> Option<(u64, String)> {
    (first..first + BUG_SEEDS).find_map(|seed| {
        let violation = run(seed, bug.scenario(), Some(bug), STEPS_MAX, false).violation?;
        if bug
            .agent_invariant()
            .is_some_and(|expected| expected != violation.invariant)
        {
            return None;
        }
        Some((
            seed,
            format!("{}: {}", violation.invariant, violation.message),
        ))
    })
}
