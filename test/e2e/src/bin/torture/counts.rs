//! Counters for a torture run, and its coverage and pass criteria.

use std::collections::BTreeMap;
use std::time::Duration;

use prism_e2e::Acknowledged;
use prism_e2e::chaos::LoadStats;
use serde_json::{Value, json};

use crate::epoch::Phase;
use crate::fault::Fault;

/// Minimum percentage of requests that must succeed for a run to be meaningful.
const SUCCESS_PERCENT_MIN: u64 = 40;

/// Running totals of a torture run.
#[derive(Debug)]
pub struct Counts {
    seed: u64,
    seconds: u64,
    jobs: u64,
    tasks: u64,
    sandboxes: u64,
    sweeps: u64,
    controls: u64,
    done: u64,
    failed: u64,
    recoveries: u64,
    faults: BTreeMap<Fault, u64>,
    lost: u64,
    duplicated: u64,
    leaked: u64,
}

impl Counts {
    /// Creates zeroed counters.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            seconds: 0,
            jobs: 0,
            tasks: 0,
            sandboxes: 0,
            sweeps: 0,
            controls: 0,
            done: 0,
            failed: 0,
            recoveries: 0,
            faults: BTreeMap::new(),
            lost: 0,
            duplicated: 0,
            leaked: 0,
        }
    }

    /// Records a fault that the node survived.
    pub fn record_fault(&mut self, fault: Fault) {
        *self.faults.entry(fault).or_default() += 1;
        self.recoveries += u64::from(fault.is_kill() || fault.is_fatal());
    }

    /// Adds the request counts of an epoch.
    pub fn loaded(&mut self, loaded: &LoadStats) {
        self.done += loaded.succeeded;
        self.failed += loaded.failed;
    }

    /// Adds the final totals of an epoch's oracle.
    pub fn record_acknowledged(&mut self, all: Acknowledged) {
        self.jobs += all.jobs;
        self.tasks += all.tasks;
        self.sandboxes += all.sandboxes;
    }

    /// Records a job and its tasks that no oracle tracks.
    pub fn record_run(&mut self, tasks: u64) {
        self.jobs += 1;
        self.tasks += tasks;
    }

    /// Records a sweep that produced the correct result.
    pub fn record_sweep(&mut self) {
        self.sweeps += 1;
    }

    /// Records a successful cancel, pause and resume check.
    pub fn record_control(&mut self) {
        self.controls += 1;
    }

    /// Records a failed check as leaked, duplicated or lost work.
    pub fn record_failure(&mut self, phase: Phase, message: &str) {
        let is_duplicate = message.contains(" times") || message.contains("is now job");
        let count = match phase {
            Phase::Recovery => &mut self.leaked,
            _ if is_duplicate => &mut self.duplicated,
            _ => &mut self.lost,
        };
        *count += 1;
    }

    /// Whether all checks have passed so far.
    pub fn is_passing(&self) -> bool {
        self.lost + self.duplicated + self.leaked == 0
    }

    /// Sets the duration of the run.
    pub fn set_duration(&mut self, time: Duration) {
        self.seconds = time.as_secs();
    }

    fn percent(&self) -> u64 {
        (self.done * 100)
            .checked_div(self.done + self.failed)
            .unwrap_or(0)
    }

    /// Explains why the run covered too little to count as a pass, if so.
    pub fn coverage_gap(&self) -> Option<String> {
        let missing = Fault::ALL.iter().find(|f| !self.faults.contains_key(f));
        if let Some(fault) = missing {
            return Some(format!("{} never happened", fault.name()));
        }
        let percent = self.percent();
        (percent < SUCCESS_PERCENT_MIN)
            .then(|| format!("only {percent} % of the requests succeeded"))
    }

    /// A one-line progress summary.
    pub fn summary(&self) -> String {
        let kills: u64 = self
            .faults
            .iter()
            .filter(|(f, _)| f.is_kill())
            .map(|(_, n)| n)
            .sum();
        format!(
            "{} jobs, {} tasks, {} sandboxes, {kills} kills, {} recoveries, {} % of requests done; lost {}, doubled {}, left over {}",
            self.jobs,
            self.tasks,
            self.sandboxes,
            self.recoveries,
            self.percent(),
            self.lost,
            self.duplicated,
            self.leaked
        )
    }

    /// The full report.
    pub fn json(&self) -> Value {
        let fault_counts = |kills: bool| -> Value {
            let these = Fault::ALL
                .iter()
                .filter(|f| f.is_kill() == kills && **f != Fault::None);
            these
                .map(|f| (f.name().to_owned(), json!(self.faults.get(f).unwrap_or(&0))))
                .collect()
        };
        json!({
            "seed": self.seed, "seconds": self.seconds,
            "jobs_acknowledged": self.jobs, "tasks_recorded": self.tasks,
            "sandboxes": self.sandboxes, "sweeps": self.sweeps, "controls": self.controls,
            "requests": {"done": self.done, "failed": self.failed, "done_percent": self.percent()},
            "kills": fault_counts(true), "recoveries": self.recoveries, "faults": fault_counts(false),
            "lost": self.lost, "doubled": self.duplicated, "left_over": self.leaked,
            "complaint": self.coverage_gap(),
        })
    }
}
