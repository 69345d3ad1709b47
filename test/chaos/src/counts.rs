//! Counters for a chaos run, and its coverage and pass criteria.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use crate::fault::Fault;
use crate::jobs::JobTotals;

/// Minimum percentage of calls with a definite response for a run to be meaningful.
const ANSWERED_PERCENT_MIN: u64 = 40;
/// Maximum number of distinct error messages to store.
const ERROR_TEXTS_MAX: usize = 60;

/// The outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallOutcome {
    /// The call succeeded, or was rejected because of the register's state.
    Known,
    /// The call was definitely not applied.
    NotApplied,
    /// The call may or may not have been applied.
    Unknown,
}

/// Call counts by outcome: known, not applied, unknown.
type OutcomeCounts = [u64; 3];

/// Statistics for one kind of fault.
#[derive(Clone, Copy, Debug, Default)]
struct FaultStats {
    applied: u64,
    /// The longest time until every server accepted writes again.
    longest_recovery: Duration,
}

/// Statistics of the run so far.
#[derive(Debug, Default)]
pub struct Counts {
    seed: u64,
    /// The kinds of fault that the run must inject.
    required: Vec<Fault>,
    calls: BTreeMap<&'static str, OutcomeCounts>,
    errors: BTreeMap<String, u64>,
    faults: BTreeMap<Fault, FaultStats>,
    duration: Duration,
    registers: u64,
    checked: u64,
    write_gap: Duration,
    recorded: JobTotals,
    data: Value,
    soak: Value,
    violation: Option<String>,
}

impl Counts {
    /// Creates empty counters for a run that must inject the given faults.
    pub fn new(seed: u64, required: Vec<Fault>) -> Self {
        Self {
            seed,
            required,
            ..Self::default()
        }
    }

    /// Records a finished call and its error, if any.
    pub fn record_call(&mut self, kind: &'static str, outcome: CallOutcome, error: Option<String>) {
        self.calls.entry(kind).or_default()[outcome as usize] += 1;
        if outcome == CallOutcome::Known {
            return;
        }
        let Some(error) = error else { return };
        // Strip digits, so that errors that differ only in numbers and IDs are grouped.
        let mut text: String = error.chars().take(160).collect();
        text.retain(|c| !c.is_ascii_digit());
        if self.errors.len() < ERROR_TEXTS_MAX || self.errors.contains_key(&text) {
            *self.errors.entry(text).or_default() += 1;
        }
    }

    /// Records an injected fault and the time until all servers accepted writes again.
    pub fn record_recovery(&mut self, fault: Fault, after: Duration) {
        let stats = self.faults.entry(fault).or_default();
        stats.applied += 1;
        stats.longest_recovery = stats.longest_recovery.max(after);
    }

    /// Records how many registers and calls were checked, and the longest gap between acknowledged writes.
    pub fn checked(&mut self, registers: u64, calls: u64, write_gap: Duration) {
        self.registers = registers;
        self.checked = calls;
        self.write_gap = write_gap;
    }

    /// Records the job totals.
    pub fn recorded(&mut self, recorded: JobTotals) {
        self.recorded = recorded;
    }

    /// Sets the report on the database and the sandboxes.
    pub fn set_data(&mut self, report: Value) {
        self.data = report;
    }

    /// Sets the report on agents, backups and resource use.
    pub fn set_soak(&mut self, report: Value) {
        self.soak = report;
    }

    /// Records the run's duration.
    pub fn duration(&mut self, time: Duration) {
        self.duration = time;
    }

    /// Records an invariant violation. Only the first is retained.
    pub fn violation(&mut self, message: String) {
        self.violation.get_or_insert(message);
    }

    /// Total number of injected faults.
    pub fn faults(&self) -> u64 {
        self.faults.values().map(|m| m.applied).sum()
    }

    fn answered_percent(&self) -> u64 {
        let all: u64 = self.calls.values().flatten().sum();
        let known: u64 = self.calls.values().map(|counts| counts[0]).sum();
        (known * 100).checked_div(all).unwrap_or(0)
    }

    /// Why the run fails, if it does: a violation or insufficient coverage.
    pub fn failure_reason(&self) -> Option<String> {
        if self.violation.is_some() {
            return self.violation.clone();
        }
        if let Some(fault) = self.required.iter().find(|f| !self.faults.contains_key(f)) {
            return Some(format!("{} was never applied", fault.name()));
        }
        let answered_percent = self.answered_percent();
        if answered_percent < ANSWERED_PERCENT_MIN {
            return Some(format!(
                "only {answered_percent} % of the calls were answered"
            ));
        }
        let kinds = ["put", "create", "set", "remove", "get", "submit"];
        if let Some(kind) = kinds
            .iter()
            .find(|k| self.calls.get(**k).is_none_or(|counts| counts[0] == 0))
        {
            return Some(format!("no {kind} was ever answered"));
        }
        let nothing_checked = self.checked == 0 || self.recorded.tasks == 0;
        nothing_checked.then(|| "no history was checked, or no task recorded".to_owned())
    }

    /// The progress line printed each minute.
    pub fn progress_line(&self) -> String {
        let all: u64 = self.calls.values().flatten().sum();
        format!(
            "{all} calls, {} % answered; {} faults",
            self.answered_percent(),
            self.faults()
        )
    }

    /// The full report as JSON.
    pub fn json(&self) -> Value {
        let calls: serde_json::Map<_, _> = self
            .calls
            .iter()
            .map(|(kind, [known, not_applied, unknown])| {
                let counts =
                    json!({"answered": known, "not_done": not_applied, "unknown": unknown});
                ((*kind).to_owned(), counts)
            })
            .collect();
        let faults: serde_json::Map<_, _> = self
            .required
            .iter()
            .map(|fault| {
                let stats = self.faults.get(fault).copied().unwrap_or_default();
                let ms = u64::try_from(stats.longest_recovery.as_millis()).unwrap_or(u64::MAX);
                let counts = json!({"applied": stats.applied, "writes_again_ms_max": ms});
                (fault.name().to_owned(), counts)
            })
            .collect();
        json!({
            "seed": self.seed, "seconds": self.duration.as_secs(),
            "calls": calls, "answered_percent": self.answered_percent(),
            "faults": faults, "faults_applied": self.faults(),
            "registers_checked": self.registers, "calls_checked": self.checked,
            "longest_without_a_write_ms": u64::try_from(self.write_gap.as_millis()).unwrap_or(u64::MAX),
            "jobs": self.recorded.jobs, "tasks_recorded_once": self.recorded.tasks,
            "submissions_repeated": self.recorded.repeated, "attempts_beyond_the_first": self.recorded.attempts,
            "data": self.data, "soak": self.soak, "errors": self.errors, "complaint": self.failure_reason(),
        })
    }
}
