//! Instance specs: conversion from sandboxes, and encoding.

use prism_spec::{InstanceSpec, SandboxSpec, parse_sandbox_wire};
use prism_types::named;
use serde_json::json;

fn sandbox() -> SandboxSpec {
    let body = json!({
        "name": "box", "namespace": "team", "image": "debian:13", "snapshot": "s1", "pids": 9,
        "resources": {"cpu": 2, "disk": "1Gi"}, "env": {"A": "b"}, "labels": {"c": "d"},
        "volumes": ["/data"], "secrets": ["key"],
    });
    parse_sandbox_wire(body.to_string().as_bytes()).unwrap()
}

#[test]
fn a_sandbox_survives_conversion_and_encoding() {
    let bytes = named::append(&InstanceSpec::from(&sandbox()), Vec::new()).unwrap();
    let decoded: InstanceSpec = named::decode(&bytes).unwrap();
    assert_eq!(decoded.to_sandbox(), Some(sandbox()));
}

#[test]
fn a_converted_sandbox_has_the_same_placement_needs() {
    let spec = InstanceSpec::from(&sandbox());
    assert_eq!(spec.reserves(), sandbox().reserves());
    assert_eq!(spec.image(), &sandbox().image);
    assert_eq!(spec.snapshot(), Some("s1"));
    assert!(spec.needs_staging() && spec.needs_isolation());
}

#[test]
fn unknown_fields_are_refused() {
    for table in ["", "/kind/container", "/attached"] {
        let mut value = json!(InstanceSpec::from(&sandbox()));
        value.pointer_mut(table).unwrap()["added"] = json!(1);
        let bytes = named::append(&value, Vec::new()).unwrap();
        let error = named::decode::<InstanceSpec>(&bytes).unwrap_err();
        assert!(error.to_string().contains("added"), "{table}: {error}");
    }
}
