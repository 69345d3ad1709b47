//! Tests which ports a new instance must open.

use std::collections::BTreeSet;

use prism_types::{PortCheck, RolloutPhase};

use crate::cluster::*;

/// Begins an update from an instance with these open ports to one that never becomes ready.
fn updating(old: &str, open: &[u16], new: &str) -> TestCluster {
    let mut cluster = TestCluster::running(&[8], spec_with("a", old));
    cluster.report_ready(cluster.ready_ids()[0], open);
    cluster.apply(spec_with("hang", new));
    cluster.steps(8);
    cluster
}

fn newest_check(cluster: &TestCluster) -> Option<PortCheck> {
    cluster.state.port_check(cluster.active().last().unwrap())
}

fn check(old: &str, open: &[u16], new: &str) -> Option<PortCheck> {
    newest_check(&updating(old, open, new))
}

#[test]
fn the_open_ports_of_a_stopped_instance_are_still_required() {
    let fields = "ports: [80, 443]\nupdate: {order: stop-first}";
    let check = check(fields, &[80], fields).unwrap();
    assert!(check.strict && check.required.contains(&80) && check.ports().eq([80]));
}

#[test]
fn a_changed_port_replaces_the_old_one() {
    let check = check("publish: ['8080:80']", &[80], "publish: ['8080:81']").unwrap();
    assert_eq!(
        (check.required, check.moved_to),
        (BTreeSet::new(), BTreeSet::from([81]))
    );
}

#[test]
fn undeclared_ports_count_if_all_ports_are_reachable() {
    assert!(
        check("ports: all", &[5432], "ports: all")
            .unwrap()
            .inherited
            .contains(&5432)
    );
}

#[test]
fn a_removed_port_or_a_health_check_leaves_nothing_to_wait_for() {
    for new in ["", "ports: 53/udp", "ports: 80\nhealth: {tcp: 80}"] {
        assert_eq!(check("ports: 80", &[80], new), None);
    }
}

#[test]
fn a_program_that_never_listened_is_ready_within_a_short_deadline() {
    let check = check("ports: 80", &[], "ports: 80\nupdate: {deadline: 5s}").unwrap();
    assert!(
        check.brief_wait.0 <= 1_000 && check.missing(&BTreeSet::new(), check.brief_wait).is_empty()
    );
}

#[test]
fn a_rollback_does_not_wait_forever() {
    let mut cluster = updating(
        "ports: 80",
        &[80],
        "ports: 80\nupdate: {order: stop-first, deadline: 9s}",
    );
    cluster.settle();
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert!(!newest_check(&cluster).unwrap().strict);
}
