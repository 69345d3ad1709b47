//! Recovers from lost quorum by making a stopped server the only voter. Every entry in its log
//! becomes committed; entries that it never received are lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::SystemTime;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::vote::RaftLeaderId;
use openraft::{BasicNode, EntryPayload, RaftLogReader};
use prism_store::{Batch, BoxFuture, Item, KeyOrder, KeyRange, SnapshotPin, StoreError};
use prism_types::Fence;

use crate::command::{Command, Proposal, Write};
use crate::peers::Server;
use crate::raft::{Entry, LeaderId, LogId, Membership, Vote};
use crate::storage::{OpenMode, OpenedStorage};
use crate::{Config, OpenError, disk};

/// Number of log entries per read during replay.
const REPLAY_BATCH_SIZE: u64 = 64;
/// Number of items per range read.
const PAGE_SIZE: usize = 1024;

/// A stopped store. Its directory is locked until this is dropped or [`OfflineStore::recover`] returns.
pub struct OfflineStore {
    opened: OpenedStorage,
    membership: Membership,
    server: u64,
    vote: Vote,
    last: LogId,
    /// Index of the last entry known to be committed.
    committed: u64,
    last_modified: Option<SystemTime>,
    path: std::path::PathBuf,
}

prism_types::opaque_debug!(OfflineStore, server, last);

/// Opens this server's stopped store for inspection. The only change to its data is that a torn
/// write at the end of the log is truncated. Must be called on a Tokio runtime.
///
/// # Errors
/// Fails if the store is missing, in use, corrupt, owned by another server or written by a newer version.
pub fn open_offline(dir: &Path, server: u64) -> BoxFuture<'_, Result<OfflineStore, OpenError>> {
    Box::pin(async move {
        let format = dir.join("format");
        if !format.exists() {
            let missing = std::io::Error::from(std::io::ErrorKind::NotFound);
            return Err(OpenError::io("find the store's file", &format)(missing));
        }
        let mut config = Config::new(dir);
        config.server = server;
        // The read that finds damage returns it.
        config.on_damage = |_| {};
        let config = config.fit_to_disk();
        let read_config = config.clone();
        let opened = prism_spawn::blocking(move || {
            OpenedStorage::read_for(OpenMode::Inspect, &read_config, disk::sync_file)
        });
        let opened = opened.await.map_err(|e| consensus_error(dir, &e))??;
        let path = config.dir.clone();
        let last_modified = latest_mtime(&path.join("log"));
        let zero_id = LogId {
            leader_id: LeaderId::new(0, 0),
            index: 0,
        };
        let mut store = OfflineStore {
            membership: opened.machine.membership.clone(),
            server,
            vote: Vote {
                leader_id: zero_id.leader_id,
                committed: false,
            },
            last: opened.machine.applied.unwrap_or(zero_id),
            committed: 0,
            last_modified,
            path,
            opened,
        };
        store.replay().await?;
        if let Err(error) = OpenedStorage::check_replay(&store.opened.machine.snapshots.tiered) {
            store.close().await;
            return Err(error);
        }
        Ok(store)
    })
}

fn consensus_error(dir: &Path, reason: &dyn ToString) -> OpenError {
    OpenError::Consensus {
        dir: dir.to_owned(),
        why: reason.to_string(),
    }
}

/// Returns the latest modification time of any file in `dir`.
fn latest_mtime(dir: &Path) -> Option<SystemTime> {
    let files = std::fs::read_dir(dir).ok()?.flatten();
    files
        .filter_map(|file| file.metadata().ok()?.modified().ok())
        .max()
}

impl OfflineStore {
    /// Applies all entries after the snapshot to the table in memory.
    async fn replay(&mut self) -> Result<(), OpenError> {
        let failed = |e: std::io::Error| consensus_error(&self.path, &e);
        let log = &mut self.opened.log;
        if let Some(vote) = log.read_vote().await.map_err(failed)? {
            self.vote = vote;
        }
        let committed = log.read_committed().await.map_err(failed)?;
        self.committed = committed.map_or(0, |id| id.index).max(self.last.index);
        let state = log.get_log_state().await.map_err(failed)?;
        let Some(end) = state.last_log_id else {
            return Ok(());
        };
        let mut next = match self.opened.machine.applied {
            Some(applied) => applied.index + 1,
            None => 0,
        };
        while next <= end.index {
            let upto = (next + REPLAY_BATCH_SIZE).min(end.index + 1);
            let entries = log.limited_get_log_entries(next, upto).await;
            let entries = entries.map_err(failed)?;
            let Some(last) = entries.last() else { break };
            next = last.log_id.index + 1;
            for entry in entries {
                match &entry.payload {
                    EntryPayload::Blank => {}
                    EntryPayload::Normal(proposal) => drop(self.opened.machine.run(&proposal.0)),
                    EntryPayload::Membership(membership) => {
                        self.membership = Membership::new(Some(entry.log_id), membership.clone());
                    }
                }
            }
        }
        self.last = self.last.max(end);
        Ok(())
    }

    /// The servers in the latest locally stored membership.
    pub fn servers(&self) -> Vec<Server> {
        let membership = self.membership.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let servers = membership.nodes().map(|(number, node)| Server {
            number: *number,
            address: node.addr.clone(),
            voter: voters.contains(number),
        });
        servers.collect()
    }

