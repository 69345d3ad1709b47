//! Readiness while a request waits for a workload that has scaled to zero.

use std::net::Ipv4Addr;

use prism_lifecycle::{Input, PortScan, ServiceView};
use prism_services::{
    EndpointState, PeerEntry, ServiceEndpoint, ServiceEntry, ServiceLoad, ServiceTable, TableChange,
};
use prism_types::{
    DesiredState, Health, Id, InstanceId, Millis, NodeId, PortCheck, PortStatus, WorkloadId,
};

use crate::node::{ID, TestNode, workload};

const WEB: WorkloadId = WorkloadId(Id(7));
const WAITING: [ServiceLoad; 1] = [ServiceLoad {
    service: WEB,
    open: 1,
    active: true,
}];

fn answer_scan(node: &mut TestNode, open: &[u16]) {
    let scan = PortScan::Found(PortStatus {
        open: open.iter().copied().collect(),
        ..PortStatus::default()
    });
    let token = node.scan.take().unwrap();
    node.step(Input::PortsScanned {
        id: ID,
        token,
        scan,
    });
}

/// An instance whose port has stayed closed for this many scans.
fn closed_for(scans: u32) -> TestNode {
    let mut node = TestNode::new(workload(""));
    node.port_check = Some(Box::new(PortCheck {
        required: [80].into(),
        strict: true,
        ..PortCheck::default()
    }));
    node.apply(1, DesiredState::Running);
    for _ in 0..scans {
        node.wake();
        answer_scan(&mut node, &[]);
    }
    node
}

#[test]
fn an_opened_port_is_scanned_without_a_timer_at_any_age() {
    for scans in [1, 100] {
        let mut node = closed_for(scans);
        node.step(Input::Listening(ID));
        answer_scan(&mut node, &[80]);
        assert!(node.status().health.is_ready());
    }
}

#[test]
fn a_scan_that_missed_the_port_is_repeated_at_once() {
    let mut node = closed_for(100);
    node.wake();
    node.step(Input::Listening(ID));
    answer_scan(&mut node, &[]);
    assert_eq!(node.wake(), 1);
    answer_scan(&mut node, &[80]);
    assert!(node.status().health.is_ready());
}

#[test]
fn an_opened_port_brings_only_a_starting_probe_forward() {
    let mut node = TestNode::running(workload("health: {tcp: 80}"));
    for _ in 0..8 {
        node.wake();
        node.answer_probe(false);
    }
    node.step(Input::Listening(ID));
    assert_eq!(node.wake(), 1);
    node.answer_probe(true);
    assert_eq!(node.status().health, Health::Healthy);
    node.step(Input::Listening(ID));
    assert_eq!(node.wake(), 10_000);
}

fn endpoint(number: u32, state: EndpointState) -> TableChange {
    TableChange::Endpoint(ServiceEndpoint {
        instance: InstanceId(Id(number.into())),
        service: WEB,
        slot: number,
        node: NodeId::default(),
        address: Ipv4Addr::from_bits(number),
        state,
    })
}

fn starting(replicas: u32) -> ServiceTable {
    let (name, namespace) = ("web".parse().unwrap(), "default".parse().unwrap());
    let mut entry = ServiceEntry::new(WEB, name, namespace, Ipv4Addr::LOCALHOST);
    entry.counts_requests = true;
    let mut table = ServiceTable::default();
    table.apply_change(TableChange::Service(Box::new(entry)));
    for number in 1..=replicas {
        table.apply_change(endpoint(number, EndpointState::Starting));
    }
    table
}

fn awaited(table: &ServiceTable, age: Millis, load: &[ServiceLoad]) -> usize {
    let view = ServiceView {
        node: NodeId::default(),
        table,
        is_live: true,
    };
    let all = table.all_endpoints();
    all.filter(|it| view.is_awaited(it.instance, age, load))
        .count()
}

#[test]
fn few_instances_are_awaited_however_many_start() {
    let counts = [10, 1_000].map(|replicas| awaited(&starting(replicas), Millis(0), &WAITING));
    assert_eq!(counts, [8, 8]);
}

#[test]
fn nothing_is_awaited_without_a_request() {
    assert_eq!(awaited(&starting(1), Millis(0), &[]), 0);
}

#[test]
fn an_instance_beside_a_ready_one_is_not_awaited() {
    let mut table = starting(2);
    table.apply_change(endpoint(2, EndpointState::Ready));
    let view = ServiceView {
        node: NodeId::default(),
        table: &table,
        is_live: true,
    };
    assert!(!view.is_awaited(ID, Millis(0), &WAITING));
}

#[test]
fn a_request_on_another_node_is_assumed_to_wait_for_a_minute() {
    let mut table = starting(1);
    table.apply_change(TableChange::Peer(PeerEntry {
        node: NodeId(Id(2)),
        addresses: Vec::new(),
        forwards: false,
        only_namespaces: None,
    }));
    assert_eq!(
        [59_000, 60_000].map(|age| awaited(&table, Millis(age), &[])),
        [1, 0]
    );
}
