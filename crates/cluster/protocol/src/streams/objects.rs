//! Types for streaming stored data (content, snapshots and agent blobs) from another node. Since protocol version 11.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::TryStreamExt;
use parking_lot::Mutex;
use prism_spec::ContentRange;
use prism_types::{InstanceId, NodeId, Reason};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{DirectTarget, NodeStream, StreamItem, StreamRequest, StreamTicket};

/// A fetch fails if the source sends nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The data that a node requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectSet {
    /// A content scope, an optional image digest and the byte ranges to fetch. The digest selects a
    /// source node that has that image.
    Content(String, Option<String>, Vec<ContentRange>),
    /// The archive of an instance's snapshot, from the given node and offset.
    Snapshot(InstanceId, NodeId, u64),
    /// Agent data in the namespace of a run, with each object's length.
    Blobs(InstanceId, Vec<(prism_agent_blobs::ObjectId, usize)>),
    /// Byte ranges of a content scope, from the given node. Since data format 5.
    ContentOn(NodeId, String, Vec<ContentRange>),
}

/// Earlier failures of a fetch. The leader uses them to choose a different source or route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchHistory {
    /// Nodes that sent corrupt or incomplete data.
    pub failed: Vec<NodeId>,
    /// Whether a direct connection failed.
    pub needs_relay: bool,
}

/// Where the requesting node reads the stream from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamRoute {
    /// From the node that has the objects.
    Direct(DirectTarget),
    /// From the leader, which has the objects or relays them.
    Leader(StreamTicket),
    /// From the leader in the same process.
    #[serde(skip)]
    Local(ObjectReader),
}

/// A node's stream connections during one session.
pub trait PeerLinks: Send + Sync {
    /// Opens the stream for `ticket` at the node with this address, by default the leader. If that
    /// is not possible, reading fails with [`ErrorKind::Unsupported`].
    fn collect(self: Arc<Self>, address: Option<String>, ticket: StreamTicket) -> ObjectReader;

    /// Makes a stream available for another node to read directly. Returns `None` if this node has no listener.
    fn offer(&self, request: StreamRequest) -> Option<DirectTarget>;
}

/// Reads a stream on a blocking thread. Clones share one position.
#[derive(Clone)]
pub struct ObjectReader(Arc<Mutex<ReadState>>);

struct ReadState {
    /// `None` marks the end, so that a cancelled task cannot look like a complete stream.
    chunks: mpsc::Receiver<io::Result<Option<Bytes>>>,
    current: Option<Bytes>,
}

impl ObjectReader {
    /// Starts receiving on the current runtime.
    pub fn spawn(mut items: NodeStream) -> Self {
        let (sender, chunks) = mpsc::channel(2);
        prism_spawn::task(async move {
            loop {
                let chunk = next_chunk(&mut items).await;
                let is_last = !matches!(chunk, Ok(Some(_)));
                if sender.send(chunk).await.is_err() || is_last {
                    return;
                }
            }
        });
        let current = Some(Bytes::new());
        Self(Arc::new(Mutex::new(ReadState { chunks, current })))
    }

    /// Waits for the next item, which may be empty, or `None` at the end. Do not mix it with `read`.
    pub async fn next_item(&self) -> io::Result<Option<Bytes>> {
        let next = std::future::poll_fn(|cx| self.0.lock().chunks.poll_recv(cx));
        next.await.ok_or(ErrorKind::UnexpectedEof)?
    }
}

async fn next_chunk(items: &mut NodeStream) -> io::Result<Option<Bytes>> {
    match tokio::time::timeout(STALL_TIMEOUT, items.try_next()).await? {
        Ok(Some(StreamItem::Data(data))) => Ok(Some(data)),
        Ok(Some(_)) => Err(ErrorKind::InvalidData.into()),
        Ok(None) => Ok(None),
        Err(error) if error.reason == Reason::Unsupported => Err(ErrorKind::Unsupported.into()),
        Err(error) => Err(io::Error::new(ErrorKind::UnexpectedEof, error)),
    }
}

impl io::Read for ObjectReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.0.lock();
        while state.current.as_ref().is_some_and(Bytes::is_empty) {
            state.current = state
                .chunks
                .blocking_recv()
                .ok_or(ErrorKind::UnexpectedEof)??;
        }
        state
            .current
            .as_mut()
            .map_or(Ok(0), |data| data.reader().read(buffer))
    }
}

impl PartialEq for ObjectReader {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ObjectReader {}

prism_types::opaque_debug!(ObjectReader);
