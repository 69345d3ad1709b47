//! Checks that the submission schemas and the documented fields match the spec parser.

use crate::schema;

use prism_api::openapi;
use prism_spec::fields::SECTIONS;
use prism_spec::{
    SpecError, WireKind, WorkloadSpec, parse_sandbox_wire, parse_wire, sandbox_to_wire,
};
use serde_json::{Value, json};

fn check(document: &Value, name: &str, body: &Value) {
    let schema = json!({"$ref": format!("#/components/schemas/{name}")});
    if let Err(why) = schema::check(document, &schema, body, name) {
        panic!("{why}");
    }
}

fn properties(document: &Value, name: &str) -> Vec<String> {
    let schema = &document["components"]["schemas"][name]["properties"];
    schema.as_object().unwrap().keys().cloned().collect()
}

fn common() -> Value {
    json!({
        "namespace": "lab", "group": "g", "task": "find out", "env": {"A": "b"}, "image": "app:1",
        "image_settings": true, "entrypoint": ["e"], "user": "app", "workdir": "/srv",
        "files": [{"path": "a.txt", "mode": "0644", "content": "x"}],
        "isolation": "sandbox", "resources": {"cpu": "500m", "memory": "64Mi"}, "pids": 10,
        "retries": 2, "backoff": {"initial": "1s", "factor": 2.0, "max": "10s", "jitter": 0.1},
        "timeout": "5m", "grace": "30s", "file_times": [1], "volumes": ["/data:/data:ro"], "concurrency": 3, "priority": 5, "max_failures": 1, "after": ["b"],
        "labels": {"team": "blue"}, "network": ["a.example:443"], "publish": [8080], "secrets": ["key"], "devices": ["scope"],
        "services": ["web"], "inputs": ["a.csv", {"job": "b"}, {"sweep": "c", "best": true, "at": "model"}], "outputs": ["out"], "trees": [{"sha256": "0".repeat(64)}],
        "overflow": {"clusters": ["b"], "after": "1m", "prefer": "latency"}, "export_secrets": true,
        "constraints": {"disk": "ssd", "zone": ["a", "b"], "rack": {"not": "r1"}}, "preempt": true,
    })
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    body
}

fn remote() -> Value {
    json!({"command": ["x"], "cluster": "b", "rerun_after": "30m"})
}

fn models() -> Value {
    json!({
        "model_apis": ["gemini", {"provider": "openai", "url": "http://llm:8080/v1", "secret": "own", "keep_bodies": true}],
        "model_budget": {"usd": 0.5, "tokens": 1000, "calls_per_minute": 6},
    })
}

fn jobs() -> Vec<Value> {
    vec![
        with(remote(), json!({"job": "a"})),
        with(models(), json!({"job": "a", "command": ["x"]})),
        json!({"job": "a", "command": ["x"], "retries": 1, "retry_memory": {"factor": 1.5, "max": "1Gi"}}),
        json!({"job": "a", "command": ["x"], "pools": ["burst", "*"], "verify": 2}),
        with(
            common(),
            json!({"job": "a", "command": ["true"], "array": 3, "single_instance": true}),
        ),
        with(
            common(),
            json!({"job": "a", "tasks": [{"name": "t", "command": ["true"], "env": {"X": "y"}}]}),
        ),
        with(
            common(),
            json!({"job": "a", "command": ["echo", "{item}"], "map": {"lines": ["a", "b"]}}),
        ),
        with(
            common(),
            json!({"job": "a", "script": {"path": "run.sh", "content": "true"}, "repeat": 2}),
        ),
    ]
}

