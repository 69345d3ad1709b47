//! Simulates pools against an unreliable provider. The leader's round, the pool controller, the
//! provider schedule and the scheduler are real. Consensus is reduced to one store, whose leader
//! can crash before or after any commit.

mod checks;
mod cloud;
mod leader;
mod operator;
mod workers;

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use prism_controllers::ProviderCall;
use prism_state::Command;
use prism_types::{NodeId, TaskRef, TimeMs};

use crate::invariants::CheckResult;
use crate::rng::Rng;
use cloud::{CloudMachine, CloudRequest};
use leader::Leader;

const SECOND: u64 = 1_000;
const START: TimeMs = TimeMs(1_800_000_000_000);
/// Faults and new jobs occur only in this first part of a run.
const FAULTS_END: TimeMs = TimeMs(START.0 + 400 * SECOND);
const DEADLINE: TimeMs = TimeMs(FAULTS_END.0 + 7_200 * SECOND);
/// The number of seeds within which each planted bug must be detected.
const BUG_SEEDS: u64 = 200;

/// A deliberate mistake in the model of the provider service, which the checks must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PoolBug {
    TimeoutMeansRefused,
    FailedListingIsEmpty,
    CreateBeforeCommit,
    CreateRepeated,
}

enum Event {
    Wake,
    Elect,
    Crash,
    Operate,
    /// A call reaches the provider, even if its leader has crashed since.
    Request(Box<CloudRequest>),
    /// A call's result reaches the leader of this term.
    Answer(u64, ProviderCall, Box<Command>),
    Boot(usize),
    /// The provider takes the machine back, with or without notice.
    Reclaim(usize, bool),
    LeaseExpires(NodeId),
    TaskEnds(NodeId, TaskRef),
}

struct PoolSim {
    rng: Rng,
    bug: Option<PoolBug>,
    now: TimeMs,
    events: BTreeMap<(TimeMs, u64), Event>,
    /// Orders simultaneous events, and supplies ids.
    counter: u64,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
    leader: Option<Leader>,
    term: u64,
    /// Commands from workers and operators, which are repeated until a leader answers.
    inbox: Vec<Command>,
    machines: Vec<CloudMachine>,
    /// How often a provider call goes wrong, in thousandths.
    fault_rate: u32,
    counts: BTreeMap<&'static str, u64>,
}

impl PoolSim {
    fn new(seed: u64, bug: Option<PoolBug>) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            fault_rate: rng.pick(&[50, 150, 400]).unwrap_or(0),
            rng,
            bug,
            now: START,
            events: BTreeMap::new(),
            counter: 0,
            store: BTreeMap::new(),
            leader: None,
            term: 0,
            inbox: Vec::new(),
            machines: Vec::new(),
            counts: BTreeMap::new(),
        }
    }

    fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Schedules `event` after a random delay in this range of milliseconds.
    fn later(&mut self, from: u64, to: u64, event: Event) {
        let key = (
            TimeMs(self.now.0 + self.rng.within(from, to)),
            self.next_number(),
        );
        self.events.insert(key, event);
    }

    /// Whether a fault with this probability, in thousandths, occurs now. Counts it as `what`.
    fn fault(&mut self, permille: u32, what: &'static str) -> bool {
        let occurs = self.now < FAULTS_END && self.rng.permille(permille);
        if occurs {
            self.count(what);
        }
        occurs
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn run(&mut self) -> CheckResult {
        self.later(0, 0, Event::Elect);
        self.later(SECOND, SECOND, Event::Operate);
        self.inbox = operator::setup(&mut self.rng);
        while let Some(((time, _), event)) = self.events.pop_first() {
            self.now = time;
            match event {
                Event::Wake => {}
                Event::Elect => self.elect()?,
                Event::Crash => self.crash(),
                Event::Operate => self.operate(),
                Event::Request(request) => self.serve(*request),
                Event::Answer(term, call, command) => self.answer(term, call, *command),
                Event::Boot(machine) => self.boot(machine),
                Event::Reclaim(machine, notice) => self.reclaim(machine, notice),
                Event::LeaseExpires(node) => self.expire_lease(node),
                Event::TaskEnds(node, task) => self.end_task(node, task),
            }
            self.lead()?;
            self.check_machines()?;
            let unfinished = (self.now > FAULTS_END).then(|| self.unfinished());
            match unfinished {
                Some(None) => return self.check_end(),
                Some(Some(what)) if self.now > DEADLINE => {
                    return Err(format!("two hours after the last fault, {what}"));
                }
                _ => {}
            }
        }
        Err("nothing is left to happen".to_owned())
    }
}

/// Runs `seeds` seeds from `first`, and returns a summary.
///
/// # Errors
/// Names the first seed that breaks an invariant.
pub fn many(first: u64, seeds: u64) -> Result<String> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in first..first + seeds {
        let mut sim = PoolSim::new(seed, None);
        if let Err(why) = sim.run() {
            let at = sim.now.since(START);
            bail!("after {at}: {why}\nrepeat with: prism-sim --pools --seed {seed}");
        }
        for (what, times) in sim.counts {
            *counts.entry(what).or_default() += times;
        }
    }
    let lines = counts
        .iter()
        .map(|(what, times)| format!("{times:>9}  {what}\n"));
    Ok(format!(
        "{}pools: {seeds} passed, 0 failed",
        lines.collect::<String>()
    ))
}

/// Checks that each planted bug is detected.
///
/// # Errors
/// Names the first bug that is not.
pub fn bugs(first: u64) -> Result<String> {
    use PoolBug::{CreateBeforeCommit, CreateRepeated, FailedListingIsEmpty, TimeoutMeansRefused};
    let mut report = String::new();
    for bug in [
        TimeoutMeansRefused,
        FailedListingIsEmpty,
        CreateBeforeCommit,
        CreateRepeated,
    ] {
        let fails = |seed| Some((seed, PoolSim::new(seed, Some(bug)).run().err()?));
        let Some((seed, why)) = (first..first + BUG_SEEDS).find_map(fails) else {
            bail!("{bug:?} was not found within {BUG_SEEDS} seeds");
        };
        report += &format!("{bug:?}: seed {seed}: {why}\n");
    }
    Ok(report + "all planted faults are found")
}
