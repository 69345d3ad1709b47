//! The work whose data must survive every fault: a database, and three sandboxes on its node.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::database::client::RowClient;
use crate::database::{DatabaseFault, FaultEffect, VolumeEvents, service};
use crate::ledger;
use crate::operator::{Operator, eventually};
use crate::sandbox::{SandboxState, TestSandbox};
use crate::site::{SERVERS, TestCluster};

#[derive(Debug)]
pub struct StatefulLoad {
    pub operator: Operator,
    pub rows: RowClient,
    /// The index of the member that holds the data.
    pub node: usize,
    /// No file is written to the running sandbox while another thread holds this lock.
    pub file_gate: Mutex<()>,
    /// The running sandbox comes first.
    sandboxes: Vec<TestSandbox>,
    volume_directories: Vec<PathBuf>,
    events: Mutex<VolumeEvents>,
}

/// The database's counters before a fault.
#[derive(Debug)]
pub struct CountersBeforeFault {
    starts: usize,
    failed_writes: usize,
    disk_errors: usize,
}

impl StatefulLoad {
    pub fn deploy(site: &TestCluster) -> Result<Self> {
        let operator = Operator::new(&site.access);
        service::apply(&operator, 0)?;
        let name = eventually("the database to start", || service::ready_node(&operator))?;
        let node = site.members.iter().position(|member| member.name == name);
        let servers = site.members[..SERVERS].iter();
        let rows = RowClient::new(servers.map(|server| server.addresses[0].clone()).collect());
        eventually("the table to be created", || rows.create_table())?;
        let mut sandboxes = Vec::new();
        for state in [
            SandboxState::Running,
            SandboxState::Paused,
            SandboxState::Stopped,
        ] {
            let sandbox = TestSandbox::create(&operator, &name, state)?;
            sandbox.prepare(&operator)?;
            sandboxes.push(sandbox);
        }
        let members = site.members.iter();
        Ok(Self {
            operator,
            rows,
            node: node.with_context(|| format!("the database runs on the unknown node {name}"))?,
            file_gate: Mutex::default(),
            sandboxes,
            volume_directories: members
                .map(|member| member.data().join("worker/volumes"))
                .collect(),
            events: Mutex::default(),
        })
    }

    /// Writes files to the running sandbox until `stop` is set.
    pub fn write_files_until(&self, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            let open = self.file_gate.lock();
            // Writes may fail during a fault. `before_fault` requires them to resume.
            let _ = self.sandboxes[0].write(&self.operator);
            drop(open);
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Reads the counters. Before a fault of their node, also checks the sandboxes and restores their states.
    pub fn before_fault(&self, fault: Option<DatabaseFault>) -> Result<CountersBeforeFault> {
        if fault.is_some() {
            self.check_sandboxes(|sandbox| sandbox.prepare(&self.operator))?;
        }
        Ok(CountersBeforeFault {
            starts: self.database_starts(),
            failed_writes: self.rows.failed_writes.load(Ordering::Relaxed),
            disk_errors: self.rows.disk_errors.load(Ordering::Relaxed),
        })
    }

    /// Waits for writes to resume, then checks the data and the fault's effect.
    pub fn after_fault(
        &self,
        fault: Option<DatabaseFault>,
        before: &CountersBeforeFault,
    ) -> Result<()> {
        let resumed = self.wait_for_rows();
        // A replaced volume would explain why writes did not resume, so report it first.
        self.events().check()?;
        let effect = FaultEffect {
            rows_after: resumed?,
            starts: self.database_starts() - before.starts,
            failed_writes: self.rows.failed_writes.load(Ordering::Relaxed) - before.failed_writes,
            disk_errors: self.rows.disk_errors.load(Ordering::Relaxed) - before.disk_errors,
        };
        self.check_rows()?;
        Ok(effect.check(fault)?)
    }

    /// Returns the number of rows acknowledged since the database was seen to be ready.
    pub fn wait_for_rows(&self) -> Result<usize> {
        eventually("the database to be ready", || {
            service::ready_node(&self.operator)
        })?;
        // One acknowledgement may have been in transit since before the fault.
        let before = self.rows.ledger.count() + 1;
        eventually("writes to the database to resume", || {
            let count = self.rows.ledger.count();
            ensure!(
                count > before,
                "last insert error: {}",
                self.rows.last_error()
            );
            Ok(count - before)
        })
    }

    /// Checks the sandboxes in parallel, and calls `next` for each one that passes.
    fn check_sandboxes(&self, next: impl Fn(&TestSandbox) -> Result<()> + Sync) -> Result<()> {
        let next = &next;
        std::thread::scope(|scope| {
            let mut checks = Vec::new();
            for sandbox in &self.sandboxes {
                checks.push(
                    scope.spawn(move || sandbox.check(&self.operator).and_then(|()| next(sandbox))),
                );
            }
            checks
                .into_iter()
                .try_for_each(|check| check.join().ok().context("a sandbox check panicked")?)
        })
    }

    fn check_rows(&self) -> Result<()> {
        let acknowledged = self.rows.ledger.acknowledged();
        let stored = eventually("the database's rows", || self.rows.read())?;
        ledger::check(&acknowledged, &stored).context("in the database")
    }

    pub fn database_starts(&self) -> usize {
        self.events().starts()
    }

    fn events(&self) -> MutexGuard<'_, VolumeEvents> {
        let mut events = self.events.lock();
        for directory in &self.volume_directories {
            events.collect(directory);
        }
        events
    }

    /// Checks all data once more, then removes the database and the sandboxes.
    pub fn finish(&self) -> Result<()> {
        self.events().check()?;
        self.check_rows()?;
        self.check_sandboxes(|sandbox| {
            self.operator.run(&["sandbox", "rm", &sandbox.id]).map(drop)
        })?;
        self.operator
            .run(&["workload", "rm", service::NAME])
            .map(drop)
    }

    pub fn report(&self) -> Value {
        let sandboxes = self.sandboxes.iter();
        let files: Value = sandboxes
            .map(|sandbox| (sandbox.state.name(), sandbox.ledger.count()))
            .collect();
        json!({
            "rows_acknowledged": self.rows.ledger.count(),
            "inserts_failed": self.rows.failed_writes.load(Ordering::Relaxed),
            "inserts_refused_for_space": self.rows.disk_errors.load(Ordering::Relaxed),
            "database_starts": self.database_starts(),
            "sandbox_files_acknowledged": files,
        })
    }
}

/// Returns named logs that help to explain a failed run.
pub fn diagnostics(site: &TestCluster) -> Vec<(String, String)> {
    let operator = Operator::new(&site.access);
    let log = |name: &str, args: &[&str]| {
        let text = operator
            .run(args)
            .unwrap_or_else(|error| format!("{error:#}"));
        (name.to_owned(), text)
    };
    vec![
        log("postgres", &["workload", "logs", service::NAME]),
        log(
            "workload",
            &["workload", "get", service::NAME, "-o", "json"],
        ),
        log("agents", &["agent", "ls", "-o", "json"]),
        log("backups", &["volume", "operations", "-o", "json"]),
        log("info", &["info", "-o", "json"]),
        log("events", &["events"]),
        log("sandboxes", &["sandbox", "ls", "-a", "-o", "json"]),
    ]
}
