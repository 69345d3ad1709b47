//! The leader's interface to blobs, archives and saved files.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use prism_types::{Name, NodeId};
use tokio::sync::{Mutex, Semaphore};

use crate::marks::MARK_LIMIT;
use crate::pins::ObjectPins;
use crate::roots::{decode_archive, encode_archive, encode_point_archive};
use crate::schedule::PassSchedule;
use crate::{
    BlobAnswer, BlobCall, BlobError, BlobRef, FULL_BATCH, FileContent, LiveRoots, OBJECT_BYTES,
    RootSummaries, join, parts, split,
};

/// Batches kept in memory for slow servers after a majority has them.
const TRAILING_WRITES: usize = 32;

/// The cluster's servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServerSet {
    /// The reachable ones, nearest first.
    pub connected: Vec<NodeId>,
    /// How many there are, including offline ones.
    pub total: usize,
    /// The names of the unreachable ones.
    pub offline: Vec<String>,
    /// The copies that a write needs, at least 1. Below a majority only while the cluster works
    /// without one, as it can on etcd.
    pub required: usize,
    /// Whether the cluster's data format allows [`BlobCall::Shard`].
    pub can_shard: bool,
}

impl ServerSet {
    pub(crate) fn majority(&self) -> usize {
        self.total / 2 + 1
    }

    pub(crate) fn describe_offline(&self) -> String {
        match self.offline.as_slice() {
            [] => "the server's own node is not connected yet".to_owned(),
            [name] => format!("start server {name}, which is offline"),
            names => format!("start the offline servers {}", names.join(", ")),
        }
    }
}

/// The cluster as the leader sees it.
pub trait BlobCluster: Send + Sync {
    /// Returns the servers.
    fn servers(&self) -> BoxFuture<'_, ServerSet>;

    /// Calls one server's store, with a deadline.
    fn call(
        &self,
        server: NodeId,
        call: BlobCall,
    ) -> BoxFuture<'static, Result<BlobAnswer, BlobError>>;

    /// Describes the roots of each namespace that has any, without reading those of cold agents.
    fn summaries(&self) -> BoxFuture<'_, Result<RootSummaries, BlobError>>;

    /// Returns the blobs that one revision of the committed state names in these namespaces. Fails
    /// unless this server still leads.
    fn roots(&self, namespaces: BTreeSet<Name>) -> BoxFuture<'_, Result<LiveRoots, BlobError>>;
}

/// The in-memory bookkeeping of one leadership.
#[derive(Debug)]
pub struct BlobLedger {
    pub(crate) pins: ObjectPins,
    /// Locked for a whole round of collection.
    pub(crate) schedule: Mutex<PassSchedule>,
    /// Locked by a suspension, and while collection reads the roots or removes objects.
    pub(crate) suspension: Arc<Mutex<()>>,
    /// The namespaces whose last repair or pass failed.
    pub(crate) failed: parking_lot::Mutex<BTreeSet<Name>>,
    pub(crate) trailing_writes: Arc<Semaphore>,
    pub(crate) mark_limit: usize,
    /// The directory for the temporary files of [`LiveRoots`].
    pub spool: OnceLock<PathBuf>,
}

impl BlobLedger {
    /// Creates a ledger whose passes hold at most `mark_limit` live objects in memory.
    pub fn with_mark_limit(mark_limit: usize) -> Self {
        Self {
            pins: ObjectPins::default(),
            schedule: Mutex::default(),
            suspension: Arc::default(),
            failed: parking_lot::Mutex::default(),
            trailing_writes: Arc::new(Semaphore::new(TRAILING_WRITES)),
            mark_limit,
            spool: OnceLock::new(),
        }
    }
}

impl Default for BlobLedger {
    fn default() -> Self {
        Self::with_mark_limit(MARK_LIMIT)
    }
}

/// Blobs on the cluster's servers. Data that is stored or made durable stays pinned until the third
/// call of [`Self::expire_pins`]. A commit must name it before the second pass after that.
#[derive(Clone)]
pub struct ReplicatedBlobs {
    pub(crate) cluster: Arc<dyn BlobCluster>,
    pub(crate) ledger: Arc<BlobLedger>,
}

