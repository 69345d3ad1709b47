//! Chooses and connects to the instances of services.

mod balance;
mod dial;
mod drain;
mod endpoint;
mod load;
mod pools;
pub(crate) mod proxy_header;
mod stream;
mod traffic;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::{RwLock, RwLockReadGuard};
use prism_router::Router;
use prism_services::ServiceTable;
use prism_tunnel::Tunnels;
use prism_types::{InstanceId, NodeId, WorkloadId};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

pub(crate) use drain::REQUEST_DRAIN;
pub(crate) use endpoint::{EndpointHandle, StreamUse};
pub(crate) use load::RequestGuard;
#[cfg(test)]
pub(crate) use pools::POOL_WRITES;
pub(crate) use stream::{StreamTransport, UpstreamStream};
pub(crate) use traffic::{ConnectionMeter, RequestTimer};

/// The service table with the live state of its endpoints, shared by all threads.
#[derive(Clone)]
pub struct Upstreams(Arc<SharedUpstreams>);

#[derive(Default)]
struct SharedUpstreams {
    node: NodeId,
    /// Locked before `pools`.
    table: RwLock<ServiceTable>,
    pools: RwLock<pools::EndpointPools>,
    router: RwLock<Option<Arc<Router>>>,
    tunnels: OnceLock<Tunnels>,
    report_due: Notify,
    visitors: crate::visitors::VisitorChecks,
}

/// The two ends of a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAddresses {
    /// The client.
    pub peer: SocketAddr,
    /// The address that the client dialled.
    pub local: SocketAddr,
}

/// The way in which traffic reached the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TrafficOrigin {
    Published,
    Route,
    /// A member dialled a service's address.
    Member,
    /// A member dialled this instance's address.
    Direct(InstanceId),
}

impl TrafficOrigin {
    /// External traffic gets PROXY headers, and also reaches an instance's loopback address.
    pub(crate) fn is_external(self) -> bool {
        matches!(self, Self::Published | Self::Route)
    }
}

/// The destination of a connection or UDP flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceTarget {
    pub service: WorkloadId,
    pub port: u16,
    pub origin: TrafficOrigin,
}

/// The reason why no instance took a connection.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The service or instance is not in the table.
    #[error("the workload does not exist")]
    UnknownService,
    /// The workload was stopped or has completed.
    #[error("the workload is stopped")]
    Stopped,
    /// The limit of held requests is reached.
    #[error("too many requests are waiting for the workload")]
    Overloaded,
    /// The request was held for the longest allowed time.
    #[error("no instance of the workload became ready in time")]
    TimedOut,
    /// The last connection attempt failed.
    #[error("cannot connect to the workload: {0}")]
    Unreachable(#[from] io::Error),
}

impl std::fmt::Debug for Upstreams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Upstreams").field(&self.0.node).finish()
    }
}

impl Upstreams {
    pub(crate) fn new(node: NodeId) -> Self {
        Self(Arc::new(SharedUpstreams {
            node,
            ..SharedUpstreams::default()
        }))
    }

    /// Creates upstreams of the default node, which dial loopback endpoints without a router.
    #[cfg(test)]
    pub fn for_tests(update: prism_services::TableUpdate) -> Self {
        let upstreams = Self::new(NodeId::default());
        upstreams.apply(update);
        upstreams
    }

    /// Locks the table. Release it before calling another method.
    pub fn table(&self) -> RwLockReadGuard<'_, ServiceTable> {
        self.0.table.read()
    }

    /// Chooses an endpoint for a route's request, and holds the request while none is ready.
    pub async fn pick(&self, service: WorkloadId) -> Result<EndpointHandle, UpstreamError> {
        self.hold(service, TrafficOrigin::Route, &[], None).await
    }

    /// Makes one attempt to connect a route's request to `endpoint`.
    pub async fn connect_to(
        &self,
        endpoint: &EndpointHandle,
        port: u16,
        client: ClientAddresses,
    ) -> Result<UpstreamStream, UpstreamError> {
        let target = ServiceTarget {
            service: endpoint.listed.service,
            port,
            origin: TrafficOrigin::Route,
        };
        Ok(self.dial(endpoint, target, Some(client)).await?)
    }

    pub(crate) fn visitors(&self) -> &crate::visitors::VisitorChecks {
        &self.0.visitors
    }

    /// Connects a route's request to any ready endpoint.
    pub async fn connect(
        &self,
        service: WorkloadId,
        port: u16,
        client: ClientAddresses,
    ) -> Result<(UpstreamStream, EndpointHandle), UpstreamError> {
        self.connect_target(
            ServiceTarget {
                service,
                port,
                origin: TrafficOrigin::Route,
            },
            client,
        )
        .await
    }

    pub(crate) async fn connect_target(
        &self,
        target: ServiceTarget,
        client: ClientAddresses,
    ) -> Result<(UpstreamStream, EndpointHandle), UpstreamError> {
        self.balance(target, |endpoint| async move {
            self.dial(&endpoint, target, Some(client)).await
        })
        .await
    }

    pub(crate) fn node(&self) -> NodeId {
        self.0.node
    }

    pub(crate) fn router(&self) -> Option<Arc<Router>> {
        self.0.router.read().clone()
    }

    pub(crate) fn set_router(&self, router: Option<Arc<Router>>) {
        *self.0.router.write() = router;
    }

    pub(crate) fn tunnels(&self) -> &Tunnels {
        self.0
            .tunnels
            .get_or_init(|| Tunnels::new(self.0.node.to_string()))
    }

    /// Signals that the leader needs a report before the next periodic one.
    pub(crate) fn report_due(&self) -> &Notify {
        &self.0.report_due
    }
}
