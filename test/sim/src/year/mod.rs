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
/// When the year begins, Unix milliseconds.
const NEW_YEAR: u64 = 1_767_225_600_000;
/// Shorter than the daemon's, so that it comes about often.
const FORGET_AFTER: Millis = Millis(60 * DAY);

/// A fault that is planted, in the model or around the real rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A server is kept out while its vote is still needed.
    KeptOutEarly,
    /// Only a leader notes where servers are.
    OnlyLeaderMeets,
    /// The first server does not listen when its flags are left out.
    FlagsNeeded,
    /// A leader without room goes on leading.
    FullDiskLeads,
    /// A worker that was removed runs on.
    RemovedRunsOn,
    /// The context keeps the pin of the start.
    PinOfTheStart,
    /// A server starts under a name that its sessions are refused for.
    RenamedStarts,
    /// The node of a server that was taken out keeps its name.
    NameStaysTaken,
    /// Nobody is ever forgotten.
    NeverForgotten,
    /// Labels stay those of the token.
    LabelsStay,
}

const BUGS: [Bug; 10] = [
    Bug::KeptOutEarly,
    Bug::OnlyLeaderMeets,
    Bug::FlagsNeeded,
    Bug::FullDiskLeads,
    Bug::RemovedRunsOn,
    Bug::PinOfTheStart,
    Bug::RenamedStarts,
    Bug::NameStaysTaken,
    Bug::NeverForgotten,
    Bug::LabelsStay,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    On,
    /// Switched off or asleep.
    Off,
    /// For good.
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
    is_full: bool,
    /// How far its clock is ahead, milliseconds.
    skew: i64,
    /// Its `--join`; of a worker also the servers that it has heard of.
    told: Vec<String>,
    /// Where it has met other servers since its start.
    met: BTreeMap<NodeId, String>,
    runs: Vec<TaskRef>,
    /// The label that its operator has given it last.
    zone: Option<String>,
    /// The root that its context pins.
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
    /// Of the store, by machine.
    configuration: BTreeMap<usize, Replica>,
    leader: Option<usize>,
    /// How far the time of its decisions is ahead.
    skew: i64,
    accepted: Vec<JobId>,
    /// What operators have done, for whoever reads of a failure.
    diary: Vec<(u64, &'static str, usize)>,
}

impl Year {
    fn has(&self, bug: Bug) -> bool {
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

    /// For what is never to be refused.
    fn must(&mut self, command: &Command) -> CheckResult {
        self.commit(command)
            .map(drop)
            .map_err(|why| format!("{command:?} is refused: {why}"))
    }

    /// The machines that are so, and not gone.
    fn those(&self, are: impl Fn(&Machine) -> bool) -> Vec<usize> {
        let all = self.machines.iter().enumerate();
        all.filter(|(_, m)| m.power != Power::Gone && are(m))
            .map(|(at, _)| at)
            .collect()
    }

    fn servers(&self) -> Vec<usize> {
        self.those(|m| m.role == MemberRole::Server)
    }

    /// The root of now; they are numbered from 1.
    fn root(&self) -> u8 {
        self.state.rotation().map_or(1, |r| r.new.pin[0])
    }

    fn live(&mut self) -> CheckResult {
        self.found()?;
        while self.time < NEW_YEAR + 365 * DAY {
            for _ in 0..self.rng.within(1, 8) {
                self.operate()?;
                // Often the next thing is done before the cluster has come to rest.
                for _ in 0..self.rng.below(3) {
                    self.beat()?;
                }
            }
            self.time += self.rng.within(HOUR, 30 * DAY);
            self.review()?;
        }
        self.last_review()
    }
}

fn run(seed: u64, bug: Option<Bug>) -> (Year, CheckResult) {
    let mut year = Year {
        rng: Rng::new(seed),
        bug,
        time: NEW_YEAR,
        state: State::default(),
        store: BTreeMap::new(),
        machines: Vec::new(),
        configuration: BTreeMap::new(),
        leader: None,
        skew: 0,
        accepted: Vec::new(),
        diary: Vec::new(),
    };
    let held = year.live();
    (year, held)
}

/// Lives so many years, and says what was done in them.
///
/// # Errors
/// The first that goes wrong, with the last that was done in it.
pub fn many(first: u64, seeds: u64) -> Result<String> {
    let mut done: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in first..first + seeds {
        let (year, held) = run(seed, None);
        if let Err(why) = held {
            let last = &year.diary[year.diary.len().saturating_sub(25)..];
            let last: Vec<String> = last
                .iter()
                .map(|(day, what, at)| format!("day {day}: {what}, machine {at}"))
                .collect();
            bail!(
                "year {seed}: {why}\n{}\nreplay it: cargo run --release -p prism-sim -- --year --seed {seed}",
                last.join("\n")
            );
        }
        for (_, what, _) in year.diary {
            *done.entry(what).or_default() += 1;
        }
    }
    Ok(format!("{seeds} years; everything holds: {done:?}"))
}

/// Plants each fault, and says how it was found.
///
/// # Errors
/// When one is not.
pub fn bugs(first: u64) -> Result<String> {
    let find = |bug: &Bug| {
        let mut seeds = first..first + BUG_SEEDS;
        match seeds.find_map(|seed| Some((seed, run(seed, Some(*bug)).1.err()?))) {
            Some((seed, how)) => Ok(format!("{bug:?}: year {seed}: {how}")),
            None => bail!("{bug:?} is not found within {BUG_SEEDS} years"),
        }
    };
    Ok(BUGS
        .iter()
        .map(find)
        .collect::<Result<Vec<_>>>()?
        .join("\n"))
}
