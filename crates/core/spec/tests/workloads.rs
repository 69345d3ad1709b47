//! Workload files and requests.

use std::collections::BTreeSet;

use prism_spec::{
    KindSpec, RestartMode, RestartPolicy, SpecError, WorkloadSpec, parse_workload_file,
    parse_workload_request,
};
use prism_types::{MilliCpu, named};
use serde_json::{Value, json};

/// Parses a minimal file with `extra` from line 3 on.
fn file(extra: &str) -> Result<WorkloadSpec, SpecError> {
    let text = format!("workload: web\ncommand: 'echo {{index}}'\n{extra}\n");
    parse_workload_file("web.yaml", text.as_bytes())
}

fn request(body: &Value) -> Result<WorkloadSpec, SpecError> {
    let offered = BTreeSet::from(["container", "process", "toy"].map(str::to_owned));
    parse_workload_request(body.to_string().as_bytes(), &offered)
}

const VALID: &[&str] = &[
    "",
    "kind: process\nimage: host\nnamespace: team\nreplicas: 0\nworkdir: /tmp\npids: 7",
    "resources: {cpu: 500m, memory: 1G, gpu: 0.25}\nenv: {A: 1}\nlabels: {b: c}\ngrace: 0s",
    "secrets: [key]\nnetwork: internet\npublish: ['8080:80']\ndevices: [kvm]",
    "volumes: ['/a:/b:ro', {name: db, size: 1Gi, keep: true}]",
    "restart: unless-stopped",
    "restart: never",
    "restart: {policy: on-failure, max_retries: 2}",
    "health: {http: /up, port: 80, interval: 1500ms, timeout: 1s, retries: 9, start_period: 1m}",
    "health: {tcp: 80}",
    "health: {tcp: true, port: 80}",
    "health: {command: test -e ready}",
];

#[test]
fn the_default_is_one_replica_that_always_restarts() {
    let spec = file("").unwrap();
    assert_eq!(spec.replicas, 1);
    assert_eq!(
        spec.instance.restart,
        RestartPolicy::new(RestartMode::Always)
    );
}

#[test]
fn a_shell_command_keeps_its_braces() {
    let spec = file("").unwrap();
    let KindSpec::Process(process) = &spec.instance.kind else {
        panic!("expected a process: {spec:?}");
    };
    assert_eq!(process.command, ["sh", "-c", "echo {index}"]);
}

#[test]
fn only_stated_cpu_is_reserved() {
    let reserved = |extra: &str| file(extra).unwrap().instance.reserves().cpu;
    assert_eq!(reserved("resources: {memory: 1Gi}"), MilliCpu(0));
    assert_eq!(reserved("resources: {cpu: 1}"), MilliCpu(1_000));
}

#[test]
fn the_request_form_round_trips() {
    for extra in VALID {
        let spec = file(extra).unwrap();
        assert_eq!(request(&spec.to_request()), Ok(spec));
    }
}

#[test]
fn the_named_encoding_round_trips() {
    for extra in VALID {
        let spec = file(extra).unwrap();
        let bytes = named::append(&spec, Vec::new()).unwrap();
        assert_eq!(named::decode::<WorkloadSpec>(&bytes).unwrap(), spec);
    }
}

#[test]
fn errors_name_the_file_line_and_field() {
    for (extra, field, text) in [
        ("name: other", "name", "twice"),
        ("replica: 2", "", "did you mean"),
        ("config: {a: b}", "", "unknown field"),
        ("replicas: 1001", "replicas", "0 to 1000"),
        ("kind: docker", "kind", "not supported"),
        ("kind: toy", "kind", "unknown kind"),
        ("image: debian", "image", "not supported"),
        ("workdir: app", "workdir", "absolute"),
        ("publish: [8080]\nreplicas: 2", "publish", "replicas: 1"),
        ("volumes: [{name: db, size: 1Gi}]", "volumes[0]", "keep"),
        ("restart: often", "restart", "on-failure"),
        (
            "restart: {policy: never, max_retries: 1}",
            "restart.max_retries",
            "no effect",
        ),
        ("health: {tcp: 1, http: /}", "health", "exactly one"),
        ("health: {http: /}", "health", "port"),
        ("health: {http: '/a b', port: 1}", "health.http", "path"),
        ("health: {tcp: 65536}", "health.tcp", "65535"),
        ("health: {command: x, port: 1}", "health.port", "no port"),
        ("health: {tcp: 1, interval: 0}", "health.interval", "10ms"),
    ] {
        let error = file(extra).unwrap_err();
        let found = (&*error.file, error.place.line, &*error.field);
        assert_eq!(found, ("web.yaml", 3, field), "{error}");
        assert!(error.message.contains(text), "{error}");
    }
}

#[test]
fn an_offered_custom_kind_is_accepted() {
    let spec = request(&json!({"name": "a", "kind": "toy", "config": {"b": 1}})).unwrap();
    assert_eq!(spec.instance.kind.name(), "toy");
    assert_eq!(spec.to_request()["config"], json!({"b": "1"}));
    assert_eq!(request(&spec.to_request()), Ok(spec));
}

#[test]
fn a_built_in_name_is_never_a_custom_kind() {
    let error = request(&json!({"name": "a", "kind": "container"})).unwrap_err();
    assert_eq!(error.field, "kind");
}

#[test]
fn ports_devices_and_writable_volumes_are_exclusive() {
    for (extra, expected) in [
        ("network: internet", false),
        ("volumes: ['/a:/b:ro', {name: c, read_only: true}]", false),
        ("volumes: [/a]", true),
        ("volumes: [{name: c}]", true),
        ("publish: [8080]", true),
        ("devices: [kvm]", true),
    ] {
        assert_eq!(
            file(extra).unwrap().instance.is_exclusive(),
            expected,
            "{extra}"
        );
    }
}
