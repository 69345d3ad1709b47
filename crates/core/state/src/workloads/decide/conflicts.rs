//! Keeps published ports and routes unique in the cluster.

use prism_spec::RouteSpec;
use prism_types::{InstanceId, PublishedPort, Reason, Rejection, WorkloadId};

use super::{WorkloadOverlay, WorkloadRefusal};
use crate::WorkloadRecord;
use crate::access::grants::hosts_overlap;

/// Checks the ports and routes that `new` adds, against the outcome of the whole decision.
pub(super) fn check(
    after: &WorkloadOverlay<'_>,
    new: &WorkloadRecord,
) -> Result<(), WorkloadRefusal> {
    let old = after
        .state
        .workload(new.id)
        .filter(|old| old.only_node == new.only_node);
    let refuse = |field, reason, problem: String| {
        let rejection = Rejection::new(reason, format!("workload {} {problem}", new.name));
        Err(WorkloadRefusal::new(new.id, field, rejection))
    };
    for port in &new.published {
        if old.is_none_or(|old| !old.published.contains(port))
            && let Some(holder) = port_holder(after, new, port)
        {
            let problem = format!(
                "cannot publish port {}, because {holder} already publishes it; choose another port",
                port.outside.port()
            );
            return refuse("publish", Reason::Conflict, problem);
        }
    }
    if old.is_some_and(|old| old.policy.routes == new.policy.routes) {
        return Ok(());
    }
    for route in &new.policy.routes {
        if let Some(other) = after.all().find(|other| blocks_route(other, new, route)) {
            let problem = format!(
                "cannot serve {}{}, because {} has a route for it; choose another host",
                route.host,
                route.path,
                describe(other, new)
            );
            return refuse("routes", Reason::Conflict, problem);
        }
    }
    match new
        .route_secrets()
        .find(|name| after.state.secret(&new.namespace, name).is_none())
    {
        Some(name) => {
            let problem = format!(
                "has a route that needs the missing secret {name}; run `prismctl secret set {name}`"
            );
            refuse("routes", Reason::Invalid, problem)
        }
        None => Ok(()),
    }
}

fn port_holder(
    after: &WorkloadOverlay<'_>,
    new: &WorkloadRecord,
    port: &PublishedPort,
) -> Option<String> {
    let state = after.state;
    let stored = state
        .index
        .workloads
        .service_ports
        .holders(*port)
        .filter_map(|id| after.get(WorkloadId(id)));
    let workload = stored.chain(after.changed.values().copied()).find(|other| {
        other.id != new.id
            && !other.deleting
            && new.only_node.is_none_or(|node| other.listens_on(node))
            && other.published.iter().any(|held| held.conflicts_with(port))
    });
    if let Some(other) = workload {
        return Some(describe(other, new));
    }
    let is_job_or_sandbox = |id| {
        state
            .instance(InstanceId(id))
            .is_none_or(|i| i.is_sandbox())
    };
    let node = state.nodes().find(|node| {
        new.listens_on(node.record.id) && node.ports.conflicts(port, is_job_or_sandbox)
    })?;
    Some(format!("a job or sandbox on node {}", node.record.name))
}

/// A host, including every name under a wildcard, belongs to one namespace.
fn blocks_route(other: &WorkloadRecord, new: &WorkloadRecord, route: &RouteSpec) -> bool {
    let blocks = |held: &RouteSpec| match other.namespace == new.namespace {
        true => {
            held.host == route.host
                && held.path.trim_end_matches('/') == route.path.trim_end_matches('/')
        }
        false => hosts_overlap(&held.host, &route.host),
    };
    other.id != new.id && !other.deleting && other.policy.routes.iter().any(blocks)
}

/// The caller may have no right to see the names in another namespace.
fn describe(other: &WorkloadRecord, new: &WorkloadRecord) -> String {
    match other.namespace == new.namespace {
        true => format!("workload {}", other.name),
        false => "a workload of another namespace".to_owned(),
    }
}
