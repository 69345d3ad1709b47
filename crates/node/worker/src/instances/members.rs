//! Keeps the proxy informed about instances. A member stays registered between its runs.

use std::sync::Arc;

use prism_egress::IngressAccess;
use prism_lifecycle::SavedInstance;
use prism_proxy::{MemberRegistration, ProxyClient};
use prism_runtime::ServiceLink;
use prism_services::{EndpointState, MemberIdentity};
use prism_types::InstanceId;
use tokio::runtime::Handle;

use crate::membership::{MembershipError, meter_of};
use crate::session::WorkerShared;

fn registration(shared: &WorkerShared, record: &SavedInstance) -> MemberRegistration {
    let spec = &record.spec;
    let no_egress = spec.kind.blocks_egress();
    let manages_network = shared.drivers.manages_network(spec);
    MemberRegistration {
        key: record.id.0.to_string(),
        identity: MemberIdentity::of_instance(spec, record.replica.map(|replica| replica.workload)),
        instance: Some(record.id),
        address: record.replica.and_then(|replica| replica.address),
        external_dns: manages_network && !no_egress,
        records_blocked: record.replica.is_some()
            && !manages_network
            && !spec.attached.has_network(),
        dns: spec.options.dns.clone(),
    }
}

/// The proxy, if the instance can receive traffic from it.
fn serving_proxy<'a>(shared: &'a WorkerShared, record: &SavedInstance) -> Option<&'a ProxyClient> {
    let has_address = record
        .replica
        .is_some_and(|replica| replica.address.is_some());
    shared
        .membership
        .proxy
        .as_ref()
        .filter(|_| has_address && record.spec.is_service_member())
}

/// Only workloads on the service network may call the proxy at the node's public address.
pub(super) fn ingress_access(
    shared: &WorkerShared,
    record: &SavedInstance,
) -> Option<IngressAccess> {
    let proxy = shared.membership.proxy.as_ref()?;
    (record.replica.is_some() && record.spec.is_service_member()).then(|| IngressAccess {
        list: proxy.listener_list(),
        namespace: record.spec.namespace.clone(),
    })
}

/// Whether a member cannot run without the service network.
pub(super) fn must_join(shared: &WorkerShared, record: &SavedInstance) -> bool {
    record.spec.needs_service_network()
        || record
            .replica
            .is_some_and(|replica| shared.membership.is_exposed(replica.workload))
}

/// Registers a member that is about to start.
pub(super) async fn join(
    shared: &WorkerShared,
    record: &SavedInstance,
) -> Result<Option<ServiceLink>, MembershipError> {
    let required = must_join(shared, record);
    let link = shared
        .membership
        .join(registration(shared, record), required)
        .await?;
    send_readiness(shared, record);
    Ok(link)
}

/// Registers the instance's meter, if that needs the service network. Blocking.
pub(super) fn join_meter(
    shared: &WorkerShared,
    record: &SavedInstance,
) -> Result<Option<ServiceLink>, MembershipError> {
    match meter_of(&registration(shared, record), &record.spec.attached) {
        Some(meter) => Handle::current().block_on(shared.membership.join(meter, true)),
        None => Ok(None),
    }
}

/// Registers a member that an earlier daemon started.
pub(super) async fn adopt(shared: Arc<WorkerShared>, id: InstanceId) {
    let running = || shared.table.get(id).filter(SavedInstance::is_running);
    let (Some(proxy), Some(record)) = (&shared.membership.proxy, running()) else {
        return;
    };
    let member = registration(&shared, &record);
    let meter = meter_of(&member, &record.spec.attached);
    for member in [member].into_iter().chain(meter) {
        // The client repeats the registration when the proxy returns.
        if let Err(error) = proxy.register(member).await {
            tracing::debug!(instance = %id, %error, "could not register an adopted instance");
        }
    }
    if let Some(record) = running() {
        send_readiness(&shared, &record);
    }
}

pub(super) fn send_readiness(shared: &WorkerShared, record: &SavedInstance) {
    let state = record.endpoint_state();
    // The stop operation announces a drain, which this call would end.
    if state != EndpointState::Draining
        && let Some(proxy) = serving_proxy(shared, record)
    {
        proxy.set_ready(record.id, state == EndpointState::Ready);
    }
}

/// Passes on the change from `before` to `record`.
pub(super) fn on_change(shared: &WorkerShared, before: &SavedInstance, record: &SavedInstance) {
    if before.endpoint_state() != record.endpoint_state() {
        send_readiness(shared, record);
    }
    if before.is_active() && !record.is_active() && record.spec.is_service_member() {
        shared.membership.leave(record.id.0);
    }
}

/// Withdraws traffic, and waits for open requests within the workload's drain time.
pub(super) async fn drain(shared: &WorkerShared, record: &SavedInstance) {
    if let Some(proxy) = serving_proxy(shared, record) {
        proxy.drain(record.id).await;
    }
}
