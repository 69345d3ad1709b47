//! Decides when to take a snapshot, and how much of the log to purge afterwards.
//!
//! A follower that lacks a purged entry must receive the whole database. A store with a database
//! therefore keeps some log behind its snapshot, though never more than the database's size or half
//! of the free disk space.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;

use super::Snapshots;
use crate::log::Log;
use crate::raft::Raft;

/// For a follower that lags or is receiving a snapshot, the leader keeps up to this many times the
/// configured size of the log.
const LAGGING_FACTOR: u64 = 16;

fn kept_bytes_max(snapshots: &Snapshots) -> u64 {
    let disk = rustix::fs::statvfs(&snapshots.tiered.home().dir);
    let free = disk.map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    snapshots.tiered.database_bytes().min(free / 2)
}

/// The first entry to keep, given that the snapshot holds all entries before `snapshot_end`.
fn first_kept(raft: &Raft, log: &Log, snapshot_end: u64, log_bytes: u64, kept_max: u64) -> u64 {
    let metrics = raft.metrics().borrow_watched().clone();
    let servers = metrics.membership_config.membership().nodes().count();
    if kept_max == 0 || servers < 2 {
        return snapshot_end;
    }
    let followers = metrics.replication.into_iter().flatten();
    let needed = followers.map(|(_, matched)| matched.map_or(0, |id| id.index + 1));
    let start_of_last = |bytes: u64| log.start_of_last(bytes.min(kept_max));
    let wanted = needed.fold(start_of_last(log_bytes), u64::min);
    let allowed = start_of_last(log_bytes.saturating_mul(LAGGING_FACTOR));
    wanted.max(allowed).min(snapshot_end)
}

/// Takes a snapshot whenever the log after the last one exceeds its size limit, and purges the log.
pub(crate) async fn snapshot_loop(raft: Raft, log: Log, snapshots: Arc<Snapshots>, log_bytes: u64) {
    let mut progress = raft.watch_snapshot_progress();
    loop {
        let last = snapshots.meta().and_then(|meta| meta.last_log_id);
        let end = last.map_or(0, |id| id.index + 1);
        let kept = first_kept(&raft, &log, end, log_bytes, kept_bytes_max(&snapshots));
        if let Some(upto) = kept.checked_sub(1)
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        let limit = log_bytes.max(snapshots.bytes().saturating_mul(2));
        log.set_limit(limit, end);
        log.wait_until_over_limit().await;
        let is_current = snapshots.meta().and_then(|meta| meta.last_log_id) == last;
        if !is_current || log.bytes_from(end) <= limit {
            continue;
        }
        log.set_limit(u64::MAX, end);
        let before = progress.get();
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        if progress.wait_until(|now| *now > before).await.is_err() {
            return;
        }
    }
}
