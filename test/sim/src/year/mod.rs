//! Simulates a year of operator actions, outages, full disks and clock errors from one seed. The state, scheduler and
//! [`prism_state::quorum`] rules are real. Consensus is reduced to one log that accepts entries while the leader reaches a
//! majority; the main simulation tests consensus itself in minute-long runs.

mod daemons;
mod operator;
mod review;
mod sessions;

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use prism_state::quorum::Replica;
use prism_state::{Command, MemberRole, Reply, State, decide, encode_batch};
use prism_types::{JobId, Millis, Name, NodeId, Rejection, TaskRef, TimeMs};

use crate::invariants::CheckResult;
use crate::rng::Rng;
use crate::runner::BUG_SEEDS;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
/// Start of the simulated year, in Unix milliseconds.
const START_MS: u64 = 1_767_225_600_000;
/// Time after which offline workers are forgotten. Shorter than the daemon's default, so that it happens often.
const FORGET_AFTER: Millis = Millis(60 * DAY);

/// A deliberate bug, injected into the model or around the real rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A removed server is blocked while its vote is still needed.
    BlockedEarly,
    /// Only the leader records the addresses of other servers.
    OnlyLeaderDiscovers,
    /// The first server does not listen when restarted without its flags.
    FlagsNeeded,
    /// A leader with a full disk does not transfer leadership.
    FullDiskLeads,
    /// A removed worker keeps running its tasks.
    RemovedKeepsRunning,
    /// A context keeps its initial CA pin after a rotation.
    StalePin,
    /// A server starts under a new name, for which its sessions are rejected.
    RenamedStarts,
    /// A removed server's node name is never released.
    NameStaysTaken,
    /// Offline nodes are never forgotten.
    NeverForgotten,
    /// Label changes are ignored, so a node keeps its join token's labels.
    StaleLabels,
}

const BUGS: [Bug; 10] = [
    Bug::BlockedEarly,
    Bug::OnlyLeaderDiscovers,
    Bug::FlagsNeeded,
    Bug::FullDiskLeads,
    Bug::RemovedKeepsRunning,
    Bug::StalePin,
    Bug::RenamedStarts,
    Bug::NameStaysTaken,
    Bug::NeverForgotten,
    Bug::StaleLabels,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    On,
    /// Switched off or asleep.
    Off,
    /// Permanently removed.
    Gone,
}

#[derive(Clone, Debug)]
struct Machine {
    id: NodeId,
    name: Name,
    role: MemberRole,
    power: Power,
    address: String,
    listens: bool,
    is_disk_full: bool,
    /// Offset of this machine's clock from the true time, in milliseconds.
    skew: i64,
    /// The `--join` addresses. For a worker, also the server addresses that it has learned.
    join_addresses: Vec<String>,
    /// Addresses of the servers contacted since this machine started.
    discovered: BTreeMap<NodeId, String>,
    runs: Vec<TaskRef>,
    /// The zone label that the operator last assigned.
    zone: Option<String>,
    /// The root CA that this machine's context pins.
    pin: u8,
}

struct Year {
    rng: Rng,
    bug: Option<Bug>,
    /// The true time.
    time: u64,
    state: State,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
    machines: Vec<Machine>,
    /// The store's replica configuration, keyed by machine index.
    configuration: BTreeMap<usize, Replica>,
    leader: Option<usize>,
    /// Offset of the cluster's clock from the true time, in milliseconds.
    skew: i64,
    accepted: Vec<JobId>,
    /// Operator actions as (day, action, machine), for failure reports.
    action_log: Vec<(u64, &'static str, usize)>,
}

impl Year {
    fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn now(&self) -> TimeMs {
        TimeMs(self.time).stepped(self.skew)
    }

    fn commit(&mut self, command: &Command) -> Result<Reply, Rejection> {
        let decided = decide(&self.state, command, self.now())?;
        self.state.apply(&decided.changes);
        for (key, value) in encode_batch(&decided.changes, self.state.data_format()) {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
        Ok(decided.reply)
    }

    /// Commits a command that must never be rejected.
    fn must_commit(&mut self, command: &Command) -> CheckResult {
        self.commit(command)
            .map(drop)
            .map_err(|why| format!("{command:?} is refused: {why}"))
    }

    /// Returns the indexes of matching machines, excluding permanently removed ones.
    fn machines_where(&self, predicate: impl Fn(&Machine) -> bool) -> Vec<usize> {
        let all = self.machines.iter().enumerate();
        all.filter(|(_, m)| m.power != Power::Gone && predicate(m))
            .map(|(index, _)| index)
            .collect()
    }

    fn servers(&self) -> Vec<usize> {
        self.machines_where(|m| m.role == MemberRole::Server)
    }

    /// The current root CA's number, starting at 1.
    fn root(&self) -> u8 {
        self.state.rotation().map_or(1, |r| r.new.pin[0])
    }

    fn simulate(&mut self) -> CheckResult {
        self.bootstrap()?;
        while self.time < START_MS + 365 * DAY {
            for _ in 0..self.rng.within(1, 8) {
                self.operate()?;
                // The next action often starts before the cluster has converged.
                for _ in 0..self.rng.below(3) {
                    self.tick()?;
                }
            }
            self.time += self.rng.within(HOUR, 30 * DAY);
            self.review()?;
        }
        self.final_review()
    }
}

fn run(seed: u64, bug: Option<Bug>) -> (Year, CheckResult) {
    let mut year = Year {
        rng: Rng::new(seed),
        bug,
        time: START_MS,
        state: State::default(),
        store: BTreeMap::new(),
        machines: Vec::new(),
        configuration: BTreeMap::new(),
        leader: None,
        skew: 0,
        accepted: Vec::new(),
        action_log: Vec::new(),
    };
    let result = year.simulate();
    (year, result)
}

/// Simulates one year per seed and returns a summary of the operator actions.
///
/// # Errors
/// Reports the first failing seed with its most recent actions.
pub fn run_seeds(first: u64, seeds: u64) -> Result<String> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in first..first + seeds {
        let (year, result) = run(seed, None);
        if let Err(why) = result {
            let last = &year.action_log[year.action_log.len().saturating_sub(25)..];
            let last: Vec<String> = last
                .iter()
                .map(|(day, action, index)| format!("day {day}: {action}, machine {index}"))
                .collect();
            bail!(
                "year {seed}: {why}\n{}\nreplay it: cargo run --release -p prism-sim -- --year --seed {seed}",
                last.join("\n")
            );
        }
        for (_, action, _) in year.action_log {
            *counts.entry(action).or_default() += 1;
        }
    }
    Ok(format!("{seeds} years; everything holds: {counts:?}"))
}

/// Injects each bug and reports how it was detected.
///
/// # Errors
/// Fails if a bug goes undetected.
pub fn check_bugs(first: u64) -> Result<String> {
    let find = |bug: &Bug| {
        let mut seeds = first..first + BUG_SEEDS;
        match seeds.find_map(|seed| Some((seed, run(seed, Some(*bug)).1.err()?))) {
            Some((seed, failure)) => Ok(format!("{bug:?}: year {seed}: {failure}")),
            None => bail!("{bug:?} is not found within {BUG_SEEDS} years"),
        }
    };
    Ok(BUGS
        .iter()
        .map(find)
        .collect::<Result<Vec<_>>>()?
        .join("\n"))
}
