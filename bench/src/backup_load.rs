//! `backup-load`: the throughput of PostgreSQL under `pgbench`, with and without a backup every minute.
//!
//! The time with backups lies between two equal times without them, so a steady drift of the
//! machine or the database affects both sides alike.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{ratio, round};

const POSTGRES: &str = "/usr/lib/postgresql/15/bin";
const CLIENTS: u32 = 8;

pub fn run(scale: Scale) -> Result<Value> {
    if !rustix::process::geteuid().is_root() || !Path::new(POSTGRES).exists() {
        return Ok(
            json!({"skipped": "needs root and PostgreSQL 15; scripts/setup-test-host installs it"}),
        );
    }
    // One unit of pgbench's scale is about 15 MiB.
    let database = Database::start(scale.pick(137, 1))?;
    let seconds = scale.pick(90, 2);
    database.transactions_per_s(seconds / 2)?;
    // A schedule spends nearly all its life on later backups.
    database.run("prismctl volume backup data")?;

    let before = database.transactions_per_s(seconds)?;
    database.run("prismctl volume schedule data --every 1m")?;
    let during = database.transactions_per_s(2 * seconds)?;
    let backups = database.finish_schedule()?;
    let after = database.transactions_per_s(seconds)?;

    let without = before.midpoint(after);
    let largest = |of: &dyn Fn(&Value) -> Option<u64>| backups.iter().filter_map(of).max();
    Ok(json!({
        "database_bytes": database.size()?,
        "clients": CLIENTS,
        "tps_before": round(before),
        "tps_after": round(after),
        "tps_without_backups": round(without),
        "tps_with_backups": round(during),
        "ratio": ratio(during, without),
        "backups": backups.len(),
        "longest_backup_ms": largest(&|it| it["finished"].as_u64()?.checked_sub(it["created"].as_u64()?)),
        "longest_freeze_ms": largest(&|it| it["pause_ms"].as_u64()),
        "most_added_bytes": largest(&|it| it["transferred_bytes"].as_u64()),
        "quick": scale.quick,
    }))
}

/// One node in a new network namespace, with PostgreSQL on a volume and a repository on the same disk.
struct Database {
    shell: Shell,
}

impl Database {
    fn start(pgbench_scale: u32) -> Result<Self> {
        let mut database = Self {
            shell: Shell::new()?,
        };
        database.shell.isolate_network()?;
        database.shell.daemon(
            "prismd --bootstrap --name=node --data-dir=$PWD/node --api=127.0.0.1:0 --serf=127.0.0.1:7000 --pressure-threshold=1",
            "grep -q 'prismd is ready' log && prismctl node ls | grep -q '^node .*HEALTHY'",
        )?;
        database.run(include_str!("backup_load.sh"))?;
        database.run(&format!(
            "pgbench --initialize --quiet --scale={pgbench_scale}"
        ))?;
        Ok(database)
    }

    /// Runs a script with PostgreSQL's clients set up, and returns its output.
    fn run(&self, script: &str) -> Result<String> {
        self.shell.time(&format!(
            "export PATH=$PATH:{POSTGRES} PGHOST=127.0.0.1 PGUSER=postgres; exec > output\n{script}"
        ))?;
        Ok(fs::read_to_string(self.shell.home().join("output"))?)
    }

    fn size(&self) -> Result<u64> {
        let text = self.run("psql -XAtc \"SELECT pg_database_size('postgres')\"")?;
        Ok(text.trim().parse()?)
    }

    fn transactions_per_s(&self, seconds: u32) -> Result<f64> {
        let report = self.run(&format!(
            "pgbench --no-vacuum --client={CLIENTS} --jobs=2 --time={seconds}"
        ))?;
        let rate = report
            .lines()
            .find_map(|line| line.strip_prefix("tps = ")?.split(' ').next())
            .context("pgbench printed no rate")?;
        eprintln!("{rate} transactions a second for {seconds} s");
        Ok(rate.parse()?)
    }

    /// Removes the schedule, waits for its last backup, and returns all its operations.
    fn finish_schedule(&self) -> Result<Vec<Value>> {
        let list = self.run(
            "prismctl volume unschedule data >&2
            for _ in $(seq 300); do
                prismctl volume operations data -o json | grep -q '\"finished\": *null' || break
                sleep 1
            done
            prismctl volume operations data -o json",
        )?;
        let list: Value = serde_json::from_str(&list)?;
        let all = list["items"].as_array().context("no list of operations")?;
        let scheduled = Vec::from_iter(all.iter().filter(|it| it["automatic"] == true).cloned());
        ensure!(
            !scheduled.is_empty() && scheduled.iter().all(|it| it["status"] == "COMPLETED"),
            "the scheduled backups did not all complete: {list}"
        );
        Ok(scheduled)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.shell.stop_daemons();
        // PostgreSQL outlives its daemon. This fails if the node never started.
        let _ = self.shell.time("prismd end --data-dir=node");
    }
}