fn sweeps() -> Vec<Value> {
    let space = json!({"lr": {"log_uniform": [0.001, 1.0]}, "n": {"choice": [1, "two"]}, "k": {"range": [1, 5, 2]},
        "u": {"uniform": [0.0, 1.0]}, "l": [1, 2]});
    let rest = json!({
        "space": space, "parameters": ["n"], "search": {"random": 4, "seed": 1}, "objective": {"maximize": "acc"},
        "early_stop": {"halving": {"metric": "acc", "rounds": 2}}, "aggregate": {"command": ["cat"]},
        "budget": "1h", "volumes": [{"path": "/saved"}], "checkpoints": "saved",
    });
    vec![
        with(
            with(common(), rest.clone()),
            json!({"sweep": "s", "command": ["x"]}),
        ),
        with(
            with(common(), rest),
            json!({"sweep": "s", "runners": {"a": {"command": ["x"]}, "b": {"script": {"path": "b.py", "content": "1"}}}}),
        ),
        with(
            remote(),
            json!({"sweep": "s", "space": {"g": [1]}, "pools": ["a"]}),
        ),
        with(
            models(),
            json!({"sweep": "s", "command": ["x"], "space": {"g": [1]}}),
        ),
        json!({"sweep": "s", "script": {"path": "s.py", "content_base64": "eA=="}, "space": {"g": [1]}, "search": "grid", "repeat": 2}),
        json!({"sweep": "s", "command": ["x", "{g}"], "space": {"g": [true, null]}, "flags": ["g"], "objective": {"maximize": "m", "pattern": "m: (.+)"}}),
    ]
}

#[test]
fn the_job_and_sweep_schemas_match_the_parser() {
    let document = openapi("1.2.3");
    for (kind, name, bodies) in [
        (WireKind::Job, "JobSubmission", jobs()),
        (WireKind::Sweep, "SweepSubmission", sweeps()),
    ] {
        let mut used: Vec<String> = Vec::new();
        for body in &bodies {
            check(&document, name, body);
            let parsed = parse_wire(kind, serde_json::to_vec(body).unwrap());
            let parsed = parsed.unwrap_or_else(|e| panic!("{e}: {body}"));
            check(&document, name, &parsed.to_wire());
            used.extend(body.as_object().unwrap().keys().cloned());
        }
        for property in properties(&document, name) {
            assert!(
                used.contains(&property),
                "{name}.{property} is in no sample"
            );
        }
    }
}

#[test]
fn the_sandbox_schema_matches_the_parser() {
    let document = openapi("1.2.3");
    let body = json!({
        "name": "box", "namespace": "lab", "image": "app:1", "snapshot": "snap-1", "pids": 5,
        "image_settings": true, "entrypoint": ["e"], "user": "app", "workdir": "/srv",
        "resources": {"cpu": 1, "memory": "64Mi"}, "env": {"A": "b"}, "timeout": "30m", "labels": {"a": "b"},
        "volumes": [{"name": "data"}], "network": "internet", "publish": [8080], "secrets": ["key"], "devices": ["scope"],
        "constraints": {"disk": "ssd"}, "services": "web", "isolation": "sandbox", "cold_boot": true, "monitor": "qemu",
        "pause": {"on_timeout": true, "discard_memory": true, "wake": true, "retention": "1h"}, "annotations": {"a": "b"},
        "network_updates": true, "reserve": {"memory": "32Mi"},
    });
    let body = with(body, models());
    let parsed = parse_sandbox_wire(&serde_json::to_vec(&body).unwrap()).unwrap();
    let printed = sandbox_to_wire(&parsed);
    for property in properties(&document, "SandboxSubmission") {
        assert!(
            property == "sandbox" || body.get(&property).is_some(),
            "{property}"
        );
    }
    let without_nulls: Value = printed
        .as_object()
        .unwrap()
        .iter()
        .filter(|(_, v)| !v.is_null())
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect::<serde_json::Map<_, _>>()
        .into();
    check(&document, "SandboxSubmission", &without_nulls);
}

fn pool(provider: &str) -> Value {
    let settings = match provider {
        "ec2" => json!({"region": "eu-central-1", "instance_type": "m7i.large", "image": "ami-1"}),
        "command" => json!({"run": ["cloud"], "secrets": {"TOKEN": "cloud-token"}}),
        _ => json!({"partition": "batch"}),
    };
    json!({"pool": "a", "provider": provider, provider: settings, "machine": {"cpu": 4, "memory": "8Gi"}, "max": 2})
}

fn parse_pool(body: &Value) -> Result<prism_spec::PoolSpec, SpecError> {
    prism_spec::parse_pool_request(body.to_string().as_bytes())
}

#[test]
fn the_pool_schema_matches_the_parser() {
    let document = openapi("1.2.3");
    for body in ["slurm", "ec2", "command"].map(pool) {
        check(&document, "PoolSubmission", &body);
        check(
            &document,
            "PoolSubmission",
            &parse_pool(&body).unwrap().to_wire(),
        );
    }
}

