//! The local database that holds the mirror's disk keys. It only caches etcd, so every start builds a new one.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use prism_store_disk::{DatabaseFault, DatabaseHome, DatabaseOwner, DiskLimits};
use tokio::sync::watch;

use crate::engine::Engine;
use crate::{Config, OpenError};

/// Receives the first fault of the database.
pub type FaultReceiver = watch::Receiver<Option<DatabaseFault>>;

#[derive(Debug)]
struct FaultSender(watch::Sender<Option<DatabaseFault>>);

impl DatabaseOwner for FaultSender {
    fn on_fault(&self, fault: &DatabaseFault) {
        self.0.send_replace(Some(fault.clone()));
    }
}

/// Creates the configured directory, and removes the databases of earlier processes. Blocks.
pub fn prepare_home(config: &Config) -> Result<(DatabaseHome, FaultReceiver), DatabaseFault> {
    let (sender, faults) = watch::channel(None);
    let mut home = DatabaseHome {
        dir: config.database_dir.clone().unwrap_or_default(),
        limits: config.disk_limits,
        owner: Arc::new(FaultSender(sender)),
    };
    if config.database_dir.is_none() {
        home.limits = DiskLimits {
            flush_bytes: usize::MAX,
            backlog_bytes: usize::MAX,
            ..home.limits
        };
        return Ok((home, faults));
    }
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&home.dir);
    created.map_err(|error| DatabaseFault::Unwritable {
        path: home.dir.clone(),
        source: Arc::new(error),
    })?;
    home.remove_databases(None)?;
    Ok((home, faults))
}

/// Runs work on the database's files outside the runtime's threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DatabaseFault> + Send + 'static,
) -> Result<T, OpenError> {
    let done = prism_spawn::blocking(work).await;
    Ok(done.unwrap_or(Err(DatabaseFault::Closed))?)
}

/// Stops the store at the first fault of its database, because its disk keys cannot be read any more.
pub(crate) async fn stop_on_fault(engine: Arc<Engine>, mut faults: FaultReceiver) {
    let fault = faults.wait_for(Option::is_some).await.ok();
    if let Some(fault) = fault.and_then(|fault| fault.clone()) {
        engine.mirror.stop(format!(
            "{fault}; nothing is lost, because the next start rebuilds that file from etcd"
        ));
    }
}
