//! The only thread that writes the log and vote. Handles requests in order and batches them into
//! one write and sync.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use openraft::storage::IOFlushed;
use prism_failpoints::point;
use tokio::sync::{Notify, mpsc, oneshot};

use super::frame;
use super::index::{EntryLocation, Index, IndexedSegment};
use super::recover::location;
use super::segment::{self, Header};
use super::zero_fill::ZeroFill;
use crate::disk::{Disk, Tail, TailFile, fatal, write_vote};
use crate::raft::{Entry, LogId, Types, Vote};

/// A write stops taking further appends once it reaches this size. A single append may exceed it.
const WRITE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The buffer shrinks to this capacity after each write.
const RETAINED_BUFFER_BYTES: usize = 1024 * 1024;

/// A command for the log thread.
pub(super) enum LogCommand {
    Append(Vec<Entry>, IOFlushed<Types>),
    Vote(Vote, oneshot::Sender<()>),
    Truncate(Option<LogId>, oneshot::Sender<()>),
    Purge(LogId, oneshot::Sender<()>),
    /// Answers once all earlier commands are done.
    Barrier(oneshot::Sender<()>),
    Stop(oneshot::Sender<()>),
}

/// The segment that is written to.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) number: u64,
    pub(super) file: Arc<File>,
    pub(super) path: PathBuf,
    pub(super) offset: u64,
    /// The end of the preallocated space.
    pub(super) allocated: u64,
    pub(super) zeros: ZeroFill,
}

/// The log's size limit, and the notification that it was exceeded.
#[derive(Debug)]
pub(super) struct LengthLimit {
    pub(super) limit: std::sync::atomic::AtomicU64,
    /// The first entry that counts towards the limit.
    pub(super) first: std::sync::atomic::AtomicU64,
    pub(super) exceeded: Notify,
}

pub(super) struct Writer {
    pub(super) disk: Disk,
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) active: ActiveSegment,
    /// The last entry that was written.
    pub(super) last: Option<LogId>,
    pub(super) tail: TailFile,
    pub(super) segment_bytes: u64,
    pub(super) length: Arc<LengthLimit>,
    pub(super) buffer: Vec<u8>,
}

impl Writer {
    /// Executes commands until `Stop` arrives or the channel closes.
    pub(super) fn run(mut self, mut commands: mpsc::Receiver<LogCommand>) {
        let mut next = None;
        while let Some(command) = next.take().or_else(|| commands.blocking_recv()) {
            match command {
                LogCommand::Append(entries, done) => {
                    next = self.append(entries, done, &mut commands)
                }
                LogCommand::Vote(vote, done) => {
                    write_vote(&self.disk, &vote);
                    acknowledge(done);
                }
                LogCommand::Truncate(last, done) => {
                    self.truncate(last);
                    acknowledge(done);
                }
                LogCommand::Purge(upto, done) => {
                    self.purge(upto);
                    acknowledge(done);
                }
                LogCommand::Barrier(done) => acknowledge(done),
                LogCommand::Stop(done) => {
                    // Release the preallocation, which the next start restores. A failure only leaves trailing zeros.
                    let _ = self.active.file.set_len(self.active.offset);
                    acknowledge(done);
                    return;
                }
            }
        }
    }

    /// Writes these entries together with the appends queued behind them. Returns the first other
    /// command that it received.
    fn append(
        &mut self,
        entries: Vec<Entry>,
        done: IOFlushed<Types>,
        commands: &mut mpsc::Receiver<LogCommand>,
    ) -> Option<LogCommand> {
        if self.active.offset >= self.segment_bytes {
            self.rotate();
        }
        let mut locations = Vec::with_capacity(entries.len());
        let mut waiting = vec![done];
        self.encode(&entries, &mut locations);
        let mut other = None;
        while self.buffer.len() < WRITE_BYTES_MAX {
            match commands.try_recv() {
                Ok(LogCommand::Append(entries, done)) => {
                    self.encode(&entries, &mut locations);
                    waiting.push(done);
                }
                Ok(command) => {
                    other = Some(command);
                    break;
                }
                Err(_) => break,
            }
        }
        self.flush(&locations);
        for done in waiting {
            done.io_completed(Ok(()));
        }
        other
    }

    fn encode(&mut self, entries: &[Entry], locations: &mut Vec<EntryLocation>) {
        let start = self.active.offset;
        for entry in entries {
            let at = start + self.buffer.len() as u64;
            locations.push(location(self.active.number, at));
            frame::encode(entry, start, &mut self.buffer);
            self.last = Some(entry.log_id);
        }
    }

    fn flush(&mut self, locations: &[EntryLocation]) {
        let start = self.active.offset;
        let end = start + self.buffer.len() as u64;
        let padded_end = self.active.zeros.padded_end(start, end);
        self.buffer.resize((padded_end - start) as usize, 0);
        let ActiveSegment { file, path, .. } = &self.active;
        let from = start.max(self.active.allocated);
        segment::reserve(&self.disk, file, path, from, end);
        point!("raft.log.before_write")
            .and_then(|()| file.write_all_at(&self.buffer, start))
            .unwrap_or_else(|error| fatal("write", path, &error));
        self.disk
            .sync_after(point!("raft.log.before_sync"), file, path);
        point!("raft.log.after_sync").unwrap_or_else(|error| fatal("sync", path, &error));
        self.active.offset = end;
        self.buffer.clear();
        self.buffer.shrink_to(RETAINED_BUFFER_BYTES);
        let (committed, bytes) = {
            let mut index = lock(&self.index);
            index.record_written(locations, self.active.number, self.active.offset);
            let first = self.length.first.load(std::sync::atomic::Ordering::Relaxed);
            (index.committed, index.bytes_from(first))
        };
        // Record the tail before acknowledging, so that it covers every acknowledged entry.
        self.tail.record(&self.current_tail(committed));
        let limit = self.length.limit.load(std::sync::atomic::Ordering::Relaxed);
        if bytes > limit {
            self.length.exceeded.notify_one();
        }
    }

