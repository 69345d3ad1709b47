//! Tests that an unresponsive node blocks no caller. Requests to it fail within seconds and name the node; cluster-wide queries
//! return immediately and list the missing nodes.

use std::time::{Duration, Instant};

use prism_e2e::cluster::{LOOPBACK, Worker, wait_healthy};
use prism_e2e::{Server, until};
use prism_test_kit::{every_test, long};
use rustix::process::Signal;
use serde_json::{Value, json};

every_test!(group(cluster));

/// Time limit for the first request to an unresponsive node: 8 s to detect it, plus a margin for a busy machine.
const DETECTION_MAX: Duration = Duration::from_secs(14);
/// Time limit for every other request.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

/// Sends a request that must fail with 503 or 504. Returns the error body and the elapsed time.
#[track_caller]
fn get_unavailable(server: &Server, path: &str) -> (Value, Duration) {
    let started = Instant::now();
    let response = server.api().get(path);
    assert!([503, 504].contains(&response.status), "{}", response.text());
    (response.json(), started.elapsed())
}

#[test]
#[long]
fn requests_to_an_unresponsive_node_fail_fast_and_name_it() {
    let server = Server::start_with(&[LOOPBACK]);
    let server_node = server.api().get("/api/v1/nodes").expect(200).json();
    let server_node = server_node["items"][0]["name"]
        .as_str()
        .expect("a name")
        .to_owned();
    let mut far = Worker::joined(&server, "far", &[]);
    let running = far.running();
    server.ctl(&["node", "cordon", &server_node]).expect(0);
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let body = json!({"name": "box", "resources": small});
    server.api().post("/api/v1/sandboxes", &body).expect(201);
    let echo = ["sandbox", "exec", "box", "--", "sh", "-c", "echo there"];
    server.ctl(&echo).expect(0);
    let job =
        server.submit(&json!({"job": "said", "command": ["echo", "this"], "resources": small}));
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
    let missing = |path: &str| server.api().get(path).expect(200).json()["missing"].clone();
    assert_eq!(missing("/api/v1/cluster/resources"), json!([]));

    running.signal(Signal::STOP);
    until("all of it to have stopped", || {
        let tasks = format!("/proc/{}/task", running.pid());
        let stopped = |task: &std::fs::DirEntry| {
            let stat = std::fs::read_to_string(task.path().join("stat"));
            stat.is_ok_and(|stat| stat.contains(") T "))
        };
        let mut all = std::fs::read_dir(tasks).ok()?.filter_map(Result::ok);
        all.all(|task| stopped(&task)).then_some(())
    });
    let (error, took) =
        get_unavailable(&server, "/api/v1/sandboxes/box/files?path=/work&list=true");
    let message = error["message"].as_str().expect("a text");
    assert!(
        took < DETECTION_MAX && message.contains("node far has not responded for"),
        "{took:?} {error}"
    );
    // Later requests fail immediately.
    for path in [
        "/api/v1/sandboxes/box/execs".to_owned(),
        "/api/v1/sandboxes/box/logs".to_owned(),
        format!("/api/v1/jobs/{job}/logs"),
    ] {
        let (error, took) = get_unavailable(&server, &path);
        assert!(
            took < RESPONSE_MAX && error["retryable"] == true,
            "{path}: {took:?} {error}"
        );
    }
    let started = Instant::now();
    let exec = json!({"argv": ["true"]});
    let refused = server.api().post("/api/v1/sandboxes/box/exec", &exec);
    let error = refused.expect(503).json();
    assert!(
        started.elapsed() < RESPONSE_MAX && error["outcome"] == "not_applied",
        "{error}"
    );
    assert_listed_missing(&server, &missing);

    running.signal(Signal::CONT);
    wait_healthy(&server, "far");
    assert_eq!(missing("/api/v1/cluster"), json!([]));
    // The heartbeat may have arrived on a connection that the worker is about to replace.
    let logs = until("its output to be within reach", || {
        let response = server.api().get(&format!("/api/v1/jobs/{job}/logs"));
        (response.status != 503).then_some(response)
    });
    assert_eq!(logs.expect(200).text(), "this\n");
}

/// Checks that both cluster-wide endpoints and `prismctl info` promptly list the node as missing.
fn assert_listed_missing(server: &Server, missing: &dyn Fn(&str) -> Value) {
    until("it to be missed", || {
        let started = Instant::now();
        let nodes = missing("/api/v1/cluster/resources");
        assert!(started.elapsed() < RESPONSE_MAX, "{:?}", started.elapsed());
        (nodes[0]["name"] == "far" && nodes[0]["state"] == "OFFLINE").then_some(())
    });
    let nodes = missing("/api/v1/cluster");
    assert_eq!(nodes.as_array().map(Vec::len), Some(1), "{nodes}");
    let (since, heartbeat) = (&nodes[0]["since"], &nodes[0]["last_heartbeat"]);
    assert!(
        heartbeat.as_u64() < since.as_u64() && heartbeat.is_u64(),
        "{nodes}"
    );
    let info = server.ctl(&["info"]).expect(0).stdout;
    let line = info.lines().find(|l| l.starts_with("missing "));
    let line = line.unwrap_or_else(|| panic!("{info}"));
    assert!(
        line.contains("far is OFFLINE since 20") && line.ends_with(')'),
        "{line}"
    );
    assert!(info.contains("1 offline"), "{info}");
}
