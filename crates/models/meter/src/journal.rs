//! Writes a meter's journal. It survives a crash of the process but not of the node, because a sync
//! would delay every call.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use prism_fs::{AtomicWrite, Durability, FileLock};
use prism_types::model::{ModelCall, ModelSpend, Reservation};

use crate::{JournalEntry, MeterIdentity, SEGMENT_BYTES};

pub(crate) struct Journal {
    dir: PathBuf,
    identity: MeterIdentity,
    spent: ModelSpend,
    sent: BTreeMap<u64, Reservation>,
    segment: Option<Segment>,
    next_segment: u64,
    /// Whether a write failed. Only a new header makes the journal correct again.
    is_behind: bool,
    is_closed: bool,
}

struct Segment {
    file: File,
    /// The bytes after the header.
    len: u64,
    _lock: FileLock,
}

impl Journal {
    pub(crate) fn new(dir: PathBuf, identity: MeterIdentity) -> Self {
        Self {
            dir,
            identity,
            spent: ModelSpend::default(),
            sent: BTreeMap::new(),
            segment: None,
            next_segment: 0,
            is_behind: false,
            is_closed: false,
        }
    }

    /// Creates the first segment, whose lock shows the hub that the meter is active.
    pub(crate) fn open(&mut self) {
        if self.segment.is_none() {
            // The call's `sent` tries again, and reports the error.
            let _ = self.start_segment();
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.segment.is_some()
    }

    pub(crate) fn sent(&mut self, number: u64, reserved: Reservation) -> io::Result<()> {
        let written = self.append(&JournalEntry::Sent(number, reserved));
        self.sent.insert(number, reserved);
        written
    }

    pub(crate) fn finished(
        &mut self,
        number: u64,
        call: Option<Box<ModelCall>>,
        spent: ModelSpend,
    ) {
        self.sent.remove(&number);
        self.spent = spent;
        if let Some(call) = call {
            // The hub gets the totals over the socket too, and the next header has them.
            let _ = self.append(&JournalEntry::Finished(call, spent));
        }
    }

    /// Releases the lock, which makes the journal final.
    pub(crate) fn close(&mut self) {
        if self.is_behind {
            let _ = self.start_segment();
        }
        (self.segment, self.is_closed) = (None, true);
    }

    fn append(&mut self, entry: &JournalEntry) -> io::Result<()> {
        let was_behind = std::mem::replace(&mut self.is_behind, true);
        let segment = match &mut self.segment {
            Some(segment) if !was_behind && segment.len < SEGMENT_BYTES => segment,
            _ => self.start_segment()?,
        };
        let line = line_of(entry)?;
        segment.file.write_all(&line)?;
        segment.len += line.len() as u64;
        self.is_behind = false;
        Ok(())
    }

    /// A segment gets its name only once it has its header and its lock.
    fn start_segment(&mut self) -> io::Result<&mut Segment> {
        if self.is_closed {
            return Err(io::Error::other("the run has ended"));
        }
        prism_fs::private_dir(&self.dir)?;
        let path = self.dir.join(format!(
            "{}.{}.jsonl",
            self.identity.meter, self.next_segment
        ));
        let pending = AtomicWrite::new(&path)
            .durability(Durability::None)
            .begin()?;
        let lock = FileLock::acquire(pending.file().try_clone()?)?;
        pending.file().write_all(&line_of(&JournalEntry::Header {
            identity: self.identity.clone(),
            spent: self.spent,
            sent: Vec::from_iter(self.sent.clone()),
        })?)?;
        let file = pending.commit()?;
        self.next_segment += 1;
        Ok(self.segment.insert(Segment {
            file,
            len: 0,
            _lock: lock,
        }))
    }
}

fn line_of(entry: &JournalEntry) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    Ok(line)
}