    fn current_tail(&self, committed: Option<LogId>) -> Tail {
        Tail {
            segment: self.active.number,
            offset: self.active.offset,
            committed,
        }
    }

    /// Closes the current segment and starts the next.
    fn rotate(&mut self) {
        let ActiveSegment {
            file, path, offset, ..
        } = &self.active;
        point!("raft.rotate.before_truncate")
            .and_then(|()| file.set_len(*offset))
            .unwrap_or_else(|error| fatal("truncate", path, &error));
        self.disk
            .sync_after(point!("raft.rotate.before_sync"), file, path);
        point!("raft.rotate.after_sync").unwrap_or_else(|error| fatal("sync", path, &error));
        self.start_segment(Header {
            number: self.active.number + 1,
            before: self.last,
            reset: false,
        });
    }

    fn start_segment(&mut self, header: Header) {
        let (file, path) = segment::create(&self.disk, &header);
        let offset = segment::SEGMENT_HEADER as u64;
        self.active = ActiveSegment {
            number: header.number,
            zeros: ZeroFill::new(&file, self.disk.preallocate_bytes),
            file: Arc::new(file),
            path,
            offset,
            allocated: self.disk.preallocate_bytes,
        };
        let indexed = IndexedSegment {
            file: Arc::clone(&self.active.file),
            before: header.before,
            end: offset,
        };
        let committed = {
            let mut index = lock(&self.index);
            index.segments.insert(header.number, indexed);
            index.committed
        };
        self.tail.record(&self.current_tail(committed));
    }

    /// Removes all entries after `last`, because they conflict with a new leader's log.
    fn truncate(&mut self, last: Option<LogId>) {
        let from = last.map_or(0, |id| id.index + 1);
        let (cut_point, later, committed) = {
            let index = lock(&self.index);
            let Some(cut_point) = index.location(from) else {
                return;
            };
            let later: Vec<u64> = index
                .segments
                .keys()
                .copied()
                .filter(|n| *n > u64::from(cut_point.segment))
                .collect();
            (cut_point, later, index.committed)
        };
        let number = u64::from(cut_point.segment);
        let path = segment::path(&self.disk, number);
        let file = segment::open(&path);
        self.active = ActiveSegment {
            number,
            zeros: ZeroFill::new(&file, self.disk.preallocate_bytes),
            file: Arc::new(file),
            path,
            offset: u64::from(cut_point.offset),
            allocated: self.disk.preallocate_bytes,
        };
        // Rewind the tail durably first, because it must never be ahead of the log.
        self.tail.rewind(&self.disk, &self.current_tail(committed));
        self.remove(later.into_iter().rev());
        let ActiveSegment {
            file, path, offset, ..
        } = &self.active;
        file.set_len(*offset)
            .and_then(|()| segment::preallocate(&self.disk, file, *offset))
            .unwrap_or_else(|error| fatal("truncate", path, &error));
        self.disk.sync(file, path);
        self.last = last;
        let mut index = lock(&self.index);
        index.segments.split_off(&(number + 1));
        index.record_written(&[], number, self.active.offset);
        index.truncate(from, last);
    }

    /// Purges the entries up to `upto`. Only whole segments are deleted.
    fn purge(&mut self, upto: LogId) {
        let ahead = lock(&self.index)
            .last
            .is_none_or(|last| last.index < upto.index);
        let obsolete = if ahead {
            // A snapshot from the leader is ahead of the log, so restart the log after it.
            let obsolete = lock(&self.index).reset(upto);
            self.last = Some(upto);
            self.start_segment(Header {
                number: self.active.number + 1,
                before: Some(upto),
                reset: true,
            });
            obsolete
        } else {
            lock(&self.index).purge(upto)
        };
        self.remove(obsolete.into_iter());
    }

    fn remove(&self, numbers: impl Iterator<Item = u64>) {
        let mut removed_any = false;
        for number in numbers {
            let path = segment::path(&self.disk, number);
            point!("raft.purge.before_remove")
                .and_then(|()| fs::remove_file(&path))
                .unwrap_or_else(|error| fatal("remove", &path, &error));
            removed_any = true;
        }
        if removed_any {
            let dir = self.disk.log_dir();
            self.disk.sync_dir(&dir);
            let after = point!("raft.purge.after_remove");
            after.unwrap_or_else(|error| fatal("sync", &dir, &error));
        }
    }
}

fn acknowledge(done: oneshot::Sender<()>) {
    // The receiver is gone if the store is closing.
    let _ = done.send(());
}

pub(super) fn lock(index: &Mutex<Index>) -> std::sync::MutexGuard<'_, Index> {
    index
        .lock()
        .expect("nothing panics while it holds the index, so it cannot be poisoned")
}
