//! Tests which objects the reconcile queue returns, and when.

use prism_controllers::{ParentId, ReconcileQueue};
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
