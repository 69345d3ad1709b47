//! Links members to the router, and frees the addresses of those that are gone.

use std::collections::HashSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use prism_background::{CallFailure, LoopRunner};
use prism_router::Router;
use prism_router::join::JoinRequest;
use prism_types::ConditionKind;
use tokio::net::UnixListener;
use tokio::sync::Semaphore;

use super::ensure_router;
use crate::process::ProxyState;
use crate::{blocking, sockets};

const MAX_JOINS: usize = 32;
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Orders the linking and unlinking of one address. A slow unlink delays few other addresses.
#[derive(Default)]
pub(super) struct LinkLocks([Mutex<()>; 32]);

impl LinkLocks {
    fn lock(&self, address: Ipv4Addr) -> MutexGuard<'_, ()> {
        self.0[address.to_bits() as usize % self.0.len()].lock()
    }
}

pub(crate) async fn accept_joins(proxy: Arc<ProxyState>, listener: UnixListener) {
    let slots = Arc::new(Semaphore::new(MAX_JOINS));
    while let Ok(slot) = slots.clone().acquire_owned().await {
        match listener
            .accept()
            .await
            .and_then(|(socket, _)| socket.into_std())
        {
            Ok(socket) => {
                let proxy = proxy.clone();
                tokio::task::spawn_blocking(move || {
                    let request = socket
                        .set_nonblocking(false)
                        .and_then(|()| JoinRequest::read(socket));
                    if let Err(error) = request.and_then(|request| join(&proxy, request)) {
                        tracing::warn!("a member could not join: {error}");
                    }
                    drop(slot);
                });
            }
            Err(error) => sockets::pause_after(error).await,
        }
    }
}

fn join(proxy: &ProxyState, request: JoinRequest) -> io::Result<()> {
    let members = &proxy.members;
    let refuse = |request: JoinRequest, reason: &str| {
        request.refuse(reason);
        Err(io::Error::other(reason))
    };
    let Some(member) = members.registry().get(request.ticket()) else {
        return refuse(request, "the run is not registered with the service proxy");
    };
    let Some(router) = proxy.upstreams.router() else {
        return refuse(request, "the service network's router is not running");
    };
    let free = std::iter::from_fn(|| members.registry().next_client_address());
    // A link without an owner is about to be removed, or was created just before a crash.
    let Some(address) = member.address.or_else(|| {
        free.take(1 << 16)
            .find(|address| !router.is_linked(*address))
    }) else {
        return refuse(
            request,
            "this node has no free address on the service network",
        );
    };
    let _linking = members.link_locks.lock(address);
    let is_owner = members.registry().owns(request.ticket(), address);
    if !is_owner {
        members.registry().assign(request.ticket(), address);
        members.unsaved.notify_urgent();
    }
    if let Some(instance) = member.instance {
        proxy.upstreams.note_joined(instance);
    }
    let linked = request.accept(&router, address);
    members.shortcuts_stale.notify_one();
    linked
}

/// Also replaces a router that has died.
pub(super) async fn keep_swept(proxy: &Arc<ProxyState>) {
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("unused links"))
        .every(SWEEP_INTERVAL);
    loop {
        runner.pause().await;
        let router = match proxy.members.is_empty() {
            false if proxy.dir.exists() => ensure_router(proxy).await.ok(),
            _ => proxy.upstreams.router(),
        };
        let (proxy, Some(router)) = (proxy.clone(), router) else {
            continue;
        };
        let swept = blocking(move || sweep(&proxy, &router));
        runner
            .round(async { swept.await.map_err(CallFailure::later) })
            .await;
    }
}

/// A link vanishes with its namespace, which is the only sign that one task of a job has ended.
fn sweep(proxy: &ProxyState, router: &Router) -> io::Result<()> {
    let members = &proxy.members;
    let clients = members.registry().client_addresses();
    for address in clients {
        let _linking = members.link_locks.lock(address);
        if !router.is_linked(address) {
            members.registry().release(address);
            members.unsaved.notify_urgent();
        }
    }
    let released: HashSet<_> = members.registry().released.clone();
    for address in released {
        let _linking = members.link_locks.lock(address);
        if members.registry().released.remove(&address) {
            // A restarted proxy must not unlink the address's next owner.
            members.unsaved.notify_urgent();
            router.unlink(address)?;
            members.shortcuts_stale.notify_one();
        }
    }
    Ok(())
}
