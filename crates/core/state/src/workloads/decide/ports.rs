//! Allocates the host ports that workloads publish, and restores ports and routes in a rollback. A
//! requested port of 0 means "allocate any free port".

use std::collections::BTreeSet;

use prism_types::service_net::ALLOCATED_PORTS;
use prism_types::{PublishedPort, Reason, Rejection};

use super::{WorkloadOverlay, conflicts};
use crate::decide::draft::ChangeBuilder;
use crate::{Change, PortExposure, WorkloadRecord, WorkloadRecordChange};

/// Replaces each host port 0 in `requested` with one that the workload was allocated earlier,
/// preferably for the same container port.
pub(super) fn reuse_allocated(
    old: &WorkloadRecord,
    requested: &[PublishedPort],
) -> Vec<PublishedPort> {
    let mut spare: Vec<PublishedPort> = old
        .policy
        .publish
        .iter()
        .zip(&old.published)
        .filter(|(declared, allocated)| {
            declared.outside.port() == 0
                && !requested.iter().any(|port| port.conflicts_with(allocated))
        })
        .map(|(_, allocated)| *allocated)
        .collect();
    let mut ports = requested.to_vec();
    for is_exact in [true, false] {
        for port in ports.iter_mut().filter(|port| port.outside.port() == 0) {
            let found = spare.iter().position(|allocated| {
                allocated.protocol == port.protocol
                    && (!is_exact || allocated.inside == port.inside)
            });
            if let Some(index) = found {
                port.outside.set_port(spare.remove(index).outside.port());
            }
        }
    }
    ports
}

/// Allocates a free port for every host port that is still 0 in the pending changes. Runs once all
/// explicitly requested ports are known.
pub(super) fn allocate(d: &mut ChangeBuilder<'_>) -> Result<(), Rejection> {
    let (state, after) = (d.state, WorkloadOverlay::of(d));
    if after
        .changed
        .values()
        .flat_map(|w| &w.published)
        .all(|port| port.outside.port() != 0)
    {
        return Ok(());
    }
    let used: BTreeSet<u16> = after
        .all()
        .flat_map(|w| &w.published)
        .map(|port| port.outside.port())
        .collect();
    let mut free = ALLOCATED_PORTS.filter(|number| !used.contains(number));
    for change in &mut d.changes {
        let Change::Workload(WorkloadRecordChange::Put(workload)) = change else {
            continue;
        };
        for port in workload
            .published
            .iter_mut()
            .filter(|port| port.outside.port() == 0)
        {
            loop {
                port.outside
                    .set_port(free.next().ok_or_else(ports_exhausted)?);
                if !state.nodes().any(|node| node.port_in_use(port)) {
                    break;
                }
            }
        }
    }
    Ok(())
}

fn ports_exhausted() -> Rejection {
    let (first, last) = ALLOCATED_PORTS.into_inner();
    let message = format!("all ports from {first} to {last} are in use; state the port to publish");
    Rejection::new(Reason::Overloaded, message)
}

/// Restores the `earlier` ports and routes. If those are now taken, keeps the current ones and
/// points them at the earlier container ports.
pub(super) fn restore(
    d: &ChangeBuilder<'_>,
    workload: &mut WorkloadRecord,
    earlier: &PortExposure,
) {
    let current = PortExposure::of(workload);
    if current == *earlier {
        return;
    }
    earlier.clone().assign_to(workload);
    if conflicts::check(&WorkloadOverlay::of(d), workload).is_err() {
        current.with_inside_ports_of(earlier).assign_to(workload);
    }
}
