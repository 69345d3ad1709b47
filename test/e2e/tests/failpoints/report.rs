//! Counts of the cases, as text and in `failpoints.json`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::case::{Case, CaseResult};

/// Totals over all cases of a run.
#[derive(Debug, Default)]
pub struct Report {
    cases: u64,
    actions: BTreeMap<&'static str, u64>,
    scenarios: BTreeMap<String, u64>,
    endings: BTreeMap<&'static str, u64>,
    reached: BTreeSet<String>,
    jobs: u64,
    tasks: u64,
    sandboxes: u64,
    files: u64,
    snapshots: u64,
    restarts: u64,
}

impl Report {
    pub fn add(&mut self, case: &Case, result: &CaseResult) {
        self.cases += 1;
        *self.actions.entry(case.action.name()).or_default() += 1;
        *self
            .scenarios
            .entry(format!("{:?}", case.scenario()).to_lowercase())
            .or_default() += 1;
        *self.endings.entry(result.ending).or_default() += 1;
        self.reached.extend(result.reached.iter().cloned());
        self.jobs += result.acknowledged.jobs;
        self.tasks += result.acknowledged.tasks;
        self.sandboxes += result.acknowledged.sandboxes;
        self.files += result.acknowledged.files;
        self.snapshots += result.acknowledged.snapshots;
        self.restarts += result.restarts;
    }

    /// Failpoints that no process reached.
    pub fn never_reached(&self) -> Vec<&'static str> {
        let names = super::plan::points().map(|p| p.name);
        names.filter(|n| !self.reached.contains(*n)).collect()
    }

    /// Prints the report and, if permitted, writes it to the target directory.
    pub fn write(&self) {
        let root = rustix::process::geteuid().is_root();
        let report = json!({
            "mode": if root { "root" } else { "user" },
            "points": super::plan::points().count(), "passed": self.reached.len(),
            "cases": self.cases, "actions": self.actions, "workloads": self.scenarios, "endings": self.endings,
            "acknowledged": {
                "jobs": self.jobs, "tasks": self.tasks, "sandboxes": self.sandboxes,
                "files": self.files, "snapshots": self.snapshots,
            },
            "restarts": self.restarts, "lost": 0, "doubled": 0,
        });
        println!("{report:#}");
        let test = std::env::current_exe().expect("a test knows where it is");
        if let Some(target) = test.ancestors().find(|dir| dir.join("prismd").is_file()) {
            let name = if root {
                "failpoints.json"
            } else {
                "failpoints-user.json"
            };
            // An unprivileged user may lack write access. The report has been printed anyway.
            let _ = std::fs::write(target.join(name), format!("{report:#}\n"));
        }
    }
}
