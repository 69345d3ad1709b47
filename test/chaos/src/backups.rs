//! Backs up the cluster and the database's volume during the faults, then restores both into a new cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use prism_e2e::Server;
use serde_json::{Value, json};

use crate::cluster_client::ClusterAccess;
use crate::database::client::RowClient;
use crate::database::service;
use crate::ledger::{self, Ledger};
use crate::operator::{Operator, eventually, successful_stdout};

/// The repository in a directory.
pub const REPOSITORY: &str = "main";
pub const PASSPHRASE: &str = "chaos-test-passphrase";
/// The pause between on-demand backups. Unlike scheduled ones, they have an acknowledgement.
const BACKUP_PAUSE: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
struct BackupHistory {
    acknowledged: u64,
    failed: u64,
    last_error: String,
    /// The rows that were acknowledged before the last acknowledged backup was requested.
    rows: Vec<u64>,
    rows_restored: usize,
}

#[derive(Debug)]
pub struct BackupLoad {
    operator: Operator,
    pub directory: String,
    passphrase_file: String,
    history: Mutex<BackupHistory>,
}

impl BackupLoad {
    /// Adds a repository that the first server serves from another disk, and a schedule with retention.
    pub fn deploy(access: &ClusterAccess) -> Result<Self> {
        let operator = Operator::new(access);
        let directory = operator
            .place
            .work()
            .join("repository")
            .display()
            .to_string();
        let passphrase_file = operator.place.write("passphrase", PASSPHRASE);
        let location = format!("node://s1{directory}");
        operator.retry(&[
            "repository",
            "add",
            REPOSITORY,
            &location,
            "--passphrase-file",
            &passphrase_file,
        ])?;
        operator.retry(&["volume", "schedule", "--cluster", "--every=1m", "--keep=5"])?;
        Ok(Self {
            operator,
            directory,
            passphrase_file,
            history: Mutex::default(),
        })
    }

    /// Requests backups until `stop` is set.
    pub fn run_until(&self, rows: &Ledger, stop: &AtomicBool) {
        let mut last = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            if last.elapsed() > BACKUP_PAUSE {
                self.back_up(rows);
                last = Instant::now();
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn back_up(&self, rows: &Ledger) {
        let before = rows.acknowledged();
        let result = self.operator.run(&["backup", "--repository", REPOSITORY]);
        let mut history = self.history.lock();
        match result {
            Ok(_) => {
                history.acknowledged += 1;
                history.rows = before;
            }
            Err(error) => {
                // The surrounding lines show which fault was active.
                println!("        backup failed: {error:#}");
                history.failed += 1;
                history.last_error = format!("{error:#}");
            }
        }
    }

    /// Stops the schedule, so that the restore gets a backup from the time of the faults.
    pub fn unschedule(&self) -> Result<()> {
        self.operator
            .run(&["volume", "unschedule", "--cluster"])
            .map(drop)
    }

    /// Restores the repository into a new cluster, whose database must have the rows of the last acknowledged backup.
    pub fn check_restore(&self) -> Result<()> {
        let mut history = self.history.lock();
        ensure!(
            !history.rows.is_empty(),
            "no backup with rows was acknowledged; last error: {}",
            history.last_error
        );
        // The name satisfies the database's constraint.
        let mut server = Server::with_args(&["--bootstrap", "--name=w1"]);
        server.restart();
        let run = |args: &[&str]| successful_stdout(args, server.ctl(args));
        run(&[
            "restore",
            "--drill",
            "--repository",
            &self.directory,
            "--passphrase-file",
            &self.passphrase_file,
        ])?;
        let client = RowClient::new(vec!["127.0.0.1".to_owned()]);
        let stored = eventually("the restored database's rows", || client.read())?;
        ledger::check(&history.rows, &stored).context("in the restored database")?;
        history.rows_restored = stored.len();
        for name in crate::agents::NAMES {
            run(&["agent", "state", name, "agent.db", "--out", name])?;
            run(&["agent", "rm", name])?;
        }
        run(&["workload", "rm", service::NAME])?;
        server.stop().expect(0);
        Ok(())
    }

    /// Checks that the faults left nothing behind that blocks backups. Call this after [`Self::check_restore`].
    pub fn check_recovered(&self) -> Result<()> {
        self.operator.retry(&["backup", "--repository", REPOSITORY])
    }

    pub fn report(&self) -> Value {
        let history = self.history.lock();
        json!({
            "acknowledged": history.acknowledged,
            "failed": history.failed,
            "last_error": history.last_error,
            "rows_required": history.rows.len(),
            "rows_restored": history.rows_restored,
        })
    }
}
