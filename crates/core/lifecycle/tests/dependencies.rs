//! The order of starts after a reboot.

use std::net::Ipv4Addr;

use prism_lifecycle::{Effect, Input, ObservedRun, ServiceView};
use prism_services::{EndpointState, ServiceEndpoint, ServiceEntry, ServiceTable, TableChange};
use prism_spec::{
    DependencyCondition, InstanceOrder, InstanceSpec, ReplicaIdentity, WorkloadDependency,
};
use prism_types::DesiredState::{Running, Stopped};
use prism_types::{Id, InstanceId, InstancePhase, NodeId, WorkloadId};

use crate::node::{ID, TestNode, workload};

const DATABASE: InstanceId = InstanceId(Id(2));
const HERE: NodeId = NodeId(Id(1));
const ELSEWHERE: NodeId = NodeId(Id(2));

fn replica(id: InstanceId) -> Option<ReplicaIdentity> {
    Some(ReplicaIdentity {
        workload: WorkloadId(id.0),
        slot: 0,
        revision: 1,
        address: None,
        is_hook: false,
    })
}

fn rebooted_app(extra: &str, required: bool) -> TestNode {
    let mut spec = InstanceSpec::clone(&workload(extra));
    spec.service.depends_on.push(WorkloadDependency {
        workload: "db".parse().unwrap(),
        condition: DependencyCondition::Healthy,
        required,
        restart: false,
    });
    let mut node = TestNode::new(spec.into());
    node.replica = replica(ID);
    node.apply(1, Running);
    assert!(node.is_running());
    node.reboot();
    node.wait(100);
    node.settle();
    node
}

/// A table in which the database is ready on `node`.
fn table(node: NodeId) -> ServiceTable {
    let (service, address) = (WorkloadId(DATABASE.0), Ipv4Addr::LOCALHOST);
    let entry = ServiceEntry::new(
        service,
        "db".parse().unwrap(),
        workload("").namespace.clone(),
        address,
    );
    let mut table = ServiceTable::default();
    table.apply_change(TableChange::Service(Box::new(entry)));
    table.apply_change(TableChange::Endpoint(ServiceEndpoint {
        instance: DATABASE,
        service,
        slot: 0,
        node,
        address,
        state: EndpointState::Ready,
    }));
    table
}

fn starts(node: &mut TestNode, table: &ServiceTable, is_live: bool) -> bool {
    let view = ServiceView {
        node: HERE,
        table,
        is_live,
    };
    let effects = node.manager.check_dependencies(view, node.now);
    node.execute(effects);
    matches!(node.in_flight, Some(Effect::Start(_)))
}

#[test]
fn an_app_waits_for_its_local_database_whatever_the_table_says() {
    for table in [table(HERE), ServiceTable::default()] {
        let mut node = rebooted_app("", true);
        let mut spec = InstanceSpec::clone(&workload(""));
        spec.name = "db".parse().ok();
        let order = InstanceOrder {
            id: DATABASE,
            generation: 1,
            desired: Running,
            spec: Some(spec.into()),
            replica: replica(DATABASE),
            pause: false,
            ports: None,
        };
        let run = ObservedRun::Running {
            since: node.now.wall,
        };
        for (input, expected) in [
            (Input::Order(order), false),
            (Input::Observed { id: DATABASE, run }, true),
        ] {
            drop(node.manager.step(input, node.now));
            assert_eq!(starts(&mut node, &table, true), expected);
        }
    }
}

#[test]
fn restarts_and_ordered_starts_report_the_dependency() {
    for policy in ["restart: always", "restart: never"] {
        let mut node = rebooted_app(policy, true);
        node.connect(&[ID]);
        node.order(2, Running);
        assert!(!starts(&mut node, &table(HERE), true));
        let InstancePhase::Backoff { last, .. } = node.reports.pop().unwrap().phase else {
            panic!("expected a backoff")
        };
        assert!(
            last.detail
                .ends_with("waiting for dependency db to be healthy")
        );
    }
}

#[test]
fn a_saved_table_is_believed_only_after_waiting_for_a_leader() {
    let mut node = rebooted_app("", true);
    assert!(!starts(&mut node, &table(ELSEWHERE), false));
    node.wait(30_000);
    assert!(starts(&mut node, &table(ELSEWHERE), false));
}

#[test]
fn only_an_optional_dependency_is_skipped_in_the_end() {
    for required in [true, false] {
        let mut node = rebooted_app("", required);
        assert!(!starts(&mut node, &table(HERE), true));
        node.wait(60_000);
        assert_eq!(starts(&mut node, &table(HERE), true), !required);
    }
}

#[test]
fn later_restarts_do_not_wait() {
    let mut node = rebooted_app("", true);
    assert!(starts(&mut node, &table(ELSEWHERE), true));
    node.settle();
    node.restart_daemon();
    node.exit(1);
    node.wait(1_000);
    node.settle();
    assert!(node.is_running());
}

#[test]
fn a_stop_ends_the_wait() {
    let mut node = rebooted_app("", true);
    node.apply(2, Stopped);
    assert!(node.status().phase.is_final() && !node.manager.has_gated_starts());
}