fn parse_workload(body: &Value) -> Result<WorkloadSpec, SpecError> {
    prism_spec::parse_workload_request(body.to_string().as_bytes(), &["custom".to_owned()].into())
}

#[test]
fn the_workload_schema_matches_the_parser() {
    let document = openapi("1.2.3");
    let process = json!({
        "workload": "web", "namespace": "lab", "image": "host", "command": ["x"], "workdir": "/tmp",
        "pids": 5, "resources": {"cpu": 1}, "env": {"A": "b"}, "labels": {"a": "b"}, "grace": "1s",
        "volumes": [{"name": "data"}], "network": "internet", "publish": [8080], "secrets": ["key"],
        "devices": ["scope"], "restart": "on-failure", "health": {"http": "/", "port": 8080},
        "reserve": {"memory": "32Mi"},
    });
    let process = with(process, models());
    let custom = json!({"name": "web", "kind": "custom", "replicas": 2, "config": {"a": "b"}});
    let container = json!({
        "workload": "web", "image": "web:1", "revision_id": "abc", "spread": "zone", "priority": 1,
        "preempt": true, "constraints": {"rack": {"not": ["a", "b"]}}, "trees": [{"sha256": "0".repeat(64)}],
        "scale": {"min": 0, "max": 5, "cpu": 70, "queue": {"job": "j", "per_replica": 2}, "cooldown": "5s"},
        "update": {
            "before": ["migrate"], "max_unavailable": 0, "max_surge": 2, "order": "start-first",
            "min_healthy": "2s", "deadline": "1m", "rollback": false,
        },
    });
    let docker = json!({
        "workload": "web", "kind": "docker", "image": "web:1", "replicas": "per_node", "entrypoint": [],
        "args": ["x"], "user": 1000, "stop_signal": "QUIT", "init": false, "health": "none",
        "image_volumes": false, "privileged": true, "cpu_shares": 512, "publish": ["53/udp"],
        "update": {"rollback": false},
    });
    let service = json!({
        "workload": "web", "image": "web:1", "ports": [80, "53/udp"], "publish": ["8080:80"], "proxy_protocol": [80],
        "routes": [{"host": "a.example", "path": "/api", "port": 80, "tls": {"cert": "c", "key": "k"}}],
        "services": ["shop-db"], "allow_namespaces": ["lab"], "colocate": "shop",
        "depends_on": ["cache", {"workload": "db", "condition": "healthy"}],
        "scale": {"min": 0, "max": 2, "requests": 10, "idle": "1m"}, "update": {"drain": "5s"},
    });
    let settings = json!({
        "cluster": "b", "export_secrets": true,
        "workload": "web", "image": "web:1", "hostname": "a", "domainname": "b", "extra_hosts": ["db=192.0.2.1"],
        "dns": ["192.0.2.2"], "dns_search": ["a.example"], "read_only": true, "shm_size": "64Mi",
        "tmpfs": ["/run", {"at": "/tmp", "size": "1Mi"}], "ulimits": {"nofile": {"soft": 64, "hard": 128}},
        "cap_add": ["CHOWN"], "cap_drop": ["ALL"], "no_new_privileges": true, "tty": true, "stdin_open": true,
        "log_bytes": "1Mi", "health": {"tcp": 80, "start_interval": "1s"},
    });
    let microvm = json!({"name": "a", "kind": "microvm", "image": "a", "monitor": "qemu", "pools": ["burst"]});
    let vm = json!({
        "name": "a", "kind": "vm", "image": format!("file:///a@sha256:{}", "0".repeat(64)),
        "vcpus": 2, "memory_mb": 512, "pool": "fast", "disks": [{"name": "data", "size_gb": 1}],
        "networks": [{"ip_address": "192.0.2.9"}], "login": {"password": {"secret": "pw"}},
        "cloud_init": "#!/bin/sh", "firmware": "uefi", "ready_timeout": "1m",
    });
    let bodies = [
        &vm, &microvm, &service, &settings, &process, &container, &docker, &custom,
    ];
    for body in bodies {
        check(&document, "WorkloadSubmission", body);
        let printed = parse_workload(body).unwrap().to_request();
        check(&document, "WorkloadSubmission", &printed);
    }
    for property in properties(&document, "WorkloadSubmission") {
        assert!(
            bodies.iter().any(|body| body.get(&property).is_some()),
            "{property}"
        );
    }
}

