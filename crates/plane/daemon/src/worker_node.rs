//! A worker-only node. It joins with a token, reconnects to the servers as needed and opens no cluster port. Its work
//! continues while no server is reachable.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_cluster::{DialedSession, Membership, probe, unix_now};
use prism_pki::{ClusterId, Pin, Role, again_in};
use prism_protocol::NodeRpc;
use prism_proxy::ProxyClient;
use prism_runtime::Runtime;
use prism_sandbox::ProcessRuntime;
use prism_services::TableUpdate;
use prism_store::BoxFuture;
use prism_telemetry::{catalog, global};
use prism_transport::{WireError, carry_greeted, greet_control};
use prism_types::{Millis, Name, NodeId};
use prism_worker::{Departure, Worker};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::error::NodeError;
use crate::identity::{self, Identity};
use crate::joining::{JoinConfig, enter, fresh_id, joining_key, lock, resolve};
use crate::node::{PanicGuard, STOP_WAIT, open_apart};
use crate::saved_addresses::SavedAddresses;
use crate::services::{self, ClusterExposure, CredentialSource};
use crate::worker_dialer::{Dialer, is_out};
use crate::worker_status::note_session;
use crate::{NodeConfig, StartedAs, format, join_check, started_as};

/// Between two attempts to reach a server: at first, and at most.
const SOON: Duration = Duration::from_millis(200);
const LATER: Duration = Duration::from_secs(5);
/// What runs on a node that is no member any more has so long to end.
const GRACE: Millis = Millis(5_000);
/// How often the certificate is looked at.
const LOOK: Duration = Duration::from_secs(1);
/// A session of this length was a good one: the next attempt is soon.
const GOOD: Duration = Duration::from_secs(10);
/// So many short sessions in a row are more than new servers and a new root bring about.
const SHORT_MAX: u32 = 12;

/// How often a node that is out tries its token, each time at another server.
const REJOINS: u32 = 7;

/// A node that runs work.
#[derive(Debug)]
pub struct WorkerNode {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: Name,
    /// Its cluster.
    pub cluster: ClusterId,
    runtime: Arc<ProcessRuntime>,
    runs_end: bool,
    extension: Option<Arc<dyn crate::NodeExtension>>,
    data_dir: PathBuf,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
    _lock: File,
}

/// Starts a node that runs work; it joins first, if it has not before.
///
/// # Errors
/// When the directory cannot be used, or the cluster does not let it in. Later no server need be reachable.
pub fn start_worker(
    config: NodeConfig,
    joining: JoinConfig,
) -> BoxFuture<'static, Result<WorkerNode, NodeError>> {
    Box::pin(async move {
        global().set(&catalog::WORKER_CONNECTED, [], 0.0);
        let data = &config.data_dir.clone();
        let directory = |e| NodeError::Directory(data.display().to_string(), e);
        let mut private = fs::DirBuilder::new();
        private.recursive(true).mode(0o700);
        private.create(data).map_err(directory)?;
        let lock = lock(data)?;
        format::check(data, &[])?;
        prism_sandbox::drop_default_acl(data);
        crate::permissions::close_own_folders(data);
        if started_as(data) == Some(StartedAs::Server) {
            let data = data.display();
            return Err(NodeError::Foreign(format!(
                "{data} is the directory of a server, but this node was started as a worker"
            )));
        }
        let runs_end = config.runs_end_with_node;
        let mut config = config;
        config.join = Some(joining.clone());
        let kept = Membership::load(data).map_err(NodeError::Member)?;
        join_check::check(&config, kept.as_ref(), None).await?;
        let (own, me) = member(&config, &joining).await?;
        // Without a proxy a worker opens no port, so borrowed workers can share a host.
        let proxy = match config.borrowed {
            Some(_) => None,
            None => services::proxy_client(&config, own.id, ClusterExposure::Worker).await?,
        };
        let (worker, runtime) = open_apart(&config, &own, proxy.clone()).await?;
        crate::worker_status::write(data, &runtime.capabilities());
        let stop = CancellationToken::new();
        let cluster = me.cluster;
        let dialer = Arc::new(Dialer::new(data.clone(), joining, own.clone(), me)?);
        // The session's first dial holds the identity, possibly for seconds, so it is read first.
        let source = CredentialSource::Worker(dialer.clone());
        let follow = proxy
            .clone()
            .map(|proxy| source.follow(proxy, stop.clone()));
        let mut tasks = vec![
            prism_spawn::task(keep_session(
                dialer.clone(),
                worker,
                proxy,
                runtime.clone(),
                config.borrowed.map(|borrowed| borrowed.departure),
                stop.clone(),
            )),
            prism_spawn::task(keep_certificate(dialer, stop.clone())),
        ];
        tasks.extend(follow);
        Ok(WorkerNode {
            id: own.id,
            name: own.name,
            cluster,
            runtime,
            runs_end,
            extension: config.extension.clone(),
            data_dir: data.clone(),
            stop,
            tasks,
            _lock: lock,
        })
    })
}

