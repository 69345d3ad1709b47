//! Tests that stepping the wall clock an hour forwards or backwards affects no lease, time limit, retry or sandbox.

use std::time::{Duration, Instant};

use prism_e2e::chaos::{Daemon, Shim};
use prism_e2e::{ExpectedSandboxes, Oracle, until};
use prism_test_kit::every_test;
use serde_json::{Value, json};

every_test!(long);

const HOUR_MS: i64 = 3_600_000;

fn resources() -> Value {
    json!({"cpu": "50m", "memory": "16Mi"})
}

/// IDs of time-dependent work that is started before a clock step.
struct TimedWork {
    limited: String,
    long: String,
    retried: String,
    idle: String,
}

impl TimedWork {
    fn start(api: &prism_e2e::Api, step: i64) -> Self {
        let job = |name: &str, command: &str, overrides: Value| {
            let mut spec = json!({"job": format!("{name}-{step}"), "command": ["sh", "-c", command], "resources": resources()});
            for (key, value) in overrides.as_object().expect("an object") {
                spec[key] = value.clone();
            }
            let view = api.post("/api/v1/jobs", &spec).expect(201).json();
            view["id"].as_str().expect("an id").to_owned()
        };
        let sandbox = json!({"resources": resources(), "timeout": "10m"});
        let view = api.post("/api/v1/sandboxes", &sandbox).expect(201).json();
        Self {
            limited: job("limited", "sleep 600", json!({"timeout": "3s"})),
            long: job("long", "sleep 4", json!({"timeout": "5m"})),
            retried: job(
                "retried",
                "exit 1",
                json!({"retries": 2, "backoff": {"initial": "500ms", "max": "1s"}}),
            ),
            idle: view["id"].as_str().expect("an id").to_owned(),
        }
    }

    /// Asserts the outcomes, which must not depend on the wall clock.
    fn check(&self, api: &prism_e2e::Api) {
        let wait_for_result = |id: &str| {
            until("the end of a job", || {
                let view = api.get(&format!("/api/v1/jobs/{id}")).expect(200).json();
                (!matches!(view["status"].as_str(), Some("QUEUED" | "RUNNING"))).then_some(view)
            });
            let text = api
                .get(&format!("/api/v1/jobs/{id}/results"))
                .expect(200)
                .text();
            serde_json::from_str::<Value>(text.lines().next().expect("a result")).expect("JSON")
        };
        let limited = wait_for_result(&self.limited);
        assert_eq!(limited["reason"], "timeout", "{limited}");
        let long = wait_for_result(&self.long);
        assert_eq!(long["status"], "COMPLETED", "{long}");
        let retried = wait_for_result(&self.retried);
        assert_eq!(retried["reason"], "exit_code", "{retried}");
        assert_eq!(retried["attempt"], 3, "{retried}");
        for result in [&limited, &long] {
            assert_eq!(result["attempt"], 1, "its lease did not run out: {result}");
        }
        let path = format!("/api/v1/sandboxes/{}", self.idle);
        let view = api.get(&path).expect(200).json();
        assert_eq!(view["status"], "RUNNING", "it was idle for seconds: {view}");
    }
}

#[test]
fn one_hour_clock_steps_do_not_affect_work() {
    let shim = Shim::new().expect("a shim");
    let [preload, control] = shim.env();
    let mut daemon = Daemon::new()
        .with_env(preload.0, preload.1)
        .with_env(control.0, control.1);
    daemon.start().expect("it starts");
    let mut oracle = Oracle::new(daemon.api(), "clock").expect("an oracle");
    let started = Instant::now();
    for step in [HOUR_MS, -HOUR_MS, 0] {
        let api = oracle.api(daemon.api());
        let timed = TimedWork::start(&api, step);
        oracle.submit(daemon.api(), 20).expect("a job");
        shim.offset_clock(step);
        oracle.submit(daemon.api(), 20).expect("a job");
        let nodes = api.get("/api/v1/nodes").expect(200).json();
        assert_eq!(nodes["items"][0]["state"], "HEALTHY", "{nodes}");
        timed.check(&api);
        oracle
            .check(daemon.api(), ExpectedSandboxes::Live)
            .expect("all is there");
    }
    assert!(shim.injected_count() > 0, "nobody looked at the clock");
    assert!(started.elapsed() < Duration::from_secs(600), "nothing hung");
}

#[test]
fn a_restart_after_a_clock_step_loses_nothing() {
    let shim = Shim::new().expect("a shim");
    let [preload, control] = shim.env();
    let mut daemon = Daemon::new()
        .with_env(preload.0, preload.1)
        .with_env(control.0, control.1);
    daemon.start().expect("it starts");
    let mut oracle = Oracle::new(daemon.api(), "restart").expect("an oracle");
    let sandbox = oracle.sandbox(daemon.api()).expect("a sandbox");
    for step in [HOUR_MS, -HOUR_MS, 0] {
        oracle
            .write_file(daemon.api(), sandbox, b"kept")
            .expect("a file");
        oracle.submit(daemon.api(), 60).expect("a job");
        shim.offset_clock(step);
        daemon.kill();
        daemon.start().expect("it starts again");
        oracle.submit(daemon.api(), 10).expect("a job");
        oracle
            .check(daemon.api(), ExpectedSandboxes::Live)
            .expect("all is there");
    }
    daemon.stop().expect("it runs").expect(0);
}
