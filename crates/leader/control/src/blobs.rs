//! Connects agents' blob storage to the leader's sessions and state, and schedules its maintenance.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use prism_agent_blobs::{
    BlobAnswer, BlobCall, BlobCluster, BlobError, BlobRequest, LiveRoots, ReplicatedBlobs,
    RootSummaries, ServerSet,
};
use prism_background::CallFailure;
use prism_protocol::rpc;
use prism_state::{DataFormat, State};
use prism_types::{ConditionKind, InstanceId, Name, NodeId, NodeState};
use tokio::time::{Instant, sleep, timeout};

use crate::Control;
use crate::blob_roots::live_roots;
use crate::replication::{ServerQuorum, server_name};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest pause between rounds of collection. An upload must be committed within three.
const MIN_PAUSE: Duration = Duration::from_secs(30);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The pause as a multiple of the last round's duration.
const PAUSE_FACTOR: u32 = 10;
const SERVER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

async fn call_store(
    control: &Control,
    server: NodeId,
    call: BlobCall,
) -> Result<BlobAnswer, BlobError> {
    let failed = |why: &str| BlobError::Unavailable(why.to_owned());
    let node = control
        .node(server)
        .ok_or_else(|| failed("not connected"))?;
    match timeout(CALL_TIMEOUT, node.call(rpc::Blobs(call))).await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => Err(failed(&error.message)),
        Err(_) => Err(failed("timed out")),
    }
}

/// A server that loses power misses its heartbeats long before its connection breaks.
async fn until_silent(control: &Control, server: NodeId) {
    let is_healthy = |s: &State| {
        s.node(server)
            .is_some_and(|node| node.record().state == NodeState::Healthy)
    };
    loop {
        sleep(SERVER_CHECK_INTERVAL).await;
        if !control.read(is_healthy).await {
            return;
        }
    }
}

struct LeaderCluster(Control);

impl BlobCluster for LeaderCluster {
    fn servers(&self) -> BoxFuture<'_, ServerSet> {
        Box::pin(async move {
            let members = |s: &State| {
                let named = s
                    .servers()
                    .map(|server| (server.id, server_name(s, server.id)));
                let can_shard = s.data_format() >= DataFormat::Turns;
                (
                    Vec::from_iter(named),
                    ServerQuorum::of(s).required(),
                    can_shard,
                )
            };
            let (members, required, can_shard) = self.0.read(members).await;
            let (total, sessions) = (members.len().max(1), self.0.sessions());
            let (mut connected, mut offline) = (Vec::new(), Vec::new());
            // A standalone server has no member record.
            if members.is_empty() {
                connected.extend(
                    sessions
                        .iter()
                        .find(|(_, s)| !s.is_remote)
                        .map(|(id, _)| *id),
                );
            }
            for (id, name) in members {
                match sessions.get(&id) {
                    Some(_) => connected.push(id),
                    None => offline.push(name),
                }
            }
            connected.sort_by_key(|id| sessions.get(id).map(|s| s.is_remote));
            ServerSet {
                connected,
                offline,
                total,
                required,
                can_shard,
            }
        })
    }

    fn call(
        &self,
        server: NodeId,
        call: BlobCall,
    ) -> BoxFuture<'static, Result<BlobAnswer, BlobError>> {
        let control = self.0.clone();
        Box::pin(async move {
            let result = tokio::select! {
                result = call_store(&control, server, call) => result,
                () = until_silent(&control, server) => Err(BlobError::Unavailable("not responding".to_owned())),
            };
            let Err(BlobError::Unavailable(why)) = result else {
                return result;
            };
            let name = control.read(|s| server_name(s, server)).await;
            Err(BlobError::Unavailable(format!("server {name}: {why}")))
        })
    }

    fn summaries(&self) -> BoxFuture<'_, Result<RootSummaries, BlobError>> {
        Box::pin(async move { self.0.read(live_roots).await.summaries() })
    }

    fn roots(&self, namespaces: BTreeSet<Name>) -> BoxFuture<'_, Result<LiveRoots, BlobError>> {
        Box::pin(async move {
            let snapshot = self.0.read(live_roots).await;
            let roots = self.0.load_roots_of(snapshot, namespaces).await?;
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
    pub async fn has_agent_data(&self) -> bool {
        self.read(|s| {
            s.agent_specs().any(|spec| !spec.tree_digests().is_empty()) || !live_roots(s).is_empty()
        })
        .await
    }

    /// Fails unless the instance is an agent's run on this node.
    pub(crate) async fn run_namespace(
        &self,
        node: NodeId,
        run: InstanceId,
    ) -> Result<Name, BlobError> {
        let namespace = |s: &State| {
            let run = s.instance(run)?;
            (run.node == Some(node) && run.spec.agent.is_some()).then(|| run.spec.namespace.clone())
        };
        let Some(namespace) = self.read(namespace).await else {
            return Err(BlobError::Invalid(format!(
                "instance {run} is not an agent's run on this node"
            )));
        };
        Ok(namespace)
    }

    /// Serves a request in the namespace of an agent's run, if that run is on the requesting node.
    pub(crate) async fn serve_blobs(
        &self,
        node: NodeId,
        run: InstanceId,
        request: BlobRequest,
    ) -> Result<BlobAnswer, BlobError> {
        let namespace = self.run_namespace(node, run).await?;
        self.blobs().serve(&namespace, request).await
    }
}

/// Maintains agents' blobs for as long as the leader runs.
pub(crate) async fn maintain(control: Control) {
    // Apart from the passes, so that pins do not pile up during a long one.
    let expire_pins = async {
        let key = ConditionKind::AgentStorage.of("pins");
        let mut runner = control.runner(key).every(MIN_PAUSE);
        loop {
            runner.pause().await;
            let round = async { control.blobs().expire_pins() };
            runner.round_infallible(round).await;
        }
    };
    tokio::join!(expire_pins, collect_and_repair(&control));
}

/// Collects garbage regularly, and repairs as soon as the servers change.
async fn collect_and_repair(control: &Control) {
    let (blobs, cluster) = (control.blobs(), LeaderCluster(control.clone()));
    let (mut known, mut next_pass) = (ServerSet::default(), Instant::now() + MIN_PAUSE);
    let mut runner = control
        .runner(ConditionKind::AgentStorage.of("maintenance"))
        .late_after(crate::conditions::TRANSFER_TIME);
    loop {
        // A server can return with another disk between two checks.
        let connected = control.shared.server_connected.notified();
        if timeout(SERVER_CHECK_INTERVAL, connected).await.is_ok() {
            known = ServerSet::default();
        }
        if control.read(State::data_format).await == DataFormat::Legacy {
            continue;
        }
        let servers = cluster.servers().await;
        let started = Instant::now();
        let (is_pass_due, is_repair_due) = (
            started >= next_pass,
            servers != known && servers.connected.len() > 1,
        );
        known = servers;
        let round = async {
            let mut result = Ok(());
            if is_pass_due {
                result = blobs.collect().await;
                let pause = started.elapsed() * PAUSE_FACTOR;
                next_pass = Instant::now() + pause.clamp(MIN_PAUSE, MAX_PAUSE);
            }
            if is_repair_due {
                result = result.and(blobs.repair(None).await);
            }
            result.map_err(CallFailure::later)
        };
        if is_pass_due || is_repair_due {
            runner.round(round).await;
        }
    }
}
