//! Tests how much memory sandboxes reserve, and how a paused one gets its memory back.

use std::sync::Arc;

use prism_spec::{parse_sandbox_wire, sandbox_to_wire};
use prism_state::*;
use prism_state_kit::*;
use prism_types::*;

use crate::rounds::*;

/// One node with 2 GiB of memory.
fn world(guards_memory: bool) -> World {
    let (mut w, mut node) = (World::for_workloads(), registration(0, 2));
    node.facts.data_format = DATA_FORMAT;
    let driver = node.offers.drivers.entry("container".into()).or_default();
    driver.can_pause = true;
    if !guards_memory {
        driver.missing_features = [driver_feature::MEMORY_GUARD.to_owned()].into();
    }
    w.ok(ClusterCommand::RegisterNode(Box::new(node)));
    w
}

fn create(w: &mut World, n: u64, json: &str) -> InstanceId {
    let (id, spec) = (sandbox_id(n), parse_sandbox_wire(json.as_bytes()).unwrap());
    let spec = Arc::new(spec);
    w.ok(InstanceCommand::CreateSandbox { id, spec });
    id
}

fn schedule(w: &mut World) -> u32 {
    round(w, &views(1, 0)).0
}

fn reserved_mib(w: &World) -> u64 {
    w.check();
    w.state.node(node_id(0)).unwrap().reserved().memory.0 >> 20
}

fn report(w: &mut World, id: InstanceId, paused: bool) {
    let status = InstanceStatus::new(0, InstancePhase::Running { since: w.now });
    w.report_status(id, InstanceStatus { paused, ..status });
}

/// A paused sandbox that holds 10 MiB of its 1 GiB.
fn released() -> (World, InstanceId) {
    let mut w = world(true);
    let json = r#"{"resources": {"memory": "1Gi"}, "pause": {"idle": "1m"}}"#;
    let (id, held) = (create(&mut w, 1, json), Bytes::mib(10));
    schedule(&mut w);
    report(&mut w, id, false);
    w.err(InstanceCommand::ReleaseSandboxMemory { id, held });
    report(&mut w, id, true);
    w.ok(InstanceCommand::ReleaseSandboxMemory { id, held });
    assert_eq!(reserved_mib(&w), 10);
    (w, id)
}

#[test]
fn only_stated_memory_is_reserved_in_full() {
    for (json, mib) in [
        ("{}", 64),
        (r#"{"resources": {"cpu": 2}}"#, 64),
        (r#"{"resources": {"memory": "256Mi"}}"#, 256),
        (
            r#"{"resources": {"memory": "1Gi"}, "reserve": {"memory": "100Mi"}}"#,
            100,
        ),
        (r#"{"isolation": "microvm"}"#, 256 + 164),
    ] {
        let spec = parse_sandbox_wire(json.as_bytes()).unwrap();
        assert_eq!(spec.reserves().memory, Bytes::mib(mib), "{json}");
        let wire = sandbox_to_wire(&spec).to_string();
        assert_eq!(parse_sandbox_wire(wire.as_bytes()).unwrap(), spec);
    }
}

#[test]
fn an_idle_pause_is_refused_if_the_sandbox_could_not_wake() {
    for json in [
        r#"{"pause": {"idle": "1m", "wake": false}}"#,
        r#"{"pause": {"idle": "1m"}, "publish": [8080]}"#,
    ] {
        assert!(parse_sandbox_wire(json.as_bytes()).is_err(), "{json}");
    }
}

#[test]
fn a_node_without_the_guard_reserves_the_limit() {
    for (guards_memory, count) in [(true, 32), (false, 8)] {
        let mut w = world(guards_memory);
        for n in 1..=40 {
            create(&mut w, n, "{}");
        }
        assert_eq!((schedule(&mut w), reserved_mib(&w)), (count, 2_048));
    }
}

#[test]
fn a_quota_counts_the_limit_during_a_pause() {
    let (w, _) = released();
    assert_eq!(
        w.state.usage(&name("default")).resources.memory,
        Bytes::mib(1_024)
    );
}

#[test]
fn a_sandbox_that_starts_after_a_pause_reserves_its_memory_again() {
    let (mut w, id) = released();
    w.report_phase(id, 0, InstancePhase::Gone);
    w.ok(InstanceCommand::StartSandbox { id });
    assert_eq!(reserved_mib(&w), 1_024);
}

#[test]
fn a_waking_sandbox_gets_free_memory_before_new_ones() {
    let (mut w, id) = released();
    let large = r#"{"resources": {"memory": "1500Mi"}}"#;
    let other = create(&mut w, 2, large);
    assert_eq!(schedule(&mut w), 1);
    create(&mut w, 3, large);
    w.ok(InstanceCommand::RestoreSandboxMemory { id });
    assert_eq!(schedule(&mut w), 0);
    assert_eq!(w.reloaded().sandboxes_waking().count(), 1);
    w.report_phase(other, 0, InstancePhase::Gone);
    schedule(&mut w);
    assert_eq!(reserved_mib(&w), 1_024);
    assert!(!w.instance(id).is_waking());
}
