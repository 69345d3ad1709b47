//! Loads a store's directory: the snapshot, the database under it and the log after it.

use std::sync::Arc;

use prism_store::Table;
use prism_store_disk::{DatabaseHome, LoadedTable, TieredTable};

use crate::database::DatabaseHooks;
use crate::disk::{self, DirLock, Disk, SNAPSHOT_FILE};
use crate::log::{self, Log};
use crate::machine::StateMachine;
use crate::rebuild::{self, RebuildProgress};
use crate::revert_guard::TermStarts;
use crate::snapshot::{self, OpenSnapshot, Snapshots};
use crate::{Config, OpenError};

/// The purpose for which a store is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenMode {
    Serve,
    /// Neither converts the store nor starts a rebuild, so that an earlier version can still start on it.
    Inspect,
}

/// The storage loaded from disk, before Raft starts.
pub struct OpenedStorage {
    #[doc(hidden)]
    pub lock: Arc<DirLock>,
    #[doc(hidden)]
    pub log: Log,
    #[doc(hidden)]
    pub machine: StateMachine,
    pub(crate) rebuild: Arc<RebuildProgress>,
    /// Whether the database was made from the snapshot, and no snapshot names it.
    pub(crate) has_temporary_database: bool,
}

prism_types::opaque_debug!(OpenedStorage);

/// A locked directory that is being loaded.
struct StorageLoader<'a> {
    config: &'a Config,
    mode: OpenMode,
    disk: Disk,
    hooks: Arc<DatabaseHooks>,
    home: DatabaseHome,
}

impl OpenedStorage {
    #[doc(hidden)]
    pub fn read(config: &Config, sync: disk::SyncFn) -> Result<Self, OpenError> {
        Self::read_for(OpenMode::Serve, config, sync)
    }

    pub(crate) fn read_for(
        mode: OpenMode,
        config: &Config,
        sync: disk::SyncFn,
    ) -> Result<Self, OpenError> {
        let disk = Disk::open(config, sync)?;
        snapshot::remove_temp_files(&disk)?;
        disk::prepare(&disk, config.server)?;
        let hooks = DatabaseHooks::new(config, &disk);
        let home = DatabaseHome {
            dir: config.dir.clone(),
            limits: config.disk_limits,
            owner: hooks.clone(),
        };
        let loader = StorageLoader {
            config,
            mode,
            disk,
            hooks,
            home,
        };
        match loader.load() {
            Err(damage @ OpenError::Database { .. }) if mode == OpenMode::Serve => {
                loader.start_rebuild(damage)?;
                loader.load()
            }
            loaded => loaded,
        }
    }

    /// Checks, once the whole log is applied, that the database has nothing that the log lacks.
    pub(crate) fn check_replay(tiered: &TieredTable) -> Result<(), OpenError> {
        let replayed = tiered.table().status(false).revision;
        match tiered.table().disk().map(|disk| disk.stamp()) {
            Some(stamp) if stamp.revision > replayed => Err(OpenError::Database {
                path: tiered.home().path(stamp.id),
                why: format!(
                    "it has revision {}, but the log beside it ends at {replayed}",
                    stamp.revision
                ),
            }),
            _ => Ok(()),
        }
    }
}

impl StorageLoader<'_> {
    fn load_table(&self, snapshot: Option<&mut OpenSnapshot>) -> Result<LoadedTable, OpenError> {
        let Some(snapshot) = snapshot else {
            return Ok(Table::new(self.config.window).into());
        };
        if let Some(stamp) = snapshot.database
            && self.mode == OpenMode::Serve
            && let Some(why) = rebuild::recorded_damage(&self.disk)
        {
            let path = self.home.path(stamp.id);
            return Err(OpenError::Database { path, why });
        }
        snapshot.load(&self.home, self.config.window)
    }

    fn load(&self) -> Result<OpenedStorage, OpenError> {
        let Self { config, disk, .. } = self;
        let rebuild = RebuildProgress::open(disk, &self.home)?;
        let mut snapshot = OpenSnapshot::open(&disk.path(SNAPSHOT_FILE))?;
        let unnamed = self.home.databases();
        let loaded = self.load_table(snapshot.as_mut())?;
        let head = snapshot.as_ref().map(|it| &it.head);
        let last = head.and_then(|head| head.last);
        let log = log::recover(config, disk, last)?;
        self.hooks.set_log(&log);
        // The snapshot and the log are intact, so no other database in the directory is needed.
        let named = snapshot.as_ref().and_then(|it| it.database);
        self.home.remove_listed(unnamed, named)?;
        let mut has_temporary_database = loaded.has_new_database();
        let tiered = TieredTable::new(self.home.clone(), loaded);
        let mut machine = StateMachine {
            table: Arc::clone(tiered.table()),
            log: log.clone(),
            snapshots: Snapshots::new(disk, tiered, snapshot.as_ref()),
            hooks: Arc::clone(&self.hooks),
            term_starts: Arc::new(TermStarts::open(&config.dir)),
            window: config.window,
            applied: last,
            membership: Default::default(),
        };
        if let Some(head) = head {
            machine.set_membership(head.membership.clone());
        }
        if self.mode == OpenMode::Serve {
            rebuild::forget_damage(disk)?;
            if std::mem::take(&mut has_temporary_database) {
                let written = machine.snapshots.write(&machine.pin());
                written.map_err(OpenError::io("write", &disk.path(SNAPSHOT_FILE)))?;
            }
        }
        Ok(OpenedStorage {
            lock: Arc::clone(&disk.lock),
            log,
            machine,
            rebuild,
            has_temporary_database,
        })
    }

    /// Returns `damage` if no other server can supply the state.
    fn start_rebuild(&self, damage: OpenError) -> Result<(), OpenError> {
        let Some(OpenSnapshot { head, .. }) = OpenSnapshot::open(&self.disk.path(SNAPSHOT_FILE))?
        else {
            return Err(damage);
        };
        let log = log::recover(self.config, &self.disk, head.last)?;
        let (last, newer) = (log.last().max(head.last), log.membership_after(head.last));
        log.stop_blocking();
        let newer = newer.map_err(OpenError::io("read", &self.disk.log_dir()))?;
        let membership = newer.unwrap_or(head.membership);
        let has_peers = rebuild::has_peers(&membership, self.config.server);
        let (Some(last), OpenError::Database { path, why }) = (last.filter(|_| has_peers), &damage)
        else {
            rebuild::forget_damage(&self.disk)?;
            self.disk.lock.release();
            return Err(damage);
        };
        tracing::error!(
            "{} is damaged: {why}; this server is rebuilding its store from the other servers",
            path.display()
        );
        rebuild::start(&self.disk, last, &membership)
    }
}
