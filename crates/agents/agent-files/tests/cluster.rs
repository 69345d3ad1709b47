//! Three servers with real stores, whose connections and roots a test controls.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, ready};
use prism_agent_blobs::{
    BlobAnswer, BlobCall, BlobCluster, BlobError, BlobRequest, LiveRoots, ObjectId,
    ReplicatedBlobs, Root, RootSummaries, ServerSet,
};
use prism_agent_files::{BlobClient, ObjectStore};
use prism_types::{Id, Name, NodeId};

pub struct TestCluster {
    dir: tempfile::TempDir,
    connected: Mutex<Vec<NodeId>>,
    pub required: Mutex<usize>,
    pub can_shard: Mutex<bool>,
    /// The calls other than requests, in order.
    pub maintenance: Mutex<Vec<BlobCall>>,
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
            can_shard: Mutex::new(true),
            maintenance: Mutex::default(),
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
        let dir = self.store(server).0.join("team");
        let name = ObjectId::of(data.as_bytes()).to_string();
        let sharded = dir.join("shards").join(&name[..2]).join(&name);
        if sharded.exists() {
            sharded
        } else {
            dir.join(name)
        }
    }

    /// Writes the numbers below `count` as objects, in the flat directory of a released version.
    pub fn plant(&self, server: u64, count: usize) -> Vec<Root> {
        std::fs::create_dir_all(self.store(server).0.join("team")).unwrap();
        let write = |number: usize| {
            let data = number.to_string();
            std::fs::write(self.path(server, &data), &data).unwrap();
            Root::Payload(prism_agent_blobs::split(data.into()).unwrap().0)
        };
        (0..count).map(write).collect()
    }

    fn committed(&self) -> Result<Vec<Root>, BlobError> {
        let roots = self.roots.lock().unwrap().clone();
        roots.ok_or(BlobError::Unavailable("deposed".to_owned()))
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
            can_shard: *self.can_shard.lock().unwrap(),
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
        if !matches!(call, BlobCall::Request(..)) {
            self.maintenance.lock().unwrap().push(call.clone());
        }
        let encoded = prism_types::named::append(&call, Vec::new()).unwrap();
        let store = ObjectStore(self.dir.path().join(server.to_string()));
        Box::pin(ready(
            store.serve(prism_types::named::decode(&encoded).unwrap()),
        ))
    }

    fn summaries(&self) -> BoxFuture<'_, Result<RootSummaries, BlobError>> {
        Box::pin(ready(self.committed().map(|roots| {
            let mut summaries = RootSummaries::new();
            for root in roots {
                summaries.entry(team()).or_default().add(root);
            }
            summaries
        })))
    }

    fn roots(&self, _: BTreeSet<Name>) -> BoxFuture<'_, Result<LiveRoots, BlobError>> {
        let write = |roots| LiveRoots::write(self.dir.path(), [(team(), roots)]);
        Box::pin(ready(self.committed().and_then(write)))
    }
}
