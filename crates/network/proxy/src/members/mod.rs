//! The members of the service network on this node, and the router that links them.

pub(crate) mod blocked;
pub(crate) mod dns;
mod links;
pub(crate) mod registry;
mod saved;
pub(crate) mod shortcuts;
pub(crate) mod traffic;

use std::collections::HashSet;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use prism_fs::Durability;
use prism_router::Router;
use sha2::{Digest, Sha256};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::process::ProxyState;
use crate::protocol::CallReply;
use crate::save_signal::SaveSignal;
use crate::{MemberRegistration, ProxyError, blocking, files};
pub(crate) use links::accept_joins;
use registry::MemberRegistry;
pub(crate) use saved::restore;

/// Registrations fail at once for this long after the router could not be created.
const ROUTER_RETRY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct MemberNetwork {
    ticket_key: [u8; 32],
    registry: Mutex<MemberRegistry>,
    unsaved: SaveSignal,
    link_locks: links::LinkLocks,
    shortcuts: Mutex<shortcuts::ShortcutGrants>,
    pub shortcuts_stale: Notify,
    router: tokio::sync::Mutex<RouterTasks>,
    /// Identifies the router of the registered members.
    pub epoch: watch::Sender<Option<u64>>,
    /// Members lost their router, and no daemon has been notified yet.
    pub links_lost: AtomicBool,
}

#[derive(Default)]
struct RouterTasks {
    listeners: JoinSet<()>,
    failure: Option<(Instant, ProxyError)>,
}

impl MemberNetwork {
    pub(crate) fn new(dir: &Path) -> io::Result<Self> {
        let path = dir.join(files::TICKET_KEY);
        let mut network = Self::default();
        if let Some(key) = files::load(&path) {
            network.ticket_key = key;
        } else {
            getrandom::fill(&mut network.ticket_key)
                .map_err(|error| io::Error::other(error.to_string()))?;
            files::save(&path, &network.ticket_key, Durability::None)?;
            // A new key would recreate Docker containers, but the first start must not wait for a sync.
            let file = files::open(&path)?;
            std::thread::Builder::new().spawn(move || file.sync_all())?;
        }
        Ok(network)
    }

    /// Derives a ticket, so that it stays valid across restarts without being written.
    pub(crate) fn ticket(&self, key: &str) -> String {
        let digest = Sha256::new()
            .chain_update(self.ticket_key)
            .chain_update(key)
            .finalize();
        hex::encode(&digest[..16])
    }

    fn registry(&self) -> MutexGuard<'_, MemberRegistry> {
        self.registry.lock()
    }

    fn at(&self, address: IpAddr) -> Option<Arc<MemberRegistration>> {
        let IpAddr::V4(address) = address else {
            return None;
        };
        self.registry().at(address)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.registry().all().next().is_none()
    }
}

pub(crate) async fn register(proxy: &Arc<ProxyState>, member: MemberRegistration) -> CallReply {
    let epoch = match ensure_router(proxy).await {
        Ok(router) => router.epoch(),
        Err(error) => return CallReply::Failed(error),
    };
    if let Some(instance) = member.instance {
        proxy.upstreams.set_member(instance, true);
    }
    let (key, ticket) = (member.key.clone(), proxy.members.ticket(&member.key));
    let mut registry = proxy.members.registry();
    let is_new = registry.get(&ticket).is_none()
        && member
            .address
            .is_some_and(|it| registry.at(it).is_none() && !registry.released.contains(&it));
    registry.insert(&ticket, member);
    // A member that the file lacks is refused until the daemon registers it again. An outdated
    // member would lend its access to another.
    match is_new {
        true => proxy.members.unsaved.notify_routine(),
        false => proxy.members.unsaved.notify_urgent(),
    }
    CallReply::Registered { key, ticket, epoch }
}

pub(crate) fn unregister(proxy: &ProxyState, key: &str) {
    let Some(member) = proxy.members.registry().remove(&proxy.members.ticket(key)) else {
        return;
    };
    if let Some(instance) = member.instance {
        proxy.upstreams.set_member(instance, false);
        blocked::forget(&proxy.dir, instance);
    }
    proxy.members.unsaved.notify_urgent();
}

pub(crate) fn retain(proxy: &ProxyState, keys: &HashSet<String>) {
    let all: HashSet<_> = proxy
        .members
        .registry()
        .all()
        .map(|member| member.key.clone())
        .collect();
    all.difference(keys).for_each(|key| unregister(proxy, key));
}

/// Runs the background work for members. Never returns.
pub(crate) async fn maintain(proxy: &Arc<ProxyState>) {
    tokio::join!(
        saved::keep_saved(proxy),
        links::keep_swept(proxy),
        shortcuts::keep_fresh(proxy)
    );
}

/// Returns the router, after starting or adopting one if necessary.
async fn ensure_router(proxy: &Arc<ProxyState>) -> Result<Arc<Router>, ProxyError> {
    let members = &proxy.members;
    let mut tasks = members.router.lock().await;
    if let Some(router) = proxy.upstreams.router().filter(|router| router.is_alive()) {
        return Ok(router);
    }
    if let Some((_, error)) = tasks
        .failure
        .as_ref()
        .filter(|(at, _)| at.elapsed() < ROUTER_RETRY)
    {
        return Err(error.clone());
    }
    tasks.listeners.shutdown().await;
    proxy.upstreams.set_router(None);
    let dir = proxy.dir.clone();
    let opened = blocking(move || Router::open(&dir).map(Arc::new)).await;
    match opened.and_then(|router| Ok((traffic::listen(proxy, &router)?, router))) {
        Ok((listeners, router)) => {
            *tasks = RouterTasks {
                listeners,
                failure: None,
            };
            proxy.upstreams.set_router(Some(router.clone()));
            let previous = members.epoch.send_replace(Some(router.epoch()));
            if previous != Some(router.epoch()) && !members.is_empty() {
                tracing::warn!("the router was lost, so its members must restart");
                members.links_lost.store(true, Relaxed);
            }
            members.unsaved.notify_urgent();
            Ok(router)
        }
        Err(cause) => {
            // A host that has had a router can have one again.
            let error = match *members.epoch.borrow() {
                Some(_) => ProxyError::Unavailable(cause.to_string()),
                None => ProxyError::NoRouter(cause.to_string()),
            };
            tracing::warn!("{error}");
            tasks.failure = Some((Instant::now(), error.clone()));
            Err(error)
        }
    }
}
