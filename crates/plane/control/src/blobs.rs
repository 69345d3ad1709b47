//! Connects agents' blob storage to the leader's sessions and state, and schedules its maintenance.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use prism_agents::BlobKind;
use prism_blobs::{
    BlobAnswer, BlobCall, BlobCluster, BlobError, BlobRequest, LiveRoots, ReplicatedBlobs, Root,
    ServerSet,
};
use prism_protocol::{DataAnswer, DataCall};
use prism_state::{DataFormat, State};
use prism_types::{InstanceId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use crate::Control;

const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest pause between collection passes. An upload must be committed within three.
const MIN_PAUSE: Duration = Duration::from_secs(30);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The pause as a multiple of the last pass's duration.
const PAUSE_FACTOR: u32 = 10;
const SERVER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) fn live_roots(state: &State) -> LiveRoots {
    let mut roots = LiveRoots::new();
    state.agents().visit_blobs(|namespace, kind, blob| {
        roots
            .entry(namespace.clone())
            .or_default()
            .push(match kind {
                BlobKind::Payload => Root::Payload(blob),
                BlobKind::Directory => Root::Directory(blob),
                BlobKind::Archive => Root::Archive(blob),
            });
    });
    roots
}

struct LeaderCluster(Control);

impl BlobCluster for LeaderCluster {
    fn servers(&self) -> BoxFuture<'_, ServerSet> {
        Box::pin(async move {
            let members = |s: &State| Vec::from_iter(s.servers().map(|server| server.id));
            let mut connected = self.0.read(members).await;
            let (total, sessions) = (connected.len().max(1), self.0.sessions());
            // A standalone server has no member record.
            if connected.is_empty() {
                connected.extend(sessions.iter().find(|(_, s)| !s.bound).map(|(id, _)| *id));
            }
            connected.retain(|id| sessions.get(id).is_some());
            connected.sort_by_key(|id| sessions.get(id).map(|s| s.bound));
            ServerSet { connected, total }
        })
    }

    fn call(
        &self,
        server: NodeId,
        call: BlobCall,
    ) -> BoxFuture<'static, Result<BlobAnswer, BlobError>> {
        let node = self.0.node(server);
        Box::pin(async move {
            let failed = |why: &str| BlobError::Unavailable(format!("server {server}: {why}"));
            let node = node.ok_or_else(|| failed("not connected"))?;
            let answer = timeout(CALL_TIMEOUT, node.data(DataCall::Blobs(call))).await;
            match answer {
                Ok(Ok(DataAnswer::Blobs(Err(BlobError::Unavailable(why))))) => Err(failed(&why)),
                Ok(Ok(DataAnswer::Blobs(result))) => result,
                Ok(Ok(_)) => Err(BlobError::unexpected_answer()),
                Ok(Err(error)) => Err(failed(&error.message)),
                Err(_) => Err(failed("timed out")),
            }
        })
    }

    fn roots(&self) -> BoxFuture<'_, Result<LiveRoots, BlobError>> {
        Box::pin(async move {
            let roots = self.0.read(live_roots).await;
            match self.0.confirm().await {
                Ok(()) => Ok(roots),
                Err(error) => Err(BlobError::Unavailable(error.message)),
            }
        })
    }
}

impl Control {
    /// The storage for agents' large values, archives and directories.
    pub fn blobs(&self) -> ReplicatedBlobs {
        ReplicatedBlobs::new(
            Arc::new(LeaderCluster(self.clone())),
            self.shared.blobs.clone(),
        )
    }

    /// Whether the state names any agent data that is kept outside it.
    pub async fn has_agent_blobs(&self) -> bool {
        !self.read(live_roots).await.is_empty()
    }

    /// Serves a request in the namespace of an agent's run, if that run is on the requesting node.
    pub(crate) async fn serve_blobs(
        &self,
        node: NodeId,
        run: InstanceId,
        request: BlobRequest,
    ) -> Result<BlobAnswer, BlobError> {
        let namespace = |s: &State| {
            let run = s.instance(run)?;
            (run.node == Some(node) && run.spec.agent.is_some()).then(|| run.spec.namespace.clone())
        };
        let Some(namespace) = self.read(namespace).await else {
            return Err(BlobError::Invalid(format!(
                "instance {run} is not an agent's run on this node"
            )));
        };
        self.blobs().serve(&namespace, request).await
    }
}

/// Collects garbage regularly, and repairs as soon as the servers change. Runs for as long as the
/// leader does.
pub(crate) async fn maintain(control: Control) {
    let (blobs, cluster) = (control.blobs(), LeaderCluster(control.clone()));
    let (mut known, mut next_pass) = (ServerSet::default(), Instant::now() + MIN_PAUSE);
    loop {
        sleep(SERVER_CHECK_INTERVAL).await;
        if control.read(State::data_format).await == DataFormat::Legacy {
            continue;
        }
        let servers = cluster.servers().await;
        let (started, mut result) = (Instant::now(), Ok(()));
        if started >= next_pass {
            result = blobs.collect().await;
            let pause = started.elapsed() * PAUSE_FACTOR;
            next_pass = Instant::now() + pause.clamp(MIN_PAUSE, MAX_PAUSE);
        } else if servers != known && servers.connected.len() > 1 {
            result = blobs.repair(None).await;
        }
        known = servers;
        if let Err(error) = result {
            tracing::warn!(%error, "could not finish the maintenance of agent data; retrying later");
        }
    }
}
