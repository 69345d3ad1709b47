//! Synchronises a worker's instances (sandboxes and workload replicas) with the cluster state. An
//! order ([`InstanceOrder`]) gives the worker the desired state of one instance. At the start of a
//! session, the leader:
//!
//! 1. compares the worker's summary with [`digest_items`] and builds [`HeldInstances`];
//! 2. commits [`HeldInstances::reports`];
//! 3. sends [`HeldInstances::unwanted`], or the desired list if the worker sent no summary;
//! 4. sends [`HeldInstances::messages`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_protocol::ToWorker;
use prism_protocol::resume::{RunDigest, SyncItem, SyncPhase};
use prism_spec::{HealthCheck, HealthProbe, InstanceOrder, InstanceSpec};
use prism_state::{Command, InstanceCommand, InstanceRecord, State};
use prism_types::{
    DesiredState, InstanceId, InstancePhase, InstanceState, InstanceStatus, Millis, NodeId,
};

/// Bounds the size of a handshake message, in which every start order has its own spec.
const ORDERS_PER_MESSAGE: usize = 256;

/// Whether the node has disconnected instances, which its registration would adopt again. The
/// leader then commits their reports first, so that no controller stops a healthy instance in
/// favour of one that has since died.
pub fn has_disconnected(state: &State, node: NodeId) -> bool {
    active_on(state, node).any(|record| record.disconnected)
}

/// Whether `order` stops a workload replica. Stops are sent before starts, so that the worker can
/// delay the starts until ports and volumes are free.
fn stops_replica(order: &InstanceOrder) -> bool {
    order.replica.is_some() && order.desired != DesiredState::Running
}

/// Omits the settings that older workers would refuse, and that a sandbox can run without.
fn worker_spec(state: &State, record: &InstanceRecord) -> Arc<InstanceSpec> {
    let mut spec = Arc::clone(&record.spec);
    if spec.pause.discard_memory {
        Arc::make_mut(&mut spec).pause.discard_memory = false;
    }
    // The leader applies these, and `requests` has the reservation for this node.
    if spec.pause.idle.is_some() || spec.attached.reserve_memory.is_some() {
        let spec = Arc::make_mut(&mut spec);
        (spec.pause.idle, spec.attached.reserve_memory) = (None, None);
    }
    if spec.attached.network_updates
        && let Some(node) = record.node.and_then(|id| state.node(id))
        && !node.record().supports_network_updates()
    {
        Arc::make_mut(&mut spec).attached.network_updates = false;
    }
    spec
}

/// The order that carries out [`prism_state::Action::ApplyInstance`].
pub fn instance_order(state: &State, id: InstanceId) -> InstanceOrder {
    let Some(record) = state.instance(id) else {
        return InstanceOrder {
            id,
            generation: 0,
            desired: DesiredState::Deleted,
            spec: None,
            replica: None,
            pause: false,
            ports: None,
        };
    };
    let desired = match record.desired {
        // The instance finished after the action was decided, and no longer has a reservation.
        DesiredState::Running if record.state.is_final() => DesiredState::Stopped,
        desired => desired,
    };
    let mut order = InstanceOrder {
        id,
        generation: record.generation,
        desired,
        spec: (desired == DesiredState::Running).then(|| worker_spec(state, record)),
        replica: record.replica(),
        pause: record.pausing,
        ports: state.port_check(record).map(Box::new),
    };
    if state.is_on_older_worker(record) {
        probe_required_port(&mut order);
        // Older workers refuse this field. Placement keeps VMs that depend on it away from them.
        if let Some(spec) = order.spec.as_mut().filter(|it| it.resolved.public_only) {
            Arc::make_mut(spec).resolved.public_only = false;
        }
    }
    order
}

/// Emulates the port check for older workers, which ignore it. Adds a TCP health check on the first
/// required port that never runs out of retries.
fn probe_required_port(order: &mut InstanceOrder) {
    if let Some(check) = order.ports.as_ref().filter(|check| check.strict)
        && let Some(&port) = check.required.first()
        && let Some(spec) = &mut order.spec
    {
        Arc::make_mut(spec).health = Some(HealthCheck {
            interval: Millis(86_400_000),
            retries: 1_000,
            ..HealthCheck::new(HealthProbe::Tcp { port })
        });
    }
}

/// Builds the orders to send to one node after a commit. `ids` has an entry for each action, so it
/// may contain duplicates.
pub fn instance_orders(state: &State, ids: &[InstanceId]) -> Vec<InstanceOrder> {
    let (mut seen, mut orders) = (BTreeSet::new(), Vec::new());
    for id in ids {
        if seen.insert(*id) {
            orders.push(instance_order(state, *id));
        } else if let Some(record) = state.instance(*id)
            && record.is_sandbox()
            && record.state == InstanceState::Stopping
            && record.started.is_none()
        {
            // Started and stopped in one round. A legacy worker confirms a stop only after a start.
            let start = InstanceOrder {
                id: *id,
                generation: record.generation.saturating_sub(1),
                desired: DesiredState::Running,
                spec: Some(worker_spec(state, record)),
                replica: None,
                pause: false,
                ports: None,
            };
            orders.insert(0, start);
        }
    }
    orders.sort_by_key(|order| !stops_replica(order));
    orders
}

/// Summarises the instances that the leader expects on a node, for comparison with the worker's summary.
pub fn digest_items(state: &State, node: NodeId) -> Vec<SyncItem> {
    active_on(state, node).map(digest_item).collect()
}

