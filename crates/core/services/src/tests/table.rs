//! Updates, routes and dependencies.

use prism_types::named;

use super::{endpoint, service, table_of};
use crate::EndpointState::{Pending, Ready, Starting};
use crate::{RouteCertificate, ServiceTable, TableChange};

fn certificate(host: &str) -> TableChange {
    TableChange::Certificate(RouteCertificate {
        host: host.into(),
        chain_pem: "chain".into(),
        key_pem: "PRIVATE".into(),
    })
}

#[test]
fn an_encoded_snapshot_replaces_any_table() {
    let web = service(1, "web", "publish: 53/udp\nroutes: {host: a, port: 1}");
    let mut table = table_of(&[&web]);
    table.apply_change(endpoint(10, &web, 0, Ready));
    table.apply_change(certificate("a"));
    let bytes = named::append(&table.snapshot(), Vec::new()).unwrap();
    let mut other = table_of(&[&service(2, "old", "")]);
    other.apply(named::decode(&bytes).unwrap());
    assert_eq!(other, table);
}

#[test]
fn a_removed_service_leaves_nothing_behind() {
    let old = service(1, "web", "routes: {host: a, port: 1}");
    let mut table = table_of(&[&old, &service(1, "web", "routes: {host: b, port: 1}")]);
    table.apply_change(endpoint(10, &old, 0, Ready));
    table.apply_change(TableChange::RemoveService(old.id));
    assert_eq!(table, ServiceTable::default());
}

#[test]
fn a_late_removal_keeps_the_successors_name_and_address() {
    let (old, mut new) = (service(1, "web", ""), service(2, "web", ""));
    new.address = old.address;
    let mut table = table_of(&[&old, &new]);
    table.apply_change(TableChange::RemoveService(old.id));
    assert_eq!(table.service_at(old.address), Some(&new));
    assert_eq!(table.service_named(&old.namespace, &old.name), Some(&new));
}

#[test]
fn the_exact_host_and_the_longest_path_win() {
    let table = table_of(&[
        &service(
            1,
            "a",
            "routes: [{host: a.x, port: 1}, {host: '*.x', port: 2}]",
        ),
        &service(2, "b", "routes: {host: a.x, path: /api, port: 3}"),
        &service(3, "c", "routes: {host: c.x, path: /api, port: 4}"),
    ]);
    for (host, path, port) in [
        ("A.x.", "/apix", Some(1)),
        ("a.x", "/api", Some(3)),
        ("a.x", "/api/b", Some(3)),
        ("b.x", "/", Some(2)),
        ("c.x", "/", None),
        ("b.b.x", "/", None),
        ("x", "/", None),
    ] {
        let found = table.route(host, path).map(|(_, route)| route.port);
        assert_eq!(found, port, "{host}{path}");
    }
}

#[test]
fn a_wildcard_certificate_covers_one_label() {
    let mut table = ServiceTable::default();
    table.apply_change(certificate("*.x"));
    assert!(table.certificate("A.x").is_some() && table.certificate("a.b.x").is_none());
}

#[test]
fn debug_output_omits_private_keys() {
    assert!(!format!("{:?}", certificate("a")).contains("PRIVATE"));
}

#[test]
fn dependencies_follow_local_state_instead_of_a_stale_table() {
    let db = service(1, "db", "");
    let mut table = table_of(&[&db]);
    table.apply_change(endpoint(10, &db, 0, Ready));
    for (dependency, state, expected) in [
        ("db", Pending, false),
        ("db", Starting, true),
        ("{workload: db, condition: healthy}", Starting, false),
        ("{workload: db, condition: healthy}", Ready, true),
        ("{workload: db, condition: completed}", Ready, false),
        ("missing", Ready, false),
        ("{workload: missing, required: false}", Pending, true),
    ] {
        let app = service(2, "app", &format!("depends_on: {dependency}"));
        let is_met = table.dependency_met(&app.namespace, &app.spec.depends_on[0], |_| state);
        assert_eq!(is_met, expected, "{dependency} {state:?}");
    }
}

#[test]
fn a_borrowed_node_reaches_only_the_services_of_its_namespaces() {
    let (private, shared) = (
        service(1, "db", ""),
        service(2, "api", "allow_namespaces: lab"),
    );
    let (mut table, node) = (
        table_of(&[&private, &shared]),
        prism_types::NodeId::new(1, 1),
    );
    let lab = vec!["lab".parse().unwrap()];
    for (only_namespaces, expected) in [(None, [true, true]), (Some(lab), [false, true])] {
        table.apply_change(TableChange::Peer(crate::PeerEntry {
            node,
            addresses: Vec::new(),
            forwards: false,
            only_namespaces,
        }));
        assert_eq!(
            [private.id, shared.id].map(|id| table.admits_peer(node, id)),
            expected
        );
    }
}