#[test]
fn the_schema_and_the_parser_reject_unknown_fields() {
    let document = openapi("1.2.3");
    let body = with(jobs()[0].clone(), json!({"arrray": 3}));
    let schema = json!({"$ref": "#/components/schemas/JobSubmission"});
    assert!(schema::check(&document, &schema, &body, "job").is_err());
    assert!(parse_wire(WireKind::Job, serde_json::to_vec(&body).unwrap()).is_err());
}

/// Returns the path and type of each field that is declared for a kind of spec.
fn documented_fields(noun: &str) -> Vec<(&'static str, &'static str)> {
    let lists = SECTIONS.iter().flat_map(|(_, lists)| lists.iter().copied());
    let fields = lists
        .flatten()
        .filter(|field| field.scopes.iter().any(|it| it.spec() == noun));
    fields
        .flat_map(|field| field.paths.iter().map(|&path| (path, field.value_type)))
        .collect()
}

/// A workload is parsed as three kinds, which accept different fields. Only files have local inputs.
fn parse_errors(noun: &str, body: &Value) -> Vec<SpecError> {
    if noun == "pool" {
        let provider = ["ec2", "command"]
            .into_iter()
            .find(|name| body.get(name).is_some());
        let errors = parse_pool(&with(pool(provider.unwrap_or("slurm")), body.clone())).err();
        return Vec::from_iter(errors);
    }
    if noun == "agent" {
        let file = with(json!({"command": "x"}), body.clone()).to_string();
        return Vec::from_iter(prism_spec::parse_agent_draft("spec.json", file.as_bytes()).err());
    }
    if noun != "workload" {
        let parsed = prism_spec::parse_file("spec.json", body.to_string().as_bytes());
        return Vec::from_iter(parsed.err());
    }
    let file = with(json!({"command": "x"}), body.clone()).to_string();
    [
        prism_spec::parse_workload_file("spec.json", file.as_bytes()),
        parse_workload(&with(json!({"kind": "custom"}), body.clone())),
        parse_workload(&with(json!({"kind": "vm"}), body.clone())),
    ]
    .into_iter()
    .filter_map(Result::err)
    .collect()
}

/// Returns the fields that the parser accepts at `path`, from its error for an unknown field.
fn accepted_fields(noun: &str, path: &str) -> Vec<String> {
    const UNKNOWN: &str = "zzzzzzzzzzzzzzzz";
    let mut fields = Vec::new();
    // A volume accepts different fields once it has a name.
    for mut body in [json!({UNKNOWN: 1}), json!({UNKNOWN: 1, "name": "a"})] {
        for key in path.rsplit('.').filter(|key| !key.is_empty()) {
            body = match key {
                "files" | "tasks" | "volumes" => json!({key: [body]}),
                _ => json!({key: body}),
            };
        }
        for error in parse_errors(noun, &with(json!({noun: "a"}), body)) {
            if let Some((_, hint)) = error.to_string().split_once(UNKNOWN)
                && let Some((_, known)) = hint.split_once("one of ")
            {
                fields.extend(known.split(", ").map(str::to_owned));
            }
        }
    }
    fields.sort();
    fields.dedup();
    fields
}

#[test]
fn the_documented_fields_are_those_that_the_parser_accepts() {
    for noun in ["job", "sweep", "sandbox", "workload", "agent", "pool"] {
        let fields = documented_fields(noun);
        for &(path, value_type) in fields.iter().chain(&[("", "object")]) {
            let documented_at = match value_type {
                "file" | "list of files" => "files",
                "same as `resources`" => "resources",
                _ => path,
            };
            let mut documented: Vec<&str> = fields
                .iter()
                .map(|&(field, _)| field.rsplit_once('.').unwrap_or(("", field)))
                .filter(|&(parent, name)| parent == documented_at && name != "NAME")
                .map(|(_, name)| name)
                .collect();
            documented.sort_unstable();
            assert_eq!(accepted_fields(noun, path), documented, "{noun}: {path}");
        }
    }
}