/// Who this node is, as it was kept or after it has joined.
async fn member(
    config: &NodeConfig,
    joining: &JoinConfig,
) -> Result<(Identity, Membership), NodeError> {
    let data = &config.data_dir;
    let directory = |e| NodeError::Directory(data.display().to_string(), e);
    let kept = Membership::load(data).map_err(NodeError::Member)?;
    let before = identity::kept(data).map_err(directory)?;
    let mut name = config.name.as_ref();
    if let (Some(_), Some(before)) = (&kept, &before)
        && let Some(other) = name.take_if(|name| **name != before.name)
    {
        tracing::warn!(
            "this node joined as {} and keeps that name; to rename it to {other}, or if this data directory is a copy, rejoin with an empty directory",
            before.name
        );
    }
    let own = identity::load(data, name, fresh_id()).map_err(directory)?;
    let me = match kept {
        Some(me) if me.role == Role::Worker && me.node == own.id => {
            known_root(data, joining, &own, me).await?
        }
        Some(me) => {
            return Err(NodeError::Foreign(format!(
                "{} belongs to {} {}, but this is worker {}",
                data.join("identity.json").display(),
                me.role,
                me.node,
                own.id
            )));
        }
        None => {
            let me = enter(data, joining, &own, &joining_key(data)?, None).await?;
            let _only_a_copy = fs::remove_file(data.join("joining.key"));
            me
        }
    };
    Ok((own, me))
}

/// A member whose token is of another root than those that it trusts joins again: the root was changed while it was away. If that fails,
/// it stays who it is: the token may be an old one.
async fn known_root(
    data: &Path,
    joining: &JoinConfig,
    own: &Identity,
    me: Membership,
) -> Result<Membership, NodeError> {
    let pins = prism_pki::pins_in(&me.roots).map_err(|e| NodeError::Member(e.into()))?;
    let other = joining.token.filter(|token| !pins.contains(&token.pin));
    if other.is_none() {
        if joining.token.is_some() {
            tracing::warn!(
                "ignoring the join token because this node has already joined; to change its labels, run: prismctl node label {} KEY=VALUE",
                own.name
            );
        }
        return Ok(me);
    }
    let mut joining = joining.clone();
    joining.servers.extend(SavedAddresses::load(data).servers);
    let has_files =
        |kind: &&str| fs::read_dir(data.join(kind)).is_ok_and(|mut all| all.next().is_some());
    if let Some(token) = other
        && ["worker/scratch", "worker/snapshots"].iter().any(has_files)
        && are_two_clusters(&joining.servers, token.pin, &pins).await
    {
        return Err(NodeError::Foreign(format!(
            "{} has sandboxes or snapshots of cluster {}, which is still running; the join token is for another cluster, and joining would delete them",
            data.display(),
            me.cluster
        )));
    }
    match enter(data, &joining, own, &me.key, None).await {
        Ok(joined) => Ok(joined),
        Err(why) => {
            tracing::warn!(
                "this node stays in cluster {} because it cannot join the token's cluster: {why}",
                me.cluster
            );
            Ok(me)
        }
    }
}

