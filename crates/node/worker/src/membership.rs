//! Registers instances and jobs with the service proxy. A member's key is its instance or job ID.
//! A meter whose model server is a workload is a second member, so that only the meter has that grant.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prism_lifecycle::ServiceView;
use prism_protocol::TableKeys;
use prism_proxy::{MemberRegistration, ProxyClient, ProxyError};
use prism_runtime::ServiceLink;
use prism_services::{MemberIdentity, ServiceTable, TableUpdate};
use prism_spec::Attachments;
use prism_types::{Id, Name, NodeId, WorkloadId};
use tokio::sync::watch;

/// Why a member was not registered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MembershipError {
    #[error("this node has no service network; run the work on a node of prismd")]
    NoNetwork,
    #[error(transparent)]
    Proxy(#[from] ProxyError),
}

/// The delays cover a restart of the proxy.
const RETRY_DELAYS_MS: [u64; 3] = [100, 500, 2_000];

fn meter_key(owner: impl std::fmt::Display) -> String {
    format!("{owner}/meter")
}

/// The keys of all members that a job or instance can have.
pub(crate) fn member_keys(owner: Id) -> [String; 2] {
    [owner.to_string(), meter_key(owner)]
}

/// The registration for the meter of `member`, if a workload serves one of its model APIs.
pub(crate) fn meter_of(
    member: &MemberRegistration,
    attached: &Attachments,
) -> Option<MemberRegistration> {
    let grants = Vec::from_iter(attached.model_services());
    (!grants.is_empty()).then(|| MemberRegistration {
        key: meter_key(&member.key),
        identity: MemberIdentity {
            grants,
            ..member.identity.clone()
        },
        instance: None,
        address: None,
        external_dns: false,
        dns: Vec::new(),
        records_blocked: false,
    })
}

#[derive(Default)]
pub(crate) struct ServiceMembership {
    pub(crate) proxy: Option<ProxyClient>,
    /// The namespaces to report. The set only grows within a session.
    pub(crate) wanted: watch::Sender<BTreeSet<Name>>,
    has_live_table: AtomicBool,
    has_warned: AtomicBool,
}

impl ServiceMembership {
    pub(crate) fn new(proxy: Option<ProxyClient>) -> Self {
        Self {
            proxy,
            ..Self::default()
        }
    }

    pub(crate) fn on_update(&self, update: TableUpdate) {
        if let Some(proxy) = &self.proxy {
            proxy.update(update);
        }
    }

    /// Removes the entries that a full table does not have. The others stay stale until its updates.
    pub(crate) fn on_kept(&self, keys: &TableKeys) {
        if let Some(proxy) = &self.proxy {
            proxy.update(proxy.with_table(|table| keys.update_for(table)));
        }
    }

    /// The leader has sent a whole table, so no entry from disk remains.
    pub(crate) fn on_table_complete(&self) {
        self.has_live_table.store(true, Ordering::Release);
    }

    /// Asks the leader for the services that a namespace may reach.
    pub(crate) fn announce(&self, namespace: &Name) {
        self.wanted
            .send_if_modified(|wanted| wanted.insert(namespace.clone()));
    }

    /// Registers a member. Its names resolve once this returns, because the leader sends the table
    /// before the order and the proxy applies requests in sequence.
    ///
    /// Returns `None` if the node has no service network and the member can do without one.
    pub(crate) async fn join(
        &self,
        member: MemberRegistration,
        required: bool,
    ) -> Result<Option<ServiceLink>, MembershipError> {
        let Some(proxy) = &self.proxy else {
            return match required {
                true => Err(MembershipError::NoNetwork),
                false => Ok(None),
            };
        };
        let mut delays = RETRY_DELAYS_MS.into_iter();
        loop {
            match (proxy.register(member.clone()).await, delays.next()) {
                (Ok(link), _) => return Ok(Some(link)),
                (Err(ProxyError::Unavailable(_)), Some(delay)) => {
                    tokio::time::sleep(Duration::from_millis(delay)).await
                }
                (Err(error @ ProxyError::NoRouter(_)), _) if !required => {
                    if !self.has_warned.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "workloads on this node cannot reach other workloads");
                    }
                    return Ok(None);
                }
                (Err(error), _) => return Err(error.into()),
            }
        }
    }

    /// Whether the workload has published ports or routes.
    pub(crate) fn is_exposed(&self, id: WorkloadId) -> bool {
        self.proxy.as_ref().is_some_and(|proxy| {
            proxy.with_table(|table| table.service(id).is_some_and(|entry| entry.is_exposed()))
        })
    }

    pub(crate) fn leave(&self, owner: Id) {
        if let Some(proxy) = &self.proxy {
            for key in member_keys(owner) {
                proxy.unregister(&key);
            }
        }
    }

    /// `read` runs with the table locked, and must not call the proxy.
    pub(crate) fn with_view<T>(&self, node: NodeId, read: impl FnOnce(ServiceView<'_>) -> T) -> T {
        let is_live = self.has_live_table.load(Ordering::Acquire);
        let read = move |table: &ServiceTable| {
            read(ServiceView {
                node,
                table,
                is_live,
            })
        };
        match &self.proxy {
            Some(proxy) => proxy.with_table(read),
            None => read(&ServiceTable::default()),
        }
    }

    /// The number of times that the router was lost since the daemon started.
    pub(crate) fn router_losses(&self) -> u64 {
        self.proxy
            .as_ref()
            .map_or(0, |proxy| *proxy.router_lost().borrow())
    }

    /// Watches for losses after the first `seen`.
    pub(crate) fn watch_router(&self, seen: u64) -> ProxyWatch<u64> {
        let mut losses = self.proxy.as_ref().map(ProxyClient::router_lost);
        if let Some(losses) = &mut losses
            && self.router_losses() != seen
        {
            losses.mark_changed();
        }
        ProxyWatch(losses)
    }
}

/// A value of the proxy, which never changes on a node without one.
pub(crate) struct ProxyWatch<T>(pub(crate) Option<watch::Receiver<T>>);

impl<T: Clone> ProxyWatch<T> {
    /// Cancel safe. Returns `None` at once if there is no proxy.
    pub(crate) async fn next(&mut self) -> Option<T> {
        let receiver = self.0.as_mut()?;
        receiver.changed().await.ok()?;
        Some(receiver.borrow_and_update().clone())
    }
}
