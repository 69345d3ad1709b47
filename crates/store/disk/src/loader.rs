//! Builds a table from a stream of keys, in bounded memory.

use prism_store::{DatabaseStamp, HistoryLimits, Key, Revision, Table, Value};
use prism_types::Fence;

use crate::database::RecordDatabase;
use crate::{DatabaseFault, DatabaseHome};

/// A table and its database, before they are in use. Dropping it deletes a new database.
#[derive(Debug)]
pub struct LoadedTable {
    pub(crate) table: Table,
    pub(crate) database: Option<RecordDatabase>,
}

impl From<Table> for LoadedTable {
    /// The table must have no database, and should be empty of disk keys.
    fn from(mut table: Table) -> Self {
        table.enable_flushes(None);
        let database = None;
        Self { table, database }
    }
}

impl LoadedTable {
    /// Whether the keys were too many for memory, so that loading them created a database.
    pub fn has_new_database(&self) -> bool {
        self.database.as_ref().is_some_and(|it| !it.is_kept)
    }
}

/// Fills a table at one revision.
#[derive(Debug)]
pub struct TableLoader {
    home: DatabaseHome,
    loaded: LoadedTable,
}

impl TableLoader {
    /// Starts with an empty table. Disk keys go into a new database once there are enough of them.
    pub fn new(
        home: &DatabaseHome,
        window: HistoryLimits,
        revision: Revision,
        fence: Fence,
    ) -> Self {
        Self {
            home: home.clone(),
            loaded: Table::restored(window, revision, fence).into(),
        }
    }

    /// Puts the table over an existing database. Call this before [`TableLoader::load`].
    ///
    /// # Errors
    /// [`DatabaseFault::Damaged`] if the file is missing, corrupt, older than `stamp` or of another store.
    pub fn open_database(&mut self, stamp: DatabaseStamp) -> Result<(), DatabaseFault> {
        let (database, view) = RecordDatabase::open(&self.home, stamp)?;
        self.loaded.table.enable_flushes(Some(view));
        self.loaded.database = Some(database);
        Ok(())
    }

    /// Sets a key, or removes it. Keys may come in any order, and the last call for a key wins.
    ///
    /// # Errors
    /// Fails if the new database cannot be written.
    pub fn load(
        &mut self,
        key: Key,
        value: Option<Value>,
        revision: Revision,
    ) -> Result<(), DatabaseFault> {
        let table = &mut self.loaded.table;
        table.load_version(&key, value.as_ref(), revision);
        if table.backlog_bytes() >= self.home.limits.flush_bytes && table.disk_revision().is_none()
        {
            self.spill()?;
        }
        Ok(())
    }

    fn spill(&mut self) -> Result<(), DatabaseFault> {
        let LoadedTable { table, database } = &mut self.loaded;
        let database = match database {
            Some(database) => database,
            None => database.insert(RecordDatabase::create(&self.home)?),
        };
        database.write(&table.take_disk_keys(), table.revision())
    }

    /// Returns the table. Its database, if any, is durable.
    ///
    /// # Errors
    /// Fails if the new database cannot be written.
    pub fn finish(mut self) -> Result<LoadedTable, DatabaseFault> {
        if self.loaded.has_new_database() {
            self.spill()?;
            let view = self.loaded.database.as_ref().map(RecordDatabase::view);
            self.loaded.table.enable_flushes(view.transpose()?);
        }
        Ok(self.loaded)
    }
}
