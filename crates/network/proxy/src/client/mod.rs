//! The daemon's handle to the proxy.

mod connection;
mod instances;
mod state;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use prism_runtime::ServiceLink;
use prism_services::{
    EndpointState, ProxyReport, ServiceTable, TableChange, TableUpdate, VisitorAnswer, VisitorQuery,
};
use prism_tunnel::TunnelCredentials;
use prism_types::InstanceId;
use prism_types::workload_metrics::TrafficReport;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::protocol::{CallReply, ProxyRequest, TRAFFIC_VERSION, frame};
use crate::save_signal::SaveSignal;
use crate::upstream::REQUEST_DRAIN;
use crate::{MemberRegistration, ProxyError, ProxyLauncher, ProxySettings, blocking, files};
use state::ClientState;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(4);

/// Starts the proxy when it is needed, adopts a running one, and restarts it after a crash. Methods
/// that are not async never block. Dropping the last clone leaves the proxy running.
#[derive(Clone)]
pub struct ProxyClient {
    shared: Arc<SharedClient>,
    _tasks: Arc<JoinSet<()>>,
}

struct SharedClient {
    dir: PathBuf,
    launcher: Option<ProxyLauncher>,
    state: Mutex<ClientState>,
    changed: Notify,
    table_changed: SaveSignal,
    reports: watch::Sender<ProxyReport>,
    router_lost: watch::Sender<u64>,
}

impl SharedClient {
    fn state(&self) -> MutexGuard<'_, ClientState> {
        self.state.lock()
    }
}

impl std::fmt::Debug for ProxyClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ProxyClient")
            .field(&self.shared.dir)
            .finish()
    }
}

impl ProxyClient {
    /// Loads the table that is saved in `dir`. Must be called inside a tokio runtime.
    pub fn new(dir: impl Into<PathBuf>, settings: ProxySettings) -> Self {
        Self::with_launcher(dir, settings, None)
    }

    /// The path of the proxy's [listener list](prism_runtime::listener_list).
    pub fn listener_list(&self) -> PathBuf {
        self.shared.dir.join(files::LISTENERS)
    }

