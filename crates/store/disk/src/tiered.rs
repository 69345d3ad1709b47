//! A shared table whose disk keys move into a database in the background.

use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prism_store::{Key, KeyOrder, KeyRange, SharedTable};
use tokio::sync::Notify;

use crate::database::RecordDatabase;
use crate::{DatabaseFault, DatabaseHome, LoadedTable};

/// The longest that one commit waits for a flush. Commits slow down instead of stopping, so that
/// leases are still renewed while a large backlog is written.
const BACKLOG_WAIT_MAX: Duration = Duration::from_millis(500);
/// Bytes of keys and values that one step of a scrub reads, and the pause after it.
const SCRUB_STEP_BYTES: usize = 256 << 10;
const SCRUB_PAUSE: Duration = Duration::from_millis(50);

/// A table in memory and the database under it.
#[derive(Debug)]
pub struct TieredTable {
    table: Arc<SharedTable>,
    /// Locked for the whole of a flush.
    database: Mutex<Option<RecordDatabase>>,
    /// Set while a flush runs, and permanently after a fault.
    is_flushing: AtomicBool,
    is_closed: AtomicBool,
    flushed: Notify,
    home: DatabaseHome,
}

/// The database of a table that was replaced. Dropping it keeps the file.
#[derive(Debug)]
#[must_use = "the file stays until it is removed"]
pub struct RetiredDatabase(Option<RecordDatabase>);

impl RetiredDatabase {
    /// Deletes the file.
    pub fn remove(mut self) {
        if let Some(database) = &mut self.0 {
            database.is_kept = false;
        }
    }
}

fn put_in_use(mut database: RecordDatabase) -> RecordDatabase {
    database.is_kept = true;
    database.health.set_in_use(true);
    database
}

impl TieredTable {
    /// Shares a table.
    pub fn new(home: DatabaseHome, loaded: LoadedTable) -> Arc<Self> {
        Arc::new(Self {
            table: SharedTable::new(loaded.table),
            database: Mutex::new(loaded.database.map(put_in_use)),
            is_flushing: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            flushed: Notify::new(),
            home,
        })
    }

    /// The table, for commits and reads.
    pub fn table(&self) -> &Arc<SharedTable> {
        &self.table
    }

    /// The directory, limits and owner.
    pub fn home(&self) -> &DatabaseHome {
        &self.home
    }

    /// Disk space in bytes that the databases in the directory use.
    pub fn database_bytes(&self) -> u64 {
        let files = self.home.databases().into_iter();
        let files = files.filter_map(|path| path.metadata().ok());
        files.map(|metadata| metadata.blocks() * 512).sum()
    }

    /// Whether more disk keys wait for a flush than the limit allows.
    pub fn is_behind(&self) -> bool {
        self.table.backlog_bytes() > self.home.limits.backlog_bytes
    }

    /// Starts a flush if one is due, and waits briefly for it if the backlog is over its limit.
    /// Call this after each commit.
    pub async fn make_room(self: &Arc<Self>) {
        if self.table.backlog_bytes() < self.home.limits.flush_bytes {
            return;
        }
        let flushed = self.flushed.notified();
        if !self.is_flushing.swap(true, Ordering::AcqRel) {
            let tiered = Arc::clone(self);
            drop(prism_spawn::blocking(move || tiered.flush_while_due()));
        }
        if self.is_behind() {
            let _timed_out = tokio::time::timeout(BACKLOG_WAIT_MAX, flushed).await;
        }
    }

    fn flush_while_due(&self) {
        while self.table.backlog_bytes() >= self.home.limits.flush_bytes {
            let flushed = catch_unwind(AssertUnwindSafe(|| self.flush()));
            self.flushed.notify_waiters();
            match flushed {
                Ok(Ok(true)) => {}
                Ok(Ok(false)) => break,
                Ok(Err(_reported)) => return,
                Err(_) => {
                    let path = self.home.dir.clone();
                    let source = Arc::new(std::io::Error::other("the flush has panicked"));
                    return (self.home.owner).on_fault(&DatabaseFault::Unwritable { path, source });
                }
            }
        }
        self.is_flushing.store(false, Ordering::Release);
    }

    /// Brings the database to the oldest readable revision, and drops the written keys from
    /// memory. Returns false if there was nothing to do. Blocks.
    ///
    /// # Errors
    /// Returns the database's fault, which the owner has received too.
    pub fn flush(&self) -> Result<bool, DatabaseFault> {
        let mut slot = self.database.lock();
        if self.is_closed.load(Ordering::Acquire) {
            return Err(DatabaseFault::Closed);
        }
        let Ok(Some(flush)) = self.table.start_flush() else {
            return Ok(false);
        };
        if !self.home.owner.wait_for_log() {
            return Ok(false);
        }
        let database = match &mut *slot {
            Some(database) => database,
            None => {
                let created = RecordDatabase::create(&self.home);
                let created = created.inspect_err(|fault| self.home.owner.on_fault(fault))?;
                slot.insert(put_in_use(created))
            }
        };
        database.write(&flush.writes, flush.revision)?;
        self.table.finish_flush(&flush, database.view()?);
        Ok(true)
    }

    /// Reads the whole database slowly, so that the owner learns of damage before a record is needed.
    pub async fn scrub(&self) {
        let mut next = Some(Key::default());
        while let (Some(start), Some(disk)) = (next, self.table.disk()) {
            let step = prism_spawn::blocking(move || {
                let (range, mut bytes, mut next) = (KeyRange { start, end: None }, 0, None);
                let scanned = disk.scan(&range, KeyOrder::Ascending, &mut |key, value, _| {
                    if bytes >= SCRUB_STEP_BYTES {
                        next = Some(Key::from(key));
                        return ControlFlow::Break(());
                    }
                    bytes += key.len() + value.len();
                    ControlFlow::Continue(())
                });
                scanned.ok().and(next)
            });
            next = step.await.ok().flatten();
            tokio::time::sleep(SCRUB_PAUSE).await;
        }
    }

    /// Replaces the table and its database. Reads through older pins fail afterwards. Blocks until
    /// a running flush has finished.
    pub fn replace(&self, loaded: LoadedTable) -> RetiredDatabase {
        let mut slot = self.database.lock();
        let LoadedTable { table, database } = loaded;
        let retired = std::mem::replace(&mut *slot, database.map(put_in_use));
        if let Some(retired) = &retired {
            retired.health.set_in_use(false);
        }
        drop(self.table.update(|it| std::mem::replace(it, table)));
        RetiredDatabase(retired)
    }

    /// Closes the database. Blocks until a running flush has finished.
    pub fn close(&self) {
        drop(self.retire());
    }

    /// Like [`TieredTable::close`], but lets the caller remove the database.
    pub fn retire(&self) -> RetiredDatabase {
        self.is_closed.store(true, Ordering::Release);
        RetiredDatabase(self.database.lock().take())
    }
}
