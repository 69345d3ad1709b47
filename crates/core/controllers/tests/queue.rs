//! Tests which objects the reconcile queue returns, and when.

use prism_controllers::{ParentId, ReconcileQueue};
use prism_state::{Change, InstanceChange};
use prism_types::{Id, TimeMs, WorkloadId};

use crate::cluster::*;

const FIRST: ParentId = ParentId::Workload(WORKLOAD);
const SECOND: ParentId = ParentId::Workload(WorkloadId(Id(8)));

#[test]
fn a_converged_workload_is_not_queued() {
    let mut cluster = TestCluster::running(&[2], spec("a", 2));
    cluster.register(1, 2);
    assert_eq!(cluster.queue.next_wake(), None);
}

#[test]
fn several_changes_trigger_one_reconciliation() {
    let mut cluster = TestCluster::new(&[]);
    cluster.apply(spec("a", 1));
    cluster.apply(spec("b", 1));
    assert_eq!(cluster.queue.take_due(cluster.now, 8), [FIRST]);
}

#[test]
fn the_earliest_timer_fires_once() {
    let mut queue = ReconcileQueue::default();
    for time in [20, 10, 30] {
        queue.wake_at(FIRST, TimeMs(time));
    }
    assert!(queue.take_due(TimeMs(9), 8).is_empty());
    assert_eq!(queue.take_due(TimeMs(10), 8), [FIRST]);
    assert_eq!(queue.next_wake(), None);
}

#[test]
fn a_busy_parent_does_not_starve_others() {
    let mut queue = ReconcileQueue::default();
    queue.wake_at(FIRST, TimeMs(1));
    queue.wake_at(SECOND, TimeMs(2));
    assert_eq!(queue.take_due(TimeMs(2), 1), [FIRST]);
    assert_eq!(queue.next_wake(), Some(TimeMs(0)));
    queue.wake_at(FIRST, TimeMs(1));
    assert_eq!(queue.take_due(TimeMs(2), 1), [SECOND]);
}

#[test]
fn reconciling_a_large_workload_is_rate_limited() {
    let mut cluster = TestCluster::new(&[]);
    cluster.apply(spec("a", 1_000));
    cluster.reconcile();
    cluster.now = cluster.now.stepped(100);
    cluster.apply(spec("a", 1_001));
    assert_eq!(cluster.queue.take_due(cluster.now, 8), [FIRST]);
    cluster.apply(spec("a", 1_002));
    assert!(cluster.queue.take_due(cluster.now, 8).is_empty());
    assert_eq!(cluster.queue.take_due(cluster.now.stepped(10), 8), [FIRST]);
}

/// The visits while all replicas report a change, five milliseconds apart. Each visit reads every replica.
fn visits_in_burst(replicas: u32) -> u32 {
    let mut cluster = TestCluster::new(&[]);
    cluster.apply(spec("a", replicas));
    for _ in 0..10 {
        cluster.now = cluster.now.stepped(1_000);
        cluster.reconcile();
    }
    assert_eq!(cluster.state.instances().count(), replicas as usize);
    let mut visits = 0;
    for instance in cluster.state.instances() {
        let change = Change::Instance(InstanceChange::Put(instance.clone()));
        cluster.now = cluster.now.stepped(5);
        cluster.queue.observe(&cluster.state, &[change]);
        visits += cluster.queue.take_due(cluster.now, 8).len() as u32;
    }
    visits
}

#[test]
fn a_burst_of_reports_costs_each_replica_no_more_in_a_larger_workload() {
    let [small, large] = [1_000, 10_000].map(visits_in_burst);
    assert!(large * 2 < small, "{small} and {large}");
}