    /// As [`Self::new`]. If there is a `launcher`, it starts the proxy.
    pub fn with_launcher(
        dir: impl Into<PathBuf>,
        settings: ProxySettings,
        launcher: Option<ProxyLauncher>,
    ) -> Self {
        let dir = dir.into();
        let dir = std::path::absolute(&dir).unwrap_or(dir);
        let state = ClientState {
            settings,
            table: saved_table(&dir),
            ..ClientState::default()
        };
        let shared = Arc::new(SharedClient {
            dir,
            launcher,
            state: Mutex::new(state),
            changed: Notify::new(),
            table_changed: SaveSignal::default(),
            reports: watch::Sender::default(),
            router_lost: watch::Sender::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(connection::maintain(shared.clone()));
        tasks.spawn(connection::save_tables(shared.clone()));
        Self {
            shared,
            _tasks: Arc::new(tasks),
        }
    }

    /// Whether the node serves all routes and published ports.
    pub fn is_ingress(&self) -> bool {
        self.shared.state().settings.ingress
    }

    /// Replaces the certificates for tunnels to other nodes.
    pub fn set_credentials(&self, credentials: TunnelCredentials) {
        self.change(|state| {
            state.credentials = Some(credentials.clone());
            state.send(&ProxyRequest::Credentials(credentials));
        });
    }

    /// Applies changes from the leader.
    pub fn update(&self, update: TableUpdate) {
        let is_routine = !update.reset
            && update.changes.iter().all(|change| {
                matches!(
                    change,
                    TableChange::Endpoint(_) | TableChange::RemoveEndpoint(_)
                )
            });
        self.change(|state| {
            state.has_live_table = true;
            state.table.apply(update.clone());
            state.send(&ProxyRequest::Table(update));
            state.replace_outdated_proxy();
        });
        match is_routine {
            true => self.shared.table_changed.notify_routine(),
            false => self.shared.table_changed.notify_urgent(),
        }
    }

    /// Reads the table. `read` must not call this client.
    pub fn with_table<T>(&self, read: impl FnOnce(&ServiceTable) -> T) -> T {
        read(&self.shared.state().table)
    }

    /// Adds or replaces a member. A key always gets the same ticket.
    pub async fn register(&self, member: MemberRegistration) -> Result<ServiceLink, ProxyError> {
        let (key, address) = (member.key.clone(), member.address);
        let call = self.change(|state| {
            state.stopped = false;
            state.members.insert(key.clone(), member.clone());
            state.call(|call| ProxyRequest::Register {
                call: Some(call),
                member,
            })
        });
        let error = match self.reply(call, CALL_TIMEOUT).await {
            Some(CallReply::Registered { ticket, .. }) => {
                let socket = self.shared.dir.join(files::JOIN_SOCKET);
                return Ok(ServiceLink {
                    socket,
                    ticket,
                    address,
                });
            }
            Some(CallReply::Failed(error)) => error,
            _ => ProxyError::Unavailable(format!(
                "it did not respond; see {}",
                self.shared.dir.join(files::LOG).display()
            )),
        };
        // After a temporary failure the member stays, because its program may be running.
        if matches!(error, ProxyError::NoRouter(_)) {
            self.unregister(&key);
        }
        Err(error)
    }

    /// Removes a member and its links.
    pub fn unregister(&self, key: &str) {
        self.change(|state| {
            state.forget(key);
            state.send(&ProxyRequest::Unregister(key.to_owned()));
        });
    }

    /// Removes all other members, including those of an earlier daemon.
    pub fn retain(&self, keys: impl IntoIterator<Item = String>) {
        let keys = keys.into_iter().collect();
        self.change(|state| state.retain(keys));
    }

    /// Overrides the table for a local instance. Becoming ready also ends a drain.
    pub fn set_ready(&self, instance: InstanceId, ready: bool) {
        let local = if ready {
            EndpointState::Ready
        } else {
            EndpointState::Starting
        };
        self.change(|state| state.set_local(instance, local));
    }

    /// Withdraws traffic from a local instance. Returns when it is idle or its drain time has passed.
    pub async fn drain(&self, instance: InstanceId) {
        let call = self.change(|state| {
            state.set_local(instance, EndpointState::Draining);
            let may_run = state.outbox.is_some() || state.needs_proxy();
            may_run.then(|| state.call(|call| ProxyRequest::AwaitDrain { call, instance }))
        });
        if let Some(call) = call {
            let limit =
                self.with_table(|table| table.service(table.endpoint(instance)?.service)?.drain);
            let limit = limit.map_or(REQUEST_DRAIN, |limit| Duration::from_millis(limit.0));
            self.reply(call, limit + Duration::from_secs(5)).await;
        }
    }

    /// Takes the requests counted since the previous call. Returns `None` if no proxy counts them.
    pub async fn take_traffic(&self) -> Option<Vec<TrafficReport>> {
        let call = self.change(|state| {
            state.calls.retain(|_, (_, caller)| !caller.is_closed());
            let counts = state.outbox.is_some() && state.version >= TRAFFIC_VERSION;
            counts.then(|| state.call(|call| ProxyRequest::TakeTraffic { call }))
        })?;
        match self.reply(call, TRAFFIC_TIMEOUT).await? {
            CallReply::Traffic(reports) => Some(reports),
            _ => None,
        }
    }

    /// The proxy's numbered questions for the leader. Replaces the previous receiver.
    pub fn visitor_queries(&self) -> mpsc::Receiver<(u64, VisitorQuery)> {
        let (sender, receiver) = mpsc::channel(crate::visitors::MAX_OPEN_QUERIES);
        self.shared.state().visitors = Some(sender);
        receiver
    }

    /// Answers one of [`Self::visitor_queries`].
    pub fn answer_visitor(&self, call: u64, answer: VisitorAnswer) {
        self.change(|state| state.send(&ProxyRequest::Visitor { call, answer }));
    }

    /// The proxy's status, which is empty while no proxy runs.
    pub fn reports(&self) -> watch::Receiver<ProxyReport> {
        self.shared.reports.subscribe()
    }

    /// Counts the times that running members lost their links. They must restart to join again.
    pub fn router_lost(&self) -> watch::Receiver<u64> {
        self.shared.router_lost.subscribe()
    }

    fn change<T>(&self, change: impl FnOnce(&mut ClientState) -> T) -> T {
        let result = change(&mut self.shared.state());
        self.shared.changed.notify_one();
        result
    }

    async fn reply(
        &self,
        (call, reply): (u64, oneshot::Receiver<CallReply>),
        limit: Duration,
    ) -> Option<CallReply> {
        let reply = tokio::time::timeout(limit, reply).await;
        self.shared.state().calls.remove(&call);
        reply.ok()?.ok()
    }
}

/// The service table that a daemon last saved in `dir`, or an empty one.
pub fn saved_table(dir: &Path) -> ServiceTable {
    let mut table = ServiceTable::default();
    table.apply(files::load(&dir.join(files::TABLE)).unwrap_or_default());
    table
}

/// Stops the proxy and the router of `dir`, if they run.
pub async fn shutdown(dir: &Path) -> io::Result<()> {
    let dir = dir.to_owned();
    blocking(move || shutdown_blocking(&dir)).await
}

/// As [`shutdown`], without a runtime.
pub fn shutdown_blocking(dir: &Path) -> io::Result<()> {
    if let Ok(mut socket) = prism_router::join::connect(&dir.join(files::CONTROL_SOCKET)) {
        socket.set_read_timeout(Some(Duration::from_secs(10)))?;
        let sent = socket.write_all(&frame(&ProxyRequest::Shutdown));
        // The socket closes when the proxy exits.
        let closed = sent.and_then(|()| io::copy(&mut socket, &mut io::sink()));
        if closed.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the service proxy did not stop within 10 s",
            ));
        }
    }
    let _may_be_missing = std::fs::remove_file(dir.join(files::MEMBERS));
    prism_router::shutdown(dir)
}