prism_types::opaque_debug!(ReplicatedBlobs);

impl ReplicatedBlobs {
    /// Creates a handle. All handles of one leadership must share the ledger.
    pub fn new(cluster: Arc<dyn BlobCluster>, ledger: Arc<BlobLedger>) -> Self {
        Self { cluster, ledger }
    }

    /// Stores a blob on a majority of the servers.
    pub async fn put(&self, namespace: &Name, data: Bytes) -> Result<BlobRef, BlobError> {
        let (blob, objects) = if data.len() <= OBJECT_BYTES {
            split(data)?
        } else {
            let hashed = tokio::task::spawn_blocking(move || split(data)).await;
            hashed.map_err(|e| BlobError::Unavailable(e.to_string()))??
        };
        // Renews the earlier batches' pins, however long the later ones take.
        let ids = Vec::from_iter(objects.iter().map(|object| object.id));
        for batch in objects.chunks(FULL_BATCH) {
            self.put_objects(namespace, batch).await?;
            self.ledger.pins.renew(namespace, &ids);
        }
        Ok(blob)
    }

    /// Reads a blob.
    pub async fn get(&self, namespace: &Name, blob: BlobRef) -> Result<Bytes, BlobError> {
        let head = self.head(namespace, blob).await?;
        self.assemble(namespace, blob, head).await
    }

    pub(crate) async fn head(&self, namespace: &Name, blob: BlobRef) -> Result<Bytes, BlobError> {
        let mut objects = self.get_objects(namespace, &[blob.into()]).await?;
        Ok(objects.pop().ok_or_else(BlobError::unexpected_answer)?.data)
    }

    pub(crate) async fn assemble(
        &self,
        namespace: &Name,
        blob: BlobRef,
        head: Bytes,
    ) -> Result<Bytes, BlobError> {
        let parts = self.get_objects(namespace, &parts(blob, &head)).await?;
        join(blob, head, &parts)
    }

    /// Stores an archive, which keeps the payloads in `references` from being collected.
    pub async fn put_archive(
        &self,
        namespace: &Name,
        body: &[u8],
        references: Vec<BlobRef>,
    ) -> Result<BlobRef, BlobError> {
        self.put(namespace, encode_archive(body, &references)).await
    }

    /// Stores archived fork points, which keep these payloads and directory versions from being
    /// collected. Needs data format 5.
    pub async fn put_point_archive(
        &self,
        namespace: &Name,
        body: &[u8],
        payloads: &[BlobRef],
        directories: &[BlobRef],
    ) -> Result<BlobRef, BlobError> {
        let archive = encode_point_archive(body, payloads, directories);
        self.put(namespace, archive).await
    }

    /// Reads the body of an archive.
    pub async fn get_archive(
        &self,
        namespace: &Name,
        archive: BlobRef,
    ) -> Result<Bytes, BlobError> {
        Ok(decode_archive(&self.get(namespace, archive).await?)?.1)
    }

    /// Reads up to 2 MiB of a file. The result is empty at its end.
    pub async fn read_file(
        &self,
        namespace: &Name,
        file: &FileContent,
        offset: u64,
    ) -> Result<Bytes, BlobError> {
        if offset >= file.size {
            return Ok(Bytes::new());
        }
        // A long download continues after the agent has replaced this version.
        let all = Vec::from_iter(file.chunks.iter().flatten().copied());
        self.ledger.pins.renew(namespace, &all);
        let start = offset - offset % OBJECT_BYTES as u64;
        let end = file.size.min(start + crate::BATCH_BYTES as u64);
        let chunks = Vec::from_iter(
            file.stored_chunks()
                .filter(|(_, at, _)| (start..end).contains(at)),
        );
        let ids = Vec::from_iter(chunks.iter().map(|(id, ..)| *id));
        let objects = self.get_objects(namespace, &ids).await?;
        let mut data = vec![0; (end - start) as usize];
        for ((_, at, length), object) in chunks.into_iter().zip(&objects) {
            data[(at - start) as usize..][..length].copy_from_slice(object.as_chunk(length)?);
        }
        Ok(Bytes::from(data).slice((offset - start) as usize..))
    }
}
