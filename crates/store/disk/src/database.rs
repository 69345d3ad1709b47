//! Creates, opens and writes the redb database of one table.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::sync::Arc;

use prism_failpoints::point;
use prism_store::{DatabaseStamp, DiskView, DiskWrite, Revision};
use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};

use crate::checked_file::CheckedFile;
use crate::fault::DatabaseHealth;
use crate::home::remove_file;
use crate::view::{DatabaseView, StoredBytes, encode};
use crate::{DatabaseFault, DatabaseHome};

const KEYS: TableDefinition<'_, StoredBytes, StoredBytes> = TableDefinition::new("keys");
const REVISION: TableDefinition<'_, (), u64> = TableDefinition::new("revision");
/// Number of sorted writes that are tried as one run of new keys.
const RUN_WRITES: usize = 128;

type KeyTable<'a> = redb::Table<'a, StoredBytes, StoredBytes>;

/// An open database. Dropping it closes it, and deletes the file unless a table has used it.
#[derive(Debug)]
pub(crate) struct RecordDatabase {
    redb: Option<redb::Database>,
    id: u64,
    pub health: Arc<DatabaseHealth>,
    pub is_kept: bool,
}

impl RecordDatabase {
    pub fn create(home: &DatabaseHome) -> Result<Self, DatabaseFault> {
        let id = RandomState::new().hash_one(std::time::SystemTime::now());
        let mut database = Self::closed(home, id, false);
        let health = Arc::clone(&database.health);
        let mut file = None;
        let mut create = || {
            file = Some(File::create_new(&health.path)?);
            Ok(())
        };
        let created = point!("database.before_create")
            .and_then(|()| health.owner.wait_for_space(&health.path, &mut create))
            .and_then(|()| prism_fs::sync(&home.dir))
            .and_then(|()| file.ok_or_else(|| io::Error::from(ErrorKind::NotFound)));
        database.start(home, created.map_err(|error| health.unwritable(error))?)?;
        Ok(database)
    }

    /// Opens the database of `stamp`, and checks that it has at least that revision.
    pub fn open(
        home: &DatabaseHome,
        stamp: DatabaseStamp,
    ) -> Result<(Self, Arc<dyn DiskView>), DatabaseFault> {
        let mut database = Self::closed(home, stamp.id, true);
        let health = Arc::clone(&database.health);
        let file = File::options().read(true).write(true).open(&health.path);
        let file = file.map_err(|error| match error.kind() {
            ErrorKind::NotFound => health.damaged("the file is missing"),
            _ => health.unwritable(error),
        })?;
        // redb would take an empty file for a new database. It has no tables then, and no view.
        database.start(home, file)?;
        let view = database.view()?;
        let (found, needed) = (view.stamp().revision, stamp.revision);
        if found < needed {
            let why = format!("it is an old copy with revision {found}, but {needed} was written");
            return Err(health.damaged(why));
        }
        Ok((database, view))
    }

    fn closed(home: &DatabaseHome, id: u64, is_kept: bool) -> Self {
        Self {
            redb: None,
            id,
            health: DatabaseHealth::new(home.path(id), Arc::clone(&home.owner)),
            is_kept,
        }
    }

    fn start(&mut self, home: &DatabaseHome, file: File) -> Result<(), DatabaseFault> {
        let file = CheckedFile::new(file, self.id, Arc::clone(&self.health));
        let mut builder = redb::Builder::new();
        builder.set_cache_size(home.limits.cache_bytes);
        let opened = || Ok(builder.create_with_backend(file)?);
        self.redb = Some(self.health.guard(opened)?);
        Ok(())
    }

    fn redb(&self) -> Result<&redb::Database, redb::Error> {
        self.redb.as_ref().ok_or(redb::Error::DatabaseClosed)
    }

    /// Applies sorted writes in one transaction, and returns once they are durable.
    pub fn write(&self, writes: &[DiskWrite], revision: Revision) -> Result<(), DatabaseFault> {
        let pass = |failpoint: io::Result<()>| {
            failpoint.map_err(|error| {
                self.health.unwritable(error);
                redb::Error::PreviousIo
            })
        };
        let before_write = point!("database.before_write");
        let transaction = self.health.guard(|| {
            pass(before_write)?;
            let mut transaction = self.redb()?.begin_write()?;
            // Saves the allocator's state, so that a start after a crash need not scan the file.
            transaction.set_quick_repair(true);
            let mut table = transaction.open_table(KEYS)?;
            for run in writes.chunks(RUN_WRITES) {
                write_run(&mut table, run)?;
            }
            drop(table);
            transaction.open_table(REVISION)?.insert((), revision.0)?;
            Ok(transaction)
        })?;
        // Outside the guard, which would take an injected panic for damage.
        let before_commit = point!("database.before_commit");
        self.health.guard(|| {
            pass(before_commit)?;
            Ok(transaction.commit()?)
        })?;
        let after_commit = point!("database.after_commit");
        self.health.guard(|| pass(after_commit))
    }

    pub fn view(&self) -> Result<Arc<dyn DiskView>, DatabaseFault> {
        let view = self.health.guard(|| {
            let transaction = self.redb()?.begin_read()?;
            let revision = transaction
                .open_table(REVISION)?
                .get(())?
                .map(|it| it.value());
            let missing = || redb::Error::Corrupted("it has no revision".to_owned());
            let (id, revision) = (self.id, Revision(revision.ok_or_else(missing)?));
            let table = transaction.open_table(KEYS)?;
            Ok(DatabaseView {
                keys: table.len()? as usize,
                table,
                stamp: DatabaseStamp { id, revision },
                health: Arc::clone(&self.health),
            })
        })?;
        Ok(Arc::new(view))
    }
}

/// Writes a run of new keys through a cursor, which is faster and fills the pages.
fn write_run(table: &mut KeyTable<'_>, run: &[DiskWrite]) -> Result<(), redb::Error> {
    let mut stored = Vec::new();
    if let [first, .., last] = run
        && run.len() == RUN_WRITES
        && table.range(first.key()..=last.key())?.next().is_none()
    {
        let mut cursor = table.lower_bound_mut(Bound::Included(first.key()))?;
        for write in run {
            if let Some(value) = write.value() {
                encode(value, write.revision(), &mut stored);
                cursor.insert_before(write.key(), stored.as_slice())?;
            }
        }
        return Ok(cursor.close()?);
    }
    for write in run {
        match write.value() {
            Some(value) => {
                encode(value, write.revision(), &mut stored);
                table.insert(write.key(), stored.as_slice())?;
            }
            None => drop(table.remove(write.key())?),
        }
    }
    Ok(())
}

impl Drop for RecordDatabase {
    fn drop(&mut self) {
        self.health.set_in_use(false);
        let redb = std::panic::AssertUnwindSafe(self.redb.take());
        // Every commit is durable, so a failure to close loses nothing.
        let _ = std::panic::catch_unwind(move || drop(redb));
        self.health.fail(DatabaseFault::Closed);
        if !self.is_kept {
            // The next start removes a file that remains.
            let _ = remove_file(&self.health.path);
        }
    }
}