fn digest_item(record: &InstanceRecord) -> SyncItem {
    let backoff = record.next_restart.is_some();
    let phase = match record.started {
        _ if backoff => SyncPhase::Waiting,
        Some(_) => SyncPhase::Running,
        None => return SyncItem::instance(record.id, None),
    };
    let run = RunDigest {
        restarts: record.restarts,
        backoff,
        health: record.health,
        paused: record.is_paused(),
    };
    SyncItem::Instance(record.id, phase, run)
}

fn active_on(state: &State, node: NodeId) -> impl Iterator<Item = &InstanceRecord> {
    let ids = state.node(node).into_iter().flat_map(|n| n.instances());
    ids.filter_map(|id| state.instance(*id))
}

#[derive(Clone, Debug)]
enum ReportedStatus {
    /// The first run is starting.
    Starting,
    /// The status matches the leader's digest, so the worker did not send it.
    Matching,
    Listed(Box<InstanceStatus>),
}

/// The instances on a worker at the start of its session.
#[derive(Clone, Debug, Default)]
pub struct HeldInstances(BTreeMap<InstanceId, ReportedStatus>);

impl HeldInstances {
    /// Builds the set from a hello message that lists every instance.
    pub fn from_list(instances: &[(InstanceId, InstanceStatus)]) -> Self {
        let held = instances
            .iter()
            .map(|(id, status)| (*id, ReportedStatus::Listed(Box::new(status.clone()))));
        Self(held.collect())
    }

    /// Builds the set from a digest comparison. `items` is the worker's complete state. `differing`
    /// holds the instances in its [`prism_protocol::resume::InventoryDiff`], and is empty if none
    /// was needed.
    pub fn from_comparison(
        items: &BTreeSet<SyncItem>,
        differing: &[(InstanceId, Option<InstanceStatus>)],
    ) -> Self {
        let mut held = BTreeMap::new();
        for item in items {
            if let SyncItem::Instance(id, phase, run) = *item {
                let status = match phase {
                    SyncPhase::Waiting if !run.backoff => ReportedStatus::Starting,
                    _ => ReportedStatus::Matching,
                };
                held.insert(id, status);
            }
        }
        for (id, status) in differing {
            if let Some(status) = status {
                held.insert(*id, ReportedStatus::Listed(Box::new(status.clone())));
            }
        }
        Self(held)
    }

    /// Commands that record the statuses that the leader missed and the instances that the worker lost.
    pub fn reports(&self, state: &State, node: NodeId) -> Vec<Command> {
        let reports = active_on(state, node).filter_map(|record| {
            let (id, status) = (record.id, self.missed_status(record)?);
            Some(Command::Instance(InstanceCommand::Report {
                node,
                id,
                status,
            }))
        });
        reports.collect()
    }

    fn missed_status(&self, record: &InstanceRecord) -> Option<InstanceStatus> {
        match self.0.get(&record.id) {
            Some(ReportedStatus::Matching) => None,
            Some(ReportedStatus::Listed(status)) => {
                let status: &InstanceStatus = status;
                let differs = SyncItem::instance(record.id, Some(status)) != digest_item(record);
                differs.then(|| status.clone())
            }
            // A replacement may need the instance's ports or volumes, so wait for the worker.
            Some(ReportedStatus::Starting) if !record.is_sandbox() => None,
            // An instance that never started is not reported as gone. Its start order is resent.
            Some(ReportedStatus::Starting) | None => {
                let is_gone = record.started.is_some() || record.state == InstanceState::Stopping;
                is_gone.then(|| InstanceStatus::new(record.generation, InstancePhase::Gone))
            }
        }
    }

    /// The worker's instances that are not active on this node according to the cluster state.
    pub fn unwanted(&self, state: &State, node: NodeId) -> Vec<InstanceId> {
        let is_wanted =
            |id: &InstanceId| state.node(node).is_some_and(|n| n.instances().contains(id));
        self.0.keys().copied().filter(|id| !is_wanted(id)).collect()
    }

    /// The messages that complete the handshake: start and stop orders, and the list of non-running
    /// instances that the worker must retain.
    pub fn messages(&self, state: &State, node: NodeId) -> Vec<ToWorker> {
        let (mut starts, mut stops) = (Vec::new(), Vec::new());
        let mut kept: Vec<InstanceId> = state.instances_kept(node).collect();
        for record in active_on(state, node).filter(|record| !record.is_deleted()) {
            if record.state != InstanceState::Running {
                kept.push(record.id);
            }
            if record.desired != DesiredState::Running {
                stops.push(instance_order(state, record.id));
            } else if record.pausing || self.needs_start_order(record) {
                starts.push(instance_order(state, record.id));
            }
        }
        // Listed as kept so that the worker does not treat them as unknown to the cluster.
        for id in state.instances_deleted(node) {
            kept.push(id);
            stops.push(instance_order(state, id));
        }
        let (mut early_orders, late_stops): (Vec<_>, Vec<_>) =
            stops.into_iter().partition(stops_replica);
        early_orders.append(&mut starts);
        let mut messages: Vec<ToWorker> = early_orders
            .chunks(ORDERS_PER_MESSAGE)
            .map(|orders| ToWorker::Apply(orders.to_vec()))
            .collect();
        messages.push(ToWorker::InstancesKept(kept));
        if !late_stops.is_empty() {
            messages.push(ToWorker::Apply(late_stops));
        }
        messages
    }

    fn needs_start_order(&self, record: &InstanceRecord) -> bool {
        match self.0.get(&record.id) {
            None | Some(ReportedStatus::Starting) => true,
            Some(ReportedStatus::Matching) => false,
            // The record is still active after the reports, so an exit belongs to an earlier start.
            Some(ReportedStatus::Listed(status)) => {
                status.phase.is_final()
                    || (status.generation != 0 && status.generation != record.generation)
            }
        }
    }
}
