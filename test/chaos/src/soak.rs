//! The additions of runs longer than the one-minute sample: agents, backups, job retention and resource sampling.

use std::sync::atomic::AtomicBool;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::agents::AgentLoad;
use crate::archive::ArchiveLoad;
use crate::backups::BackupLoad;
use crate::bucket::TestBucket;
use crate::health;
use crate::jobs::{JOBS_KEPT, RETENTION_AGE};
use crate::ledger::Ledger;
use crate::operator::Operator;
use crate::plan::FaultPlan;
use crate::site::TestCluster;
use crate::usage::ResourceHistory;

/// In a shorter run, retention has not set in by the end of the first third.
pub const VERDICT_MINUTES_MIN: u64 = 30;

#[derive(Debug)]
pub struct SoakLoad {
    agents: AgentLoad,
    pub backups: BackupLoad,
    pub archive: ArchiveLoad,
    /// Only in runs with a fault of the bucket.
    pub bucket: Option<TestBucket>,
    pub usage: Mutex<ResourceHistory>,
    must_level_off: bool,
}

impl SoakLoad {
    /// Returns `None` for the one-minute sample.
    pub fn deploy(site: &TestCluster, plan: &FaultPlan, minutes: u64) -> Result<Option<Self>> {
        if plan.is_sample {
            return Ok(None);
        }
        let keep = format!("--keep-jobs={JOBS_KEPT}");
        let age = format!("--keep={}m", RETENTION_AGE.as_secs() / 60);
        let mut args = vec!["namespace", "set", "default", &keep];
        // Ages follow the wall clock, so a jump would expire jobs before their results are checked.
        args.extend((!plan.moves_clocks()).then_some(age.as_str()));
        Operator::new(&site.access).retry(&args)?;
        let agents = AgentLoad::deploy(&site.access)?;
        let backups = BackupLoad::deploy(&site.access)?;
        let archive = ArchiveLoad::deploy(&site.access)?;
        let bucket = plan
            .needs_bucket()
            .then(|| TestBucket::deploy(&archive.client));
        Ok(Some(Self {
            agents,
            backups,
            bucket: bucket.transpose()?,
            archive,
            usage: Mutex::new(ResourceHistory::start()),
            must_level_off: minutes >= VERDICT_MINUTES_MIN && !plan.moves_clocks(),
        }))
    }

    /// Runs the agents and the backups until `stop` is set. `rows` holds the database's writes.
    pub fn run_until(&self, rows: &Ledger, stop: &AtomicBool) {
        std::thread::scope(|scope| {
            scope.spawn(|| self.backups.run_until(rows, stop));
            self.agents.run_until(stop);
        });
    }

    /// Checks the agents, the backups, the conditions and the resource use. Reports every failure, because a run is slow to repeat.
    pub fn finish(&self, site: &TestCluster) -> Result<()> {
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
            health::wait_until_clear(site),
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
            "archive": self.archive.report(),
            "usage": self.usage.lock().report(),
            "must_level_off": self.must_level_off,
        })
    }
}