/// Whether one of these servers has the `other` root only, and another one of its `own` only. While a root is changed a server has both.
async fn are_two_clusters(servers: &[String], other: Pin, own: &[Pin]) -> bool {
    let (mut is_other, mut is_own) = (false, false);
    for server in servers {
        for address in resolve(server).await.unwrap_or_default() {
            let has_other = probe(address, other).await.is_ok();
            let mut has_own = false;
            for pin in own {
                has_own |= probe(address, *pin).await.is_ok();
            }
            is_other |= has_other && !has_own;
            is_own |= has_own && !has_other;
        }
    }
    is_other && is_own
}

impl WorkerNode {
    /// Which tasks no sandbox can be made for here.
    pub fn lacking(&self) -> prism_worker::PlainInstead {
        prism_worker::lacking(&self.runtime.capabilities())
    }

    /// Stops in order. What runs goes on unless it ends with the node, and is taken up again at the next start.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop.cancel();
            for task in self.tasks {
                if tokio::time::timeout(STOP_WAIT, task).await.is_err() {
                    tracing::warn!("a component did not stop in time; continuing shutdown");
                }
            }
            if self.runs_end {
                let (extension, runtime, data) =
                    (self.extension, self.runtime, self.data_dir.clone());
                let _ended_or_panicked = prism_spawn::blocking(move || {
                    if let Some(extension) = extension {
                        extension.stop_workloads(&data, &*runtime);
                    }
                    runtime.shutdown();
                })
                .await;
                prism_worker::Worker::remove_secrets(self.id);
                services::stop_proxy(&self.data_dir).await;
            }
        })
    }
}

/// A little more or less, so that workers that lost their server together do not all come back together.
fn spread(wait: Duration) -> Duration {
    let mut byte = [0];
    let _zero_will_do = rustix::rand::getrandom(&mut byte, rustix::rand::GetRandomFlags::empty());
    wait.mul_f64(0.5 + f64::from(byte[0]) / 255.0)
}

/// Serves a session until it is over; answers why, if it was not ended here.
async fn serve(
    dialled: DialedSession,
    worker: &mut Worker,
    service: Arc<dyn NodeRpc>,
    stop: &CancellationToken,
) -> Option<WireError> {
    let greeted = tokio::select! {
        greeted = greet_control(dialled.stream) => greeted,
        () = stop.cancelled() => return None,
    };
    let greeted = match greeted {
        Ok(greeted) => greeted,
        Err(why) => return Some(why),
    };
    let (far, end) = prism_protocol::pair();
    let carried = prism_spawn::task(carry_greeted(greeted, far, service));
    worker.run(end, stop.clone()).await;
    if carried.is_finished() {
        return carried.await.ok();
    }
    carried.abort();
    None
}

async fn keep_session(
    dialer: Arc<Dialer>,
    mut worker: Worker,
    proxy: Option<ProxyClient>,
    runtime: Arc<ProcessRuntime>,
    departure: Option<Departure>,
    stop: CancellationToken,
) {
    let _vital = PanicGuard("the worker's session");
    let service = worker.service();
    let (mut wait, mut told, mut short) = (SOON, String::new(), 0_u32);
    let mut rejoins = 0;
    loop {
        let dial = async {
            // A session that is refused is just closed; the answer to a renewal says why.
            if short > 0
                && short.is_multiple_of(3)
                && let Err(why) = dialer.renew().await
                && is_out(&why)
            {
                return Err(why);
            }
            dialer.dial().await
        };
        match stop.run_until_cancelled(dial).await {
            None => return,
            Some(Ok(dialled)) => {
                told.clear();
                rejoins = 0;
                note_session(&dialer.data, None);
                let began = Instant::now();
                tracing::info!(server = %dialled.peer.holder.id, "connected");
                global().set(&catalog::WORKER_CONNECTED, [], 1.0);
                let over = serve(dialled, &mut worker, service.clone(), &stop).await;
                global().set(&catalog::WORKER_CONNECTED, [], 0.0);
                if let Some(why) = over {
                    tracing::warn!(%why, "disconnected from the server; running work continues");
                }
                short = short % SHORT_MAX + 1;
                if began.elapsed() > GOOD {
                    (wait, short) = (SOON, 0);
                }
                if short == SHORT_MAX {
                    tracing::warn!(
                        "sessions keep ending early; if another machine uses a copy of this data directory, the two disconnect each other: stop one and rejoin it with an empty directory"
                    );
                }
            }
            // A borrowed machine's token is used up, so it cannot rejoin.
            Some(Err(why)) if is_out(&why) && departure.is_some() => {
                return departure.iter().for_each(Departure::mark_removed);
            }
            // Once, not at every attempt.
            Some(Err(why)) if is_out(&why) => {
                if std::mem::replace(&mut told, "out".to_owned()) != told {
                    note_session(&dialer.data, Some(&why.to_string()));
                    suspend(&worker, proxy.as_ref());
                    let again = left_out(&why, &dialer, runtime.clone());
                    // The server that was asked may be one that is denied itself.
                    rejoins += 1;
                    if stop.run_until_cancelled(again).await == Some(true) && rejoins < REJOINS {
                        told.clear();
                    }
                }
            }
            Some(Err(why)) => {
                if std::mem::replace(&mut told, why.to_string()) != told {
                    report_no_session(&dialer, &why);
                }
            }
        }
        stop.run_until_cancelled(tokio::time::sleep(spread(wait)))
            .await;
        wait = (wait * 2).min(LATER);
    }
}

