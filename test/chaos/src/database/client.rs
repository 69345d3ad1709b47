//! Inserts and reads numbered rows through the port that the servers publish.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::service::PORT;
use crate::ledger::Ledger;

/// Shorter than a node's lease, so that an insert fails before a partitioned node is offline.
const WRITE_LIMIT: Duration = Duration::from_secs(5);
const READ_LIMIT: Duration = Duration::from_secs(30);
/// Just below the size at which PostgreSQL compresses a row.
const PADDING_BYTES: usize = 1_900;

struct Session {
    client: Client,
    runtime: Runtime,
}

impl Session {
    fn open(host: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let settings = format!("host={host} port={PORT} user=chaos dbname=postgres");
        let client = runtime.block_on(async {
            let connecting = tokio_postgres::connect(&settings, NoTls);
            let (client, connection) = timeout(WRITE_LIMIT, connecting).await??;
            prism_spawn::task(connection);
            anyhow::Ok(client)
        })?;
        Ok(Self { client, runtime })
    }

    fn query(&self, sql: &str, limit: Duration) -> Result<Vec<SimpleQueryMessage>> {
        let response = async { timeout(limit, self.client.simple_query(sql)).await };
        Ok(self.runtime.block_on(response)??)
    }
}

/// The database's client and its counters.
#[derive(Debug, Default)]
pub struct RowClient {
    pub ledger: Ledger,
    pub failed_writes: AtomicUsize,
    pub disk_errors: AtomicUsize,
    /// Makes rows large, so that the table soon needs more disk space.
    pub pad_rows: AtomicBool,
    /// No row is inserted while another thread holds this lock.
    pub gate: Mutex<()>,
    hosts: Vec<String>,
    sessions: AtomicUsize,
    last_error: Mutex<String>,
}

impl RowClient {
    pub fn new(hosts: Vec<String>) -> Self {
        Self {
            hosts,
            ..Self::default()
        }
    }

    fn connect(&self) -> Result<Session> {
        let turn = self.sessions.fetch_add(1, Ordering::Relaxed);
        Session::open(&self.hosts[turn % self.hosts.len()])
    }

    pub fn create_table(&self) -> Result<()> {
        let sql = "CREATE TABLE IF NOT EXISTS writes (number bigint, content text, padding text)";
        self.connect()?.query(sql, READ_LIMIT).map(drop)
    }

    /// Inserts rows until `stop` is set, and reconnects through the next server after each error.
    pub fn write_until(&self, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            if let Err(error) = self.write_in_session(stop) {
                let code = error.downcast_ref().and_then(tokio_postgres::Error::code);
                if code == Some(&SqlState::DISK_FULL) {
                    self.disk_errors.fetch_add(1, Ordering::Relaxed);
                }
                self.failed_writes.fetch_add(1, Ordering::Relaxed);
                *self.last_error.lock() = format!("{error:#}");
                std::thread::sleep(Duration::from_millis(200));
            }
        }
    }

    fn write_in_session(&self, stop: &AtomicBool) -> Result<()> {
        let session = self.connect()?;
        while !stop.load(Ordering::Relaxed) {
            let padding = PADDING_BYTES * usize::from(self.pad_rows.load(Ordering::Relaxed));
            self.ledger.write(|number, content| {
                let _open = self.gate.lock();
                let sql = format!(
                    "INSERT INTO writes VALUES ({number}, '{content}', repeat('x', {padding}))"
                );
                session.query(&sql, WRITE_LIMIT).map(drop)
            })?;
            std::thread::sleep(Duration::from_millis(30));
        }
        Ok(())
    }

    pub fn last_error(&self) -> String {
        self.last_error.lock().clone()
    }

    /// Returns the number and content of every row.
    pub fn read(&self) -> Result<Vec<(u64, String)>> {
        let mut rows = Vec::new();
        for message in self
            .connect()?
            .query("SELECT number, content FROM writes", READ_LIMIT)?
        {
            if let SimpleQueryMessage::Row(row) = message {
                let number = row.get(0).context("a row has no number")?.parse()?;
                rows.push((number, row.get(1).unwrap_or_default().to_owned()));
            }
        }
        Ok(rows)
    }
}
