//! The format of a snapshot: a version, then checksummed blocks.
//!
//! Version 1 holds every key. Servers send only this version, which every release can install.
//! Version 2 holds the keys in memory and names the database with the others. Releases without a
//! database refuse it as newer, and so never take a part of the state for the whole.

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use prism_store::{DatabaseStamp, Item, Key, Revision};
use prism_types::Fence;
use serde::{Deserialize, Serialize};

use crate::OpenError;
use crate::raft::{LogId, Membership, SnapshotMeta};

const MAGIC: &[u8; 8] = b"PRISMSNP";
const VERSION_COMPLETE: u32 = 1;
const VERSION_WITH_DATABASE: u32 = 2;
const FILE_HEADER: usize = 12;

/// One block of the file. The order of the variants is part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SnapshotBlock {
    Head(SnapshotHeader),
    Items(Vec<Item>),
    End {
        items: u64,
    },
    /// Follows the header in version 2. The database may have advanced since.
    Database(DatabaseStamp),
    /// Keys that are removed, but may still be in the database.
    Removed(Vec<(Key, Revision)>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHeader {
    pub last: Option<LogId>,
    pub membership: Membership,
    pub revision: Revision,
    pub fence: Fence,
}

impl SnapshotHeader {
    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last,
            last_membership: self.membership.clone(),
        }
    }
}

/// Writes blocks and counts their items.
pub(super) struct BlockWriter<'a> {
    sink: &'a mut dyn Write,
    items: u64,
}

impl<'a> BlockWriter<'a> {
    pub fn start(
        sink: &'a mut dyn Write,
        head: &SnapshotHeader,
        database: Option<DatabaseStamp>,
    ) -> io::Result<Self> {
        let version = database.map_or(VERSION_COMPLETE, |_| VERSION_WITH_DATABASE);
        sink.write_all(MAGIC)?;
        sink.write_all(&version.to_le_bytes())?;
        let mut blocks = Self { sink, items: 0 };
        blocks.write(&SnapshotBlock::Head(head.clone()))?;
        if let Some(stamp) = database {
            blocks.write(&SnapshotBlock::Database(stamp))?;
        }
        Ok(blocks)
    }

    pub fn write(&mut self, block: &SnapshotBlock) -> io::Result<()> {
        self.items += block.items();
        let body = postcard::to_vec(block).map_err(io::Error::other)?;
        let len = u64::try_from(body.len()).map_err(io::Error::other)?;
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&len.to_le_bytes());
        hasher.update(&body);
        self.sink.write_all(&len.to_le_bytes())?;
        self.sink.write_all(&hasher.finalize().to_le_bytes())?;
        self.sink.write_all(&body)
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.write(&SnapshotBlock::End { items: self.items })?;
        self.sink.flush()
    }
}

impl SnapshotBlock {
    pub fn items(&self) -> u64 {
        match self {
            Self::Items(items) => items.len() as u64,
            Self::Removed(keys) => keys.len() as u64,
            Self::Head(_) | Self::End { .. } | Self::Database(_) => 0,
        }
    }
}

/// Reads blocks sequentially and tracks the file offset.
pub(super) struct BlockReader {
    source: BufReader<File>,
    path: PathBuf,
    offset: u64,
    pub size: u64,
}

impl BlockReader {
    /// Reads the blocks that come before the items.
    pub fn start(
        file: File,
        path: &Path,
    ) -> Result<(Self, SnapshotHeader, Option<DatabaseStamp>), OpenError> {
        let mut blocks = Self {
            size: file.metadata().map_err(OpenError::io("read", path))?.len(),
            source: BufReader::new(file),
            path: path.to_owned(),
            offset: 0,
        };
        let version = blocks.version()?;
        let SnapshotBlock::Head(head) = blocks.block()? else {
            return Err(blocks.corrupt("its first block is not a header"));
        };
        if version == VERSION_COMPLETE {
            return Ok((blocks, head, None));
        }
        match blocks.block()? {
            SnapshotBlock::Database(stamp) => Ok((blocks, head, Some(stamp))),
            _ => Err(blocks.corrupt("it does not name its database")),
        }
    }

    fn version(&mut self) -> Result<u32, OpenError> {
        let header = self.bytes(FILE_HEADER)?;
        if header[..8] != *MAGIC {
            return Err(self.corrupt("it is not a snapshot file"));
        }
        let bytes = header[8..].iter().rev();
        match bytes.fold(0, |n, b| (n << 8) | u32::from(*b)) {
            0 => Err(self.corrupt("its version is not supported")),
            version @ (VERSION_COMPLETE | VERSION_WITH_DATABASE) => {
                self.offset = FILE_HEADER as u64;
                Ok(version)
            }
            newer => Err(OpenError::Newer {
                path: self.path.clone(),
                found: u64::from(newer),
                known: u64::from(VERSION_WITH_DATABASE),
            }),
        }
    }

    pub fn corrupt(&self, why: &str) -> OpenError {
        OpenError::corrupt(&self.path, self.offset, why)
    }

    pub fn is_at_end(&self) -> bool {
        self.offset == self.size
    }

    fn bytes(&mut self, len: usize) -> Result<Vec<u8>, OpenError> {
        let mut bytes = vec![0; len];
        match self.source.read_exact(&mut bytes) {
            Ok(()) => Ok(bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.corrupt("the file ends inside a block"))
            }
            Err(error) => Err(OpenError::io("read", &self.path)(error)),
        }
    }

    pub fn block(&mut self) -> Result<SnapshotBlock, OpenError> {
        let head = self.bytes(12)?;
        let (len, crc) = head.split_at(8);
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(len);
        let len = len.iter().rev().fold(0, |n, b| (n << 8) | u64::from(*b));
        if len > self.size.saturating_sub(self.offset) {
            return Err(self.corrupt("a block is longer than the file"));
        }
        let body = self.bytes(usize::try_from(len).unwrap_or(usize::MAX))?;
        hasher.update(&body);
        if crc != hasher.finalize().to_le_bytes() {
            return Err(self.corrupt("the checksum of a block does not match"));
        }
        let block = postcard::from_bytes(&body)
            .map_err(|error| self.corrupt(&format!("cannot decode a block ({error})")))?;
        self.offset += 12 + len;
        Ok(block)
    }
}
