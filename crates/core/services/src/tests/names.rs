//! Name resolution and access rules.

use prism_spec::StackMember;
use prism_types::InstanceId;
use prism_types::PortProtocol::{Tcp, Udp};

use super::{endpoint, service, table_of};
use crate::EndpointState::{Draining, Pending, Ready};
use crate::{MemberIdentity, ServiceEntry, ServiceTable, is_internal_name};

fn in_stack(number: u8, stack: &str, name: &str, network: &str) -> ServiceEntry {
    let mut entry = service(number, &format!("{stack}-{name}"), "ports: all");
    entry.spec.networks.insert(network.into(), Vec::new());
    entry.spec.stack = Some(StackMember {
        stack: stack.parse().unwrap(),
        service: name.into(),
    });
    entry
}

fn member(entry: &ServiceEntry) -> MemberIdentity {
    MemberIdentity {
        workload: Some(entry.id),
        stack: entry.spec.stack.clone().map(|own| own.stack),
        networks: entry.spec.networks.clone(),
        ..MemberIdentity::of_job(entry.namespace.clone(), Vec::new())
    }
}

/// The last byte of each address.
fn lookup(table: &ServiceTable, member: &MemberIdentity, name: &str) -> Vec<u8> {
    let found = table.resolve(member, name).into_iter();
    found
        .flat_map(|name| name.addresses)
        .map(|address| address.octets()[3])
        .collect()
}

#[test]
fn a_short_name_prefers_its_own_stack_on_a_shared_network() {
    let (a, b) = (in_stack(1, "a", "db", "n"), in_stack(2, "b", "db", "n"));
    let app = member(&in_stack(3, "b", "app", "n"));
    assert_eq!(lookup(&table_of(&[&a, &b]), &app, "db"), [2]);
}

#[test]
fn a_stack_is_hidden_from_other_networks() {
    let table = table_of(&[&in_stack(1, "a", "db", "a_default")]);
    for other in [in_stack(2, "b", "app", "b_default"), service(3, "web", "")] {
        for name in ["db", "a-db", "tasks.db", "a-db.default.prism.internal"] {
            assert_eq!(table.resolve(&member(&other), name), None);
        }
    }
}

#[test]
fn aliases_resolve_only_on_their_network_or_through_a_link() {
    let mut db = in_stack(1, "a", "db", "n");
    db.spec.networks.insert("n".into(), vec!["My_DB".into()]);
    db.spec.networks.insert("m".into(), vec!["hidden".into()]);
    let mut app = member(&in_stack(2, "a", "app", "n"));
    app.links.insert("store".into(), db.name.clone());
    let table = table_of(&[&db]);
    assert_eq!(lookup(&table, &app, "MY_db."), [1]);
    assert_eq!(lookup(&table, &app, "store"), [1]);
    assert_eq!(table.resolve(&app, "hidden"), None);
}

#[test]
fn another_namespace_needs_consent_and_the_full_name() {
    let open = service(1, "open", "namespace: x\nallow_namespaces: default");
    let table = table_of(&[&open, &service(2, "closed", "namespace: x")]);
    let web = member(&service(3, "web", ""));
    assert_eq!(lookup(&table, &web, "open.x.prism.internal"), [1]);
    assert_eq!(table.resolve(&web, "open"), None);
    assert_eq!(table.resolve(&web, "closed.x.prism.internal"), None);
}

#[test]
fn a_job_reaches_only_granted_services() {
    let open = "namespace: x\nallow_namespaces: default";
    for (grant, fields, expected) in [
        ("db", "", true),
        ("*", "", true),
        ("web", "", false),
        ("*", "services: none", false),
        ("db.x", open, true),
        ("db", open, false),
        ("*", open, false),
        ("db.x", "namespace: x", false),
    ] {
        let job = MemberIdentity::of_job("default".parse().unwrap(), vec![grant.into()]);
        assert_eq!(
            job.may_reach(&service(1, "db", fields)),
            expected,
            "{grant} {fields}"
        );
    }
}

