//! Connects the database of disk keys to the log and the directory, and handles its faults.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prism_background::LoopRunner;
use prism_store_disk::{DatabaseFault, DatabaseOwner, TieredTable};
use prism_types::ConditionKind;

use crate::disk::{Disk, StoreDamage, fatal};
use crate::log::Log;
use crate::raft::Membership;
use crate::{Config, rebuild};

/// The pause between two scrubs. The first starts with the store.
const SCRUB_INTERVAL: Duration = Duration::from_hours(24);

#[derive(Debug)]
pub(crate) struct DatabaseHooks {
    disk: Disk,
    server: u64,
    on_damage: fn(&StoreDamage),
    /// Set once the log is open, which is before the first flush.
    log: OnceLock<Log>,
    has_peers: AtomicBool,
}

impl DatabaseHooks {
    pub fn new(config: &Config, disk: &Disk) -> Arc<Self> {
        Arc::new(Self {
            disk: disk.clone(),
            server: config.server,
            on_damage: config.on_damage,
            log: OnceLock::new(),
            has_peers: AtomicBool::new(false),
        })
    }

    pub fn set_log(&self, log: &Log) {
        self.log.get_or_init(|| log.clone());
    }

    pub fn set_membership(&self, membership: &Membership) {
        let has_peers = rebuild::has_peers(membership, self.server);
        self.has_peers.store(has_peers, Relaxed);
    }
}

impl DatabaseOwner for DatabaseHooks {
    fn on_fault(&self, fault: &DatabaseFault) {
        match fault {
            // An interrupted flush loses nothing, and the next start finds any other fault again.
            _ if self.disk.space.is_closed() => {}
            DatabaseFault::Closed => {}
            DatabaseFault::Unwritable { path, source } => fatal("write", path, source),
            DatabaseFault::Damaged { path, why } => {
                let can_rebuild = self.has_peers.load(Relaxed);
                if can_rebuild {
                    rebuild::record_damage(&self.disk, why);
                }
                (self.on_damage)(&StoreDamage {
                    path: path.clone(),
                    why: why.clone(),
                    can_rebuild,
                });
            }
        }
    }

    fn wait_for_log(&self) -> bool {
        self.log.get().is_some_and(Log::wait_until_written)
    }

    fn wait_for_space(
        &self,
        path: &Path,
        retry: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        self.disk.space.retry_while_full(path, retry)
    }
}

/// Reads the database regularly. A follower would otherwise find damage only once it leads.
pub(crate) async fn scrub_loop(tiered: Arc<TieredTable>) {
    let key = ConditionKind::NodeMaintenance.of("database check");
    let runner = LoopRunner::on_node(key).every(SCRUB_INTERVAL);
    let mut runner = runner.late_after(SCRUB_INTERVAL);
    loop {
        runner.round_infallible(tiered.scrub()).await;
        runner.pause().await;
    }
}
