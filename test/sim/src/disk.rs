//! A simulated server disk. Writes are buffered until a sync flushes them all. A crash keeps a prefix of the in-flight writes and
//! tears the last one.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::bugs::Bug;
use crate::log::{Config, Entry, ServerId, Snapshot};
use crate::raft;
use crate::rng::Rng;

/// A disk write.
#[derive(Clone, Debug)]
pub enum Op {
    /// A barrier that writes nothing, for messages that must wait for earlier writes.
    None,
    /// Term and vote.
    Vote(u64, Option<ServerId>),
    /// Writes entries from the given index, replacing all entries at and after it.
    Append(u64, Vec<Entry>),
    /// Stores a snapshot and removes the log entries that it covers.
    Snapshot(Arc<Snapshot>),
    /// The applied log index. Only written by an injected bug.
    Applied(u64),
}

/// A write that is not durable yet.
#[derive(Clone, Debug)]
pub struct Pending {
    /// The write.
    pub op: Op,
    /// Messages to send once the write is durable.
    pub after: Vec<(ServerId, raft::Msg)>,
    /// Term and index of the last entry that this write makes durable.
    pub durable: Option<(u64, u64)>,
}

/// The durable contents of a disk.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// Term and vote.
    pub vote: (u64, Option<ServerId>),
    /// The latest snapshot.
    pub snapshot: Option<Arc<Snapshot>>,
    /// The log entries after the snapshot.
    pub log: Vec<Entry>,
    /// See [`Op::Applied`].
    pub applied: u64,
}

impl Image {
    fn base(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |s| s.index)
    }

    fn apply(&mut self, op: &Op, bug: Option<Bug>) {
        match op {
            Op::None => {}
            Op::Vote(term, vote) => {
                // Even without this write, the log entries carry a term.
                if bug != Some(Bug::VoteNotPersisted) {
                    self.vote = (*term, *vote);
                }
            }
            Op::Append(from, entries) => {
                let keep = usize::try_from(from.saturating_sub(self.base() + 1)).unwrap_or(0);
                self.log.truncate(keep);
                self.log.extend(entries.iter().cloned());
            }
            Op::Snapshot(snapshot) => {
                let base = self.base();
                if snapshot.index <= base {
                    return;
                }
                let upto = usize::try_from(snapshot.index - base).unwrap_or(usize::MAX);
                let matches_log = self
                    .log
                    .get(upto - 1)
                    .is_some_and(|e| e.term == snapshot.term);
                match matches_log {
                    true => drop(self.log.drain(..upto)),
                    false => self.log.clear(),
                }
                self.snapshot = Some(Arc::clone(snapshot));
                self.applied = self.applied.max(snapshot.index);
            }
            Op::Applied(index) => self.applied = *index,
        }
    }
}

/// A disk with a queue of unsynced writes and injectable faults.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The durable contents.
    pub image: Image,
    queue: VecDeque<Pending>,
    in_flight: usize,
    /// Multiplier for sync latency.
    pub slow: u64,
    /// Whether the next sync fails.
    pub fails: bool,
    /// Whether the disk is full, which blocks syncs.
    pub full: bool,
}

/// The damage that a crash did to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashDamage {
    /// Number of writes lost.
    pub lost: usize,
    /// Whether an append was only partly written.
    pub torn: bool,
}

impl Disk {
    /// Creates the disk of one of the cluster's initial servers.
    pub fn bootstrapped(config: Config) -> Self {
        let mut disk = Self::default();
        disk.image.vote = (1, None);
        disk.image.log = vec![Entry::new(1, crate::log::Payload::Config(config))];
        disk
    }

    /// Queues a write. Returns it immediately if it already counts as durable.
    pub fn push(&mut self, write: Pending, bug: Option<Bug>) -> Option<Pending> {
        let idle = self.queue.is_empty() && matches!(write.op, Op::None);
        if idle {
            return Some(write);
        }
        if bug == Some(Bug::SkipFsync) {
            let op = write.op.clone();
            self.queue.push_back(Pending {
                op,
                after: Vec::new(),
                durable: None,
            });
            return Some(write);
        }
        self.queue.push_back(write);
        None
    }

    /// Starts syncing all queued writes and returns the latency. Returns `None` if a sync is in
    /// progress, nothing is queued or the disk is full.
    pub fn start_sync(&mut self, rng: &mut Rng) -> Option<u64> {
        if self.in_flight > 0 || self.queue.is_empty() || self.full {
            return None;
        }
        self.in_flight = self.queue.len();
        let slow = self.slow.max(1);
        Some(rng.within(1, 4) * slow)
    }

    /// Whether no writes are queued.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Completes the sync and returns the writes that are now durable.
    pub fn finish_sync(&mut self, bug: Option<Bug>) -> Vec<Pending> {
        let done: Vec<Pending> = self.queue.drain(..self.in_flight).collect();
        self.in_flight = 0;
        for write in &done {
            self.image.apply(&write.op, bug);
        }
        done
    }

    /// Reports a failed sync's writes as durable without applying them, as a retried fsync does.
    pub fn finish_failed_sync(&mut self) -> Vec<Pending> {
        let done: Vec<Pending> = self.queue.drain(..self.in_flight).collect();
        self.in_flight = 0;
        done
    }

    /// Simulates a power failure or kill. A random prefix of the queued writes becomes durable.
    pub fn crash(&mut self, rng: &mut Rng, bug: Option<Bug>) -> CrashDamage {
        let kept = rng.index(self.queue.len() + 1);
        let mut crashed = CrashDamage {
            lost: self.queue.len() - kept,
            torn: false,
        };
        for write in self.queue.drain(..kept) {
            self.image.apply(&write.op, bug);
        }
        if let Some(Pending {
            op: Op::Append(from, entries),
            ..
        }) = self.queue.front()
        {
            // Checksums let recovery keep the complete entries and drop the torn one.
            let whole = rng.index(entries.len());
            let part = Op::Append(*from, entries[..whole].to_vec());
            self.image.apply(&part, bug);
            crashed.torn = true;
        }
        self.queue.clear();
        self.in_flight = 0;
        crashed
    }
}
