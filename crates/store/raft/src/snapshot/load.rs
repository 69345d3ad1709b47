//! Reads a snapshot into a table, in bounded memory.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use prism_store::{DatabaseStamp, HistoryLimits};
use prism_store_disk::{DatabaseHome, LoadedTable, TableLoader};

use super::format::{BlockReader, SnapshotBlock, SnapshotHeader};
use crate::OpenError;

/// A snapshot whose header has been read.
pub(crate) struct OpenSnapshot {
    pub head: SnapshotHeader,
    pub database: Option<DatabaseStamp>,
    blocks: BlockReader,
}

impl OpenSnapshot {
    /// Returns `None` if there is no such file.
    pub fn open(path: &Path) -> Result<Option<Self>, OpenError> {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(OpenError::io("open", path)(error)),
        };
        let (blocks, head, database) = BlockReader::start(file, path)?;
        Ok(Some(Self {
            head,
            database,
            blocks,
        }))
    }

    /// Size of the file in bytes.
    pub fn bytes(&self) -> u64 {
        self.blocks.size
    }

    /// Reads the keys. The disk keys of a large snapshot without a database go into a new one.
    pub fn load(
        &mut self,
        home: &DatabaseHome,
        window: HistoryLimits,
    ) -> Result<LoadedTable, OpenError> {
        let mut loader = TableLoader::new(home, window, self.head.revision, self.head.fence);
        if let Some(stamp) = self.database {
            loader.open_database(stamp)?;
        }
        let mut count = 0;
        loop {
            let block = self.blocks.block()?;
            count += block.items();
            match block {
                SnapshotBlock::Items(items) => {
                    for item in items {
                        loader.load(item.key, Some(item.value), item.revision)?;
                    }
                }
                SnapshotBlock::Removed(keys) if self.database.is_some() => {
                    for (key, revision) in keys {
                        loader.load(key, None, revision)?;
                    }
                }
                SnapshotBlock::End { items } if items == count && self.blocks.is_at_end() => break,
                _ => {
                    return Err(self
                        .blocks
                        .corrupt("its end marker is missing or misplaced"));
                }
            }
        }
        Ok(loader.finish()?)
    }
}