    /// This server's ID.
    pub fn server(&self) -> u64 {
        self.server
    }

    /// The latest term that this server knows of.
    pub fn term(&self) -> u64 {
        self.vote.leader_id.term.max(self.last.leader_id.term)
    }

    /// The term of the last entry in the local log. Logs compare by this first, and then by length.
    pub fn last_term(&self) -> u64 {
        self.last.leader_id.term
    }

    /// Index of the last entry in the local log.
    pub fn last(&self) -> u64 {
        self.last.index
    }

    /// Index of the last entry that this server knew to be committed.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// When the log was last modified, by the local clock.
    pub fn last_modified(&self) -> Option<SystemTime> {
        self.last_modified
    }

    /// Reads the state with all log entries applied, until the store is closed.
    pub fn pin(&self) -> SnapshotPin {
        self.opened.machine.table.pin()
    }

    /// Returns the items under `prefix` in key order, with all log entries applied.
    ///
    /// # Errors
    /// Fails if the database is damaged.
    pub fn items(&self, prefix: &str) -> Result<Vec<Item>, StoreError> {
        let mut range = KeyRange::prefix(prefix);
        let mut all = Vec::new();
        loop {
            let page = self.opened.machine.table.range(&range, None, PAGE_SIZE)?;
            if let Some(last) = page.items.last() {
                range = range.after(&last.key);
            }
            all.extend(page.items);
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Checks that the store has its state, and is not waiting for other servers to send it again.
    ///
    /// # Errors
    /// Fails during a rebuild, when the empty state says nothing about the cluster.
    pub fn check_has_state(&self) -> Result<(), OpenError> {
        let why = "this server has dropped its damaged state, and only another server has it";
        match self.opened.rebuild.is_active() {
            true => Err(consensus_error(&self.path, &why)),
            false => Ok(()),
        }
    }

    /// Reads the whole database, because no other server can repair it after a recovery.
    fn verify(&self) -> BoxFuture<'static, Result<(), OpenError>> {
        let (has_state, path) = (self.check_has_state(), self.path.clone());
        let disk = self.opened.machine.table.disk();
        Box::pin(async move {
            has_state?;
            let Some(disk) = disk else { return Ok(()) };
            let scanned = prism_spawn::blocking(move || {
                let (all, order) = (KeyRange::all(), KeyOrder::Ascending);
                disk.scan(&all, order, &mut |_, _, _| ControlFlow::Continue(()))
            });
            let scanned = scanned.await.map_err(|e| consensus_error(&path, &e))?;
            scanned
                .map_err(|e| consensus_error(&path, &format!("{e}; recover from another server")))
        })
    }

    /// Makes this server the only voter in a new term, and commits `batch`, which records the
    /// recovery in the cluster state. Both are appended in one write, so recovery can be repeated
    /// after a crash. Unlocks the directory afterwards.
    ///
    /// # Errors
    /// Fails if the database is damaged or the log cannot be written. A disk failure exits the process.
    pub fn recover(mut self, batch: Batch) -> BoxFuture<'static, Result<(), OpenError>> {
        Box::pin(async move {
            if let Err(error) = self.verify().await {
                self.close().await;
                return Err(error);
            }
            // Recovery gives up the committed entries that this server lacks.
            for file in [disk::FLOOR_FILE, disk::TERMS_FILE] {
                let _may_be_missing = std::fs::remove_file(self.path.join(file));
            }
            let term = self.term() + 1;
            let leader = LeaderId::new(term, self.server);
            let fence = self.opened.machine.table.status(false).fence;
            let own_node = self.membership.membership().get_node(&self.server);
            let own_node = own_node.cloned().unwrap_or_else(BasicNode::default);
            let single_voter = openraft::Membership::new(
                vec![BTreeSet::from([self.server])],
                BTreeMap::from([(self.server, own_node)]),
            );
            let single_voter = single_voter.map_err(|e| consensus_error(&self.path, &e))?;
            let mut entries = Vec::new();
            let mut index = self.last.index;
            let mut add = |payload| {
                index += 1;
                let leader_id = leader;
                let log_id = LogId { leader_id, index };
                entries.push(Entry { log_id, payload });
            };
            // Append the batch first. If the write is torn between the two entries, the membership
            // is unchanged and recovery can be repeated.
            if !batch.is_empty() && fence != Fence(0) {
                let command = Command::Commit(vec![Write { fence, batch }]);
                add(EntryPayload::Normal(Proposal(command.into())));
            }
            add(EntryPayload::Membership(single_voter));
            let vote = Vote {
                leader_id: leader,
                committed: false,
            };
            let log = &mut self.opened.log;
            let voted = log.save_vote(&vote).await;
            voted.map_err(|e| consensus_error(&self.path, &e))?;
            let appended = log.blocking_append(entries).await;
            appended.map_err(|e| consensus_error(&self.path, &e))?;
            self.close().await;
            Ok(())
        })
    }

    /// Closes the store without changes and unlocks its directory.
    pub fn close(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let database = self.opened.machine.snapshots.tiered.retire();
            let is_temporary = self.opened.has_temporary_database;
            // Closing cannot fail.
            let _ = prism_spawn::blocking(move || is_temporary.then(|| database.remove())).await;
            self.opened.log.stop().await;
            self.opened.lock.release();
        })
    }
}