#[test]
fn only_listed_published_and_routed_ports_are_open() {
    let fields = "ports: 1\npublish: '9:2/udp'\nroutes: {host: a, port: 3}";
    let (db, web) = (service(1, "db", fields), member(&service(2, "web", "")));
    let is_open = |(port, protocol)| table_of(&[&db]).may_connect(&web, &db, port, protocol);
    assert_eq!([(1, Tcp), (2, Udp), (3, Tcp)].map(is_open), [true; 3]);
    assert_eq!([(1, Udp), (2, Tcp), (9, Udp)].map(is_open), [false; 3]);
}

#[test]
fn names_resolve_before_any_instance_is_healthy() {
    let db = service(1, "db", "");
    let (mut table, own) = (table_of(&[&db]), member(&db));
    assert_eq!(lookup(&table, &own, "db"), [1]);
    table.apply_change(endpoint(10, &db, 0, Pending));
    table.apply_change(endpoint(11, &db, 1, Pending));
    assert_eq!(lookup(&table, &own, "db-1.default.prism.internal"), [11]);
    assert_eq!(lookup(&table, &own, "tasks.db"), [10, 11]);
    assert_eq!(table.resolve(&own, "db-2"), None);
}

#[test]
fn a_replacement_takes_over_its_slot_but_not_the_service_address() {
    let (db, web) = (service(1, "db", ""), member(&service(2, "web", "")));
    let mut table = table_of(&[&db]);
    table.apply_change(endpoint(10, &db, 0, Ready));
    table.apply_change(endpoint(11, &db, 0, Pending));
    assert_eq!(lookup(&table, &web, "db-0"), [10]);
    assert_eq!(lookup(&table, &member(&db), "db-0"), [11]);
    table.apply_change(endpoint(10, &db, 0, Draining));
    assert_eq!(lookup(&table, &web, "db-0"), [11]);
    assert_eq!(lookup(&table, &web, "db"), [1]);
}

#[test]
fn the_nodes_name_is_left_to_the_relay() {
    assert!(is_internal_name("a.b.Prism.internal."));
    assert!(!is_internal_name("host.prism.internal") && !is_internal_name("xprism.internal"));
}

#[test]
fn the_instances_of_a_stack_count_from_one() {
    let db = in_stack(1, "a", "db", "n");
    let (mut table, own) = (table_of(&[&db]), member(&db));
    table.apply_change(endpoint(10, &db, 0, Ready));
    for name in ["db-1", "a-db-1", "a-db-1.default.prism.internal"] {
        assert_eq!(lookup(&table, &own, name), [10]);
    }
    assert_eq!(table.resolve(&own, "db-0"), None);
    assert_eq!(table.resolve(&own, "db-2"), None);
}

#[test]
fn a_stack_replicas_own_name_starts_with_its_own_address() {
    let db = in_stack(1, "a", "db", "n");
    let mut table = table_of(&[&db]);
    for (number, slot, state) in [
        (10, 0, Ready),
        (11, 1, Ready),
        (12, 1, Pending),
        (13, 2, Draining),
    ] {
        table.apply_change(endpoint(number, &db, slot, state));
    }
    let found = table
        .resolve_own(&member(&db), InstanceId::new(12, 0), "DB.")
        .unwrap();
    let last_bytes: Vec<_> = found.addresses.iter().map(|it| it.octets()[3]).collect();
    assert_eq!(last_bytes, [12, 10]);
}

#[test]
fn only_a_stack_replicas_own_name_bypasses_balancing() {
    let (db, app) = (in_stack(1, "a", "db", "n"), in_stack(2, "a", "app", "n"));
    let web = service(3, "web", "");
    let mut table = table_of(&[&db, &app, &web]);
    table.apply_change(endpoint(10, &db, 0, Ready));
    table.apply_change(endpoint(11, &web, 0, Ready));
    let hook = 12;
    for (client, number, name) in [
        (&db, 10, "app"),
        (&db, 10, "a-db.default.prism.internal"),
        (&web, 11, "web"),
        (&db, hook, "db"),
    ] {
        let found = table.resolve_own(&member(client), InstanceId::new(number, 0), name);
        assert_eq!(found, None, "{name}");
    }
}
