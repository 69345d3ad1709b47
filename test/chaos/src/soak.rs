//! The additions of runs longer than the one-minute sample: agents, backups, job retention and resource sampling.

use std::sync::atomic::AtomicBool;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::agents::AgentLoad;
use crate::backups::BackupLoad;
use crate::jobs::{JOBS_KEPT, RETENTION_AGE};
use crate::ledger::Ledger;
use crate::operator::Operator;
use crate::site::TestCluster;
use crate::usage::ResourceHistory;

/// In a shorter run, retention has not set in by the end of the first third.
pub const VERDICT_MINUTES_MIN: u64 = 30;

#[derive(Debug)]
pub struct SoakLoad {
    agents: AgentLoad,
    pub backups: BackupLoad,
    pub usage: Mutex<ResourceHistory>,
    must_level_off: bool,
}

impl SoakLoad {
    /// Returns `None` for a one-minute run.
    pub fn deploy(site: &TestCluster, minutes: u64) -> Result<Option<Self>> {
        if minutes == 1 {
            return Ok(None);
        }
        let keep = format!("--keep-jobs={JOBS_KEPT}");
        let age = format!("--keep={}m", RETENTION_AGE.as_secs() / 60);
        Operator::new(&site.access).retry(&["namespace", "set", "default", &keep, &age])?;
        Ok(Some(Self {
            agents: AgentLoad::deploy(&site.access)?,
            backups: BackupLoad::deploy(&site.access)?,
            usage: Mutex::new(ResourceHistory::start()),
            must_level_off: minutes >= VERDICT_MINUTES_MIN,
        }))
    }

    /// Runs the agents and the backups until `stop` is set. `rows` holds the database's writes.
    pub fn run_until(&self, rows: &Ledger, stop: &AtomicBool) {
        std::thread::scope(|scope| {
            scope.spawn(|| self.backups.run_until(rows, stop));
            self.agents.run_until(stop);
        });
    }

    /// Checks the agents, the backups and the resource use. Reports every failure, because a run is slow to repeat.
    pub fn finish(&self) -> Result<()> {
        let mut failures = match self.must_level_off {
            true => self.usage.lock().failures(),
            false => Vec::new(),
        };
        let results = [
            self.agents.finish(),
            self.backups
                .check_restore()
                .context("restoring the backups"),
            self.backups
                .check_recovered()
                .context("backing up after the faults"),
        ];
        let errors = results.into_iter().filter_map(Result::err);
        failures.extend(errors.map(|error| format!("{error:#}")));
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }

    pub fn report(&self) -> Value {
        json!({
            "agents": self.agents.report(),
            "backups": self.backups.report(),
            "usage": self.usage.lock().report(),
            "must_level_off": self.must_level_off,
        })
    }
}
