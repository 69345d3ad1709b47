//! Three servers with real stores, whose connections and roots a test controls.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, ready};
use prism_agent_blobs::{
    BlobAnswer, BlobCall, BlobCluster, BlobError, BlobRequest, LiveRoots, ObjectId,
    ReplicatedBlobs, Root, ServerSet,
};
use prism_agent_files::{BlobClient, ObjectStore};
use prism_types::{Id, Name, NodeId};

pub struct TestCluster {
    dir: tempfile::TempDir,
    connected: Mutex<Vec<NodeId>>,
    pub required: Mutex<usize>,
    /// The objects that the leader has read or touched.
    pub objects_used: Mutex<usize>,
    /// `None` for a deposed leader.
    pub roots: Mutex<Option<Vec<Root>>>,
}

pub fn team() -> Name {
    "team".parse().unwrap()
}

fn node(number: u64) -> NodeId {
    NodeId(Id::new(number, 0))
}

impl TestCluster {
    pub fn start(connected: &[u64]) -> (Arc<Self>, ReplicatedBlobs) {
        let cluster = Arc::new(Self {
            dir: tempfile::tempdir().unwrap(),
            connected: Mutex::default(),
            required: Mutex::new(2),
            objects_used: Mutex::default(),
            roots: Mutex::new(Some(Vec::new())),
        });
        cluster.connect(connected);
        (
            cluster.clone(),
            ReplicatedBlobs::new(cluster, Arc::default()),
        )
    }

    pub fn connect(&self, servers: &[u64]) {
        *self.connected.lock().unwrap() = servers.iter().copied().map(node).collect();
    }

    pub fn commit(&self, roots: &[Root]) {
        *self.roots.lock().unwrap() = Some(roots.to_vec());
    }

    pub fn store(&self, server: u64) -> ObjectStore {
        ObjectStore(self.dir.path().join(node(server).to_string()))
    }

    /// A client that reaches only one server, without the leader's knowledge.
    pub fn client(&self, server: u64) -> BlobClient {
        BlobClient::local(self.store(server).0.join("team"))
    }

    pub fn path(&self, server: u64, data: &str) -> PathBuf {
        self.store(server)
            .0
            .join(format!("team/{}", ObjectId::of(data.as_bytes())))
    }

    pub fn copies(&self, data: &str) -> usize {
        (0..3)
            .filter(|server| self.path(*server, data).exists())
            .count()
    }
}

impl BlobCluster for TestCluster {
    fn servers(&self) -> BoxFuture<'_, ServerSet> {
        let connected = self.connected.lock().unwrap().clone();
        Box::pin(ready(ServerSet {
            connected,
            total: 3,
            offline: vec!["other".to_owned()],
            required: *self.required.lock().unwrap(),
        }))
    }

    fn call(
        &self,
        server: NodeId,
        call: BlobCall,
    ) -> BoxFuture<'static, Result<BlobAnswer, BlobError>> {
        if let BlobCall::Request(_, BlobRequest::Get(ids) | BlobRequest::Touch(ids)) = &call {
            *self.objects_used.lock().unwrap() += ids.len();
        }
        let encoded = prism_types::named::append(&call, Vec::new()).unwrap();
        let store = ObjectStore(self.dir.path().join(server.to_string()));
        Box::pin(ready(
            store.serve(prism_types::named::decode(&encoded).unwrap()),
        ))
    }

    fn roots(&self) -> BoxFuture<'_, Result<LiveRoots, BlobError>> {
        let roots = self.roots.lock().unwrap().clone();
        let roots = roots.ok_or(BlobError::Unavailable("deposed".to_owned()));
        Box::pin(ready(roots.map(|roots| [(team(), roots)].into())))
    }
}
