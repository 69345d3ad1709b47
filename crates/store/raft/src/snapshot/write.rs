//! Writes a pinned revision as a snapshot, page by page, so that commits continue meanwhile.

use std::io::{self, BufWriter, Write};

use prism_spawn::BlockingTask;
use prism_store::{DiskWrite, Item, KeyRange, SnapshotPin, Value};
use tokio::sync::mpsc;

use super::format::{BlockWriter, SnapshotBlock, SnapshotHeader};
use crate::raft::{LogId, Membership};

/// A block ends at this many items, or once its values have reached this many bytes.
const BLOCK_ITEMS: usize = 256;
const BLOCK_BYTES: usize = 1 << 20;
/// Maximum size of a chunk for another server.
const CHUNK_BYTES: usize = 1 << 20;

/// The state after one log entry.
#[derive(Debug)]
pub(crate) struct PinnedState {
    pub head: SnapshotHeader,
    pin: SnapshotPin,
}

impl PinnedState {
    pub fn new(pin: SnapshotPin, last: Option<LogId>, membership: Membership) -> Self {
        let head = SnapshotHeader {
            last,
            membership,
            revision: pin.revision,
            fence: pin.fence,
        };
        Self { head, pin }
    }

    /// Writes the keys that are in memory, and names the database that has the others.
    pub(super) fn write_local(&self, sink: &mut dyn Write) -> io::Result<()> {
        let (unflushed, database) = self.pin.unflushed().map_err(io::Error::other)?;
        let mut blocks = BlockWriter::start(sink, &self.head, database)?;
        write_ranges(&mut blocks, &self.pin, KeyRange::resident())?;
        for writes in unflushed.chunks(BLOCK_ITEMS) {
            let items = Vec::from_iter(writes.iter().filter_map(to_item));
            if !items.is_empty() {
                blocks.write(&SnapshotBlock::Items(items))?;
            }
            let removed = writes.iter().filter(|it| it.value().is_none());
            let removed = Vec::from_iter(removed.map(|it| (it.key().into(), it.revision())));
            if database.is_some() && !removed.is_empty() {
                blocks.write(&SnapshotBlock::Removed(removed))?;
            }
        }
        blocks.finish()
    }

    /// Writes every key. The table keeps its history only until the resident keys are written.
    fn write_complete(self, sink: &mut dyn Write) -> io::Result<()> {
        let mut blocks = BlockWriter::start(sink, &self.head, None)?;
        write_ranges(&mut blocks, &self.pin, KeyRange::resident())?;
        let disk_keys = self.pin.detach_disk_keys().map_err(io::Error::other)?;
        drop(self);
        write_ranges(&mut blocks, &disk_keys, KeyRange::on_disk())?;
        blocks.finish()
    }

    /// Produces a snapshot for another server as fast as the chunks are received. The snapshot is
    /// complete if the task succeeds.
    pub fn into_chunks(self) -> (mpsc::Receiver<Vec<u8>>, BlockingTask<io::Result<()>>) {
        let (sender, chunks) = mpsc::channel(1);
        let mut sink = BufWriter::with_capacity(CHUNK_BYTES, ChunkSink(sender));
        let task = prism_spawn::blocking(move || self.write_complete(&mut sink));
        (chunks, task)
    }
}

fn to_item(write: &DiskWrite) -> Option<Item> {
    Some(Item {
        value: Value::copy_from_slice(write.value()?),
        key: write.key().into(),
        revision: write.revision(),
    })
}

fn write_ranges(
    blocks: &mut BlockWriter<'_>,
    pin: &SnapshotPin,
    ranges: Vec<KeyRange>,
) -> io::Result<()> {
    for range in ranges {
        let mut rest = Some(range);
        while let Some(range) = rest {
            let page = pin.range_within(&range, BLOCK_ITEMS, BLOCK_BYTES);
            let page = page.map_err(io::Error::other)?;
            let last = page.items.last().filter(|_| page.more);
            rest = last.map(|last| range.after(&last.key));
            if !page.items.is_empty() {
                blocks.write(&SnapshotBlock::Items(page.items))?;
            }
        }
    }
    Ok(())
}

struct ChunkSink(mpsc::Sender<Vec<u8>>);

impl Write for ChunkSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let sent = self.0.blocking_send(chunk.to_vec());
        sent.map_err(|_| io::Error::other("the transfer has ended"))?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
