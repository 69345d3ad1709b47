//! Implements openraft's log storage. Appends go to the writer thread; reads use memory or disk.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use tokio::sync::{Notify, mpsc, oneshot};

use super::frame::{self, FRAME_HEADER};
use super::index::{EntryLocation, EntryLookup, Index};
use super::writer::{ActiveSegment, LengthLimit, LogCommand, Writer, lock};
use crate::disk::{Disk, TailFile, WriterPanicGuard};
use crate::raft::{Entry, LogId, Membership, Types, Vote};
use crate::{Config, OpenError};

/// Capacity of the log thread's command queue. Raft keeps far fewer commands in flight.
const QUEUE_CAPACITY: usize = 256;
/// Approximate size limit of one replication batch. A single entry may exceed it.
const REPLICATION_BYTES_MAX: usize = 4 << 20;
/// Entries read at a time while filling a replication batch.
const REPLICATION_READ_ENTRIES: u64 = 16;

/// The log of an open store. Clones share it.
#[derive(Clone)]
pub struct Log {
    commands: mpsc::Sender<LogCommand>,
    index: Arc<Mutex<Index>>,
    length: Arc<LengthLimit>,
}

prism_types::opaque_debug!(Log);

impl Log {
    /// Starts the log thread.
    pub(super) fn start(
        config: &Config,
        disk: &Disk,
        index: Index,
        active: ActiveSegment,
        tail: TailFile,
    ) -> Result<Self, OpenError> {
        let (commands, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let last = index.last;
        let index = Arc::new(Mutex::new(index));
        let length = Arc::new(LengthLimit {
            limit: AtomicU64::new(u64::MAX),
            first: AtomicU64::new(0),
            exceeded: Notify::new(),
        });
        let writer = Writer {
            disk: disk.clone(),
            index: Arc::clone(&index),
            active,
            last,
            tail,
            segment_bytes: config.segment_bytes,
            length: Arc::clone(&length),
            buffer: Vec::new(),
        };
        std::thread::Builder::new()
            .name("prism-log".to_owned())
            .spawn(move || {
                let _panic_guard = WriterPanicGuard("the log");
                writer.run(inbox);
            })
            .map_err(OpenError::io("start the log thread of", &config.dir))?;
        Ok(Self {
            commands,
            index,
            length,
        })
    }

    async fn command(
        &self,
        command: impl FnOnce(oneshot::Sender<()>) -> LogCommand,
    ) -> io::Result<()> {
        let stopped = || io::Error::other("the log has stopped");
        let (done, completion) = oneshot::channel();
        self.commands
            .send(command(done))
            .await
            .map_err(|_| stopped())?;
        completion.await.map_err(|_| stopped())
    }

    /// Stops the log thread after its queued commands.
    pub async fn stop(&self) {
        // An error means that it has ended already.
        let _ = self.command(LogCommand::Stop).await;
    }

    /// Runs a command from outside the runtime. Returns false if the log has stopped.
    fn run_blocking(&self, command: fn(oneshot::Sender<()>) -> LogCommand) -> bool {
        let (done, completion) = oneshot::channel();
        self.commands.blocking_send(command(done)).is_ok() && completion.blocking_recv().is_ok()
    }

    /// Like [`Log::stop`], but blocks.
    pub(crate) fn stop_blocking(&self) {
        self.run_blocking(LogCommand::Stop);
    }

    /// Blocks until all appended entries are durable. Raft applies an entry once a majority has it,
    /// which need not include this server. Returns false if the log has stopped.
    pub(crate) fn wait_until_written(&self) -> bool {
        self.run_blocking(LogCommand::Barrier)
    }

    /// The newest membership in the entries after `after`. Blocks.
    pub(crate) fn membership_after(&self, after: Option<LogId>) -> io::Result<Option<Membership>> {
        let end = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        for index in (end(after)..end(self.last())).rev() {
            let found = lock(&self.index).find(index..index + 1);
            if let Some(entry) = read_all(found)?.pop()
                && let EntryPayload::Membership(membership) = entry.payload
            {
                return Ok(Some(Membership::new(Some(entry.log_id), membership)));
            }
        }
        Ok(None)
    }

    /// Evicts applied entries up to `index` from memory.
    pub(crate) fn applied(&self, index: u64) {
        let evicted = lock(&self.index).applied(index);
        drop(evicted);
    }

    /// Sets the value of [`Log::bytes_from`] above which [`Log::wait_until_over_limit`] returns.
    pub(crate) fn set_limit(&self, bytes: u64, first: u64) {
        self.length.first.store(first, Ordering::Relaxed);
        self.length.limit.store(bytes, Ordering::Relaxed);
    }

    /// Waits until the log is longer than its limit.
    pub(crate) async fn wait_until_over_limit(&self) {
        self.length.exceeded.notified().await;
    }

    /// The saved vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        lock(&self.index).vote
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.index).last
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        lock(&self.index).committed
    }

    /// Bytes of the log on disk, from the segment of the entry `first` on.
    pub(crate) fn bytes_from(&self, first: u64) -> u64 {
        lock(&self.index).bytes_from(first)
    }

    /// The entry at which the last `bytes` of the log start, rounded to whole segments.
    pub(crate) fn start_of_last(&self, bytes: u64) -> u64 {
        lock(&self.index).start_of_last(bytes)
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> std::ops::Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

fn read_entry(file: &File, location: EntryLocation) -> io::Result<Entry> {
    let offset = u64::from(location.offset);
    let mut bytes = vec![0; FRAME_HEADER];
    file.read_exact_at(&mut bytes, offset)?;
    let len = frame::peek(&bytes).map_or(0, |frame| frame.len);
    bytes.resize(FRAME_HEADER + len, 0);
    file.read_exact_at(&mut bytes[FRAME_HEADER..], offset + FRAME_HEADER as u64)?;
    let invalid_data = |why: &str| {
        let why = format!("log segment {} at offset {offset}: {why}", location.segment);
        io::Error::new(io::ErrorKind::InvalidData, why)
    };
    let (frame, body) = frame::decode(&bytes).map_err(invalid_data)?;
    frame::entry(&frame, body).map_err(|why| invalid_data(&why))
}

fn read_all(found: Vec<EntryLookup>) -> io::Result<Vec<Entry>> {
    found
        .into_iter()
        .map(|found| match found {
            EntryLookup::Entry(entry) => Ok(entry),
            EntryLookup::OnDisk(file, location) => read_entry(&file, location),
        })
        .collect()
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let found = lock(&self.index).find(bounds(&range));
        if found
            .iter()
            .all(|found| matches!(found, EntryLookup::Entry(_)))
        {
            return read_all(found);
        }
        prism_spawn::blocking(move || read_all(found))
            .await
            .map_err(io::Error::other)?
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        let mut next = start;
        while next < end && bytes < REPLICATION_BYTES_MAX {
            let step = end.min(next.saturating_add(REPLICATION_READ_ENTRIES));
            let read = self.try_get_log_entries(next..step).await?;
            if read.is_empty() {
                break;
            }
            bytes += read.iter().map(size).sum::<usize>();
            next += read.len() as u64;
            entries.extend(read);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }
}

/// Approximate size of an entry in bytes.
fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.0.bytes(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 256,
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let index = lock(&self.index);
        Ok(LogState {
            last_purged_log_id: index.purged,
            last_log_id: index.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = *vote;
        self.command(|done| LogCommand::Vote(vote, done)).await?;
        lock(&self.index).vote = Some(vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        // Persisted with the next write. An older value is still a valid lower bound.
        lock(&self.index).committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        lock(&self.index).push(&entries);
        let command = LogCommand::Append(entries, callback);
        let sent = self.commands.send(command).await;
        sent.map_err(|_| io::Error::other("the log has stopped"))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.command(|done| LogCommand::Truncate(last, done)).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.command(|done| LogCommand::Purge(upto, done)).await
    }
}
