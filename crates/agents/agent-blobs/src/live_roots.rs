//! The roots of one revision of the state. They wait in a temporary file, because a pass over
//! millions of them takes minutes, and a snapshot of the store would keep its history for that long.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use prism_agents::Digest;
use prism_types::Name;
use tempfile::SpooledTempFile;

use crate::{BlobError, BlobRef, Root};

/// Roots up to this size need no file.
const MEMORY_BYTES: usize = 1 << 20;
/// The kind, the size and the digest.
const ROOT_BYTES: usize = 1 + 8 + 32;

/// A cheap description of a namespace's roots, which tells collection how much has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RootSummary {
    /// The number of roots.
    pub count: u64,
    /// The sum of the hashes of the roots that were [added](Self::add) one by one.
    pub checksum: u64,
}

impl RootSummary {
    /// Counts a root.
    pub fn add(&mut self, root: Root) {
        let mut hasher = DefaultHasher::new();
        root.hash(&mut hasher);
        self.count += 1;
        self.checksum = self.checksum.wrapping_add(hasher.finish());
    }
}

/// The summary of each namespace that has roots.
pub type RootSummaries = BTreeMap<Name, RootSummary>;

/// The roots of each namespace that has any.
pub struct LiveRoots {
    file: Arc<Mutex<SpooledTempFile>>,
    /// The positions of each namespace's roots in the file, counted in roots.
    positions: BTreeMap<Name, Range<usize>>,
}

prism_types::opaque_debug!(LiveRoots);

impl LiveRoots {
    /// Copies the roots of distinct namespaces. Blocks, and may create an unnamed file in `spool`.
    pub fn write(
        spool: &Path,
        namespaces: impl IntoIterator<Item = (Name, impl IntoIterator<Item = Root>)> + Clone,
    ) -> Result<Self, BlobError> {
        let file = tempfile::spooled_tempfile_in(MEMORY_BYTES, spool);
        // Collection must also work on a full disk, because it is what frees the space.
        Self::write_to(file, namespaces.clone())
            .or_else(|_| Self::write_to(SpooledTempFile::new(usize::MAX), namespaces))
            .map_err(spool_error)
    }

    fn write_to(
        file: SpooledTempFile,
        namespaces: impl IntoIterator<Item = (Name, impl IntoIterator<Item = Root>)>,
    ) -> io::Result<Self> {
        let mut file = BufWriter::new(file);
        let (mut positions, mut end) = (BTreeMap::new(), 0);
        for (namespace, roots) in namespaces {
            let start = end;
            for root in roots {
                file.write_all(&encode(root))?;
                end += 1;
            }
            positions.extend((start < end).then_some((namespace, start..end)));
        }
        let file = file.into_inner()?;
        Ok(Self {
            file: Arc::new(Mutex::new(file)),
            positions,
        })
    }

    /// Whether no namespace has a root.
    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// The namespaces that have roots, in ascending order.
    pub fn namespaces(&self) -> impl Iterator<Item = &Name> {
        self.positions.keys()
    }

    pub(crate) fn positions(&self, namespace: &Name) -> Range<usize> {
        self.positions.get(namespace).cloned().unwrap_or_default()
    }

    pub(crate) async fn read(&self, positions: Range<usize>) -> Result<Vec<Root>, BlobError> {
        let file = self.file.clone();
        let read = prism_spawn::blocking(move || -> io::Result<Vec<u8>> {
            let (mut file, mut bytes) = (file.lock(), vec![0; positions.len() * ROOT_BYTES]);
            file.seek(SeekFrom::Start((positions.start * ROOT_BYTES) as u64))?;
            file.read_exact(&mut bytes)?;
            Ok(bytes)
        });
        let bytes = read.await.map_err(spool_error)?.map_err(spool_error)?;
        Ok(bytes.as_chunks().0.iter().map(decode).collect())
    }
}

fn encode(root: Root) -> [u8; ROOT_BYTES] {
    let (kind, blob) = match root {
        Root::Payload(blob) => (0, blob),
        Root::Directory(blob) => (1, blob),
        Root::Archive(blob) => (2, blob),
    };
    let mut bytes = [kind; ROOT_BYTES];
    bytes[1..9].copy_from_slice(&blob.size.to_le_bytes());
    bytes[9..].copy_from_slice(&blob.sha256.0);
    bytes
}

fn decode(bytes: &[u8; ROOT_BYTES]) -> Root {
    let blob = BlobRef {
        size: u64::from_le_bytes(std::array::from_fn(|at| bytes[1 + at])),
        sha256: Digest(std::array::from_fn(|at| bytes[9 + at])),
    };
    match bytes[0] {
        0 => Root::Payload(blob),
        1 => Root::Directory(blob),
        _ => Root::Archive(blob),
    }
}

fn spool_error(error: impl std::fmt::Display) -> BlobError {
    BlobError::Unavailable(format!(
        "the leader cannot keep the list of agent data in a temporary file: {error}"
    ))
}