fn report_no_session(dialer: &Dialer, why: &NodeError) {
    note_session(&dialer.data, Some(&why.to_string()));
    tracing::warn!(%why, "no session with a server; running work continues; will retry");
    if matches!(why, NodeError::Member(e) if e.has_unknown_root()) {
        tracing::warn!(
            "if the root CA was rotated while this node was offline, start it with a new --token-file"
        );
    }
}

/// Stops the instances, listeners and tunnels of a node that is no longer in its cluster.
fn suspend(worker: &Worker, proxy: Option<&ProxyClient>) {
    worker.suspend_instances();
    if let Some(proxy) = proxy {
        proxy.update(TableUpdate {
            reset: true,
            changes: Vec::new(),
        });
    }
}

/// The cluster has given this node's work to others, and cannot end it here any more. One that was only forgotten joins again, if it has a token;
/// answers whether that is worth another try, should it still be out.
async fn left_out(why: &NodeError, dialer: &Dialer, runtime: Arc<ProcessRuntime>) -> bool {
    let end = move || {
        let live = runtime
            .observe()?
            .into_iter()
            .filter(|run| run.exited.is_none() && run.id.as_task().is_some());
        let ids: Vec<_> = live.map(|run| run.id).collect();
        runtime.stop(&ids, GRACE).map(|()| ids.len())
    };
    match prism_spawn::blocking(end)
        .await
        .expect("asking the runtime does not panic")
    {
        Ok(ended) => {
            tracing::warn!(%why, ended, "this node is no longer in its cluster and is stopping its work")
        }
        Err(error) => {
            tracing::error!(%why, %error, "cannot stop this node's work; stop prismd, then run: prismd end")
        }
    }
    let joined = dialer.rejoin().await;
    match &joined {
        Ok(()) => tracing::info!("this node has joined again"),
        Err(why) => tracing::warn!(
            %why,
            "cannot rejoin. If this node was offline too long or its issuing server was denied, start it with a new --token-file (prismctl server join-token). If it was removed or denied, first run `prismctl ca allow` with its ID; keep the data directory, which holds its volumes"
        ),
    }
    !matches!(joined, Err(NodeError::NoToken))
}

/// By the time of day, and not by a timer: that stands still while the machine sleeps.
async fn keep_certificate(dialer: Arc<Dialer>, stop: CancellationToken) {
    let mut jitter = [0; 4];
    let _zero_will_do = rustix::rand::getrandom(&mut jitter, rustix::rand::GetRandomFlags::empty());
    let jitter = u32::from_le_bytes(jitter);
    let look = async || {
        tokio::time::sleep(LOOK).await;
        dialer.keep_unsaved().await;
        if !dialer.life().await.is_due(jitter, unix_now()) {
            return;
        }
        if let Err(why) = dialer.renew().await {
            tracing::warn!(%why, "cannot renew this node's certificate; will retry");
        }
        // One that lives for minutes only may be due again at once.
        let life = dialer.life().await;
        if life.is_due(jitter, unix_now()) {
            tokio::time::sleep(spread(Duration::from_secs(again_in(life, unix_now())))).await;
        }
    };
    while stop.run_until_cancelled(look()).await.is_some() {}
}
