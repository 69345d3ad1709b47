//! Tests the metrics, alert rules and Grafana queries with a real Prometheus.

use std::process::Command;

use prism_e2e::cluster::{
    IGNORE_PRESSURE, LOOPBACK, Worker, bootstrap_server, joined, wait_healthy,
};
use prism_e2e::net::{connect_machines, run_in_netns};
use prism_e2e::{Api, Running, Server, TIMEOUT, TestEnv, until};
use prism_test_kit::{every_test, needs};
use serde_json::{Value, json};

every_test!(needs(prometheus));

const RULES: &str = "packaging/monitoring/alerts.yml";
const DASHBOARD: &str = "packaging/monitoring/grafana.json";
// The test has its own network namespace.
const PROMETHEUS: &str = "127.0.0.1:9090";
const WORKER: &str = "127.0.0.1:8009";

fn api(address: &str) -> Api {
    Api {
        address: address.to_owned(),
        token: None,
    }
}

fn read(path: &str) -> String {
    std::fs::read_to_string(TestEnv::repo(path)).expect("a file of the repository")
}

fn items(array: &Value) -> &[Value] {
    array.as_array().expect("an array")
}

fn start_prometheus(place: &TestEnv, targets: [&str; 3]) -> Running {
    let config = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [TestEnv::repo(RULES)],
        "scrape_configs": [{"job_name": "prism", "static_configs": [{"targets": targets}]}],
    });
    let config = place.write("prometheus.yml", config.to_string());
    let mut command = Command::new("prometheus");
    command.args(["--config.file", &config, "--web.listen-address", PROMETHEUS]);
    command
        .arg("--storage.tsdb.path")
        .arg(place.work().join("tsdb"));
    place.launch(command)
}

/// Waits until a query returns at least one series.
fn await_series(query: &str) {
    let encoded: Vec<String> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let path = format!("/api/v1/query?query={}", encoded.concat());
    until(query, || {
        let answer = api(PROMETHEUS).try_send("GET", &path, &[], b"").ok();
        let body = answer
            .filter(|answer| answer.status != 503)?
            .expect(200)
            .json();
        body["data"]["result"].get(0).cloned()
    });
}

fn run_work(server: &Server) {
    let failing = server.submit(&json!({"job": "failing", "command": ["false"], "retries": 1}));
    server.finished(&server.submit(&json!({"job": "quick", "command": ["true"], "array": 3})));
    server.finished(&failing);
    server.ctl(&["job", "rm", &failing]).expect(0);
    let spec = server
        .place
        .write("web.yaml", "workload: web\ncommand: [sleep, '600']\n");
    server.ctl(&["workload", "apply", &spec]).expect(0);
}

fn check_rules_and_dashboard() {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).expect("JSON");
    for panel in items(&dashboard["panels"]) {
        for target in items(&panel["targets"]) {
            let query = target["expr"].as_str().expect("a query");
            await_series(
                &query
                    .replace("$__rate_interval", "1m")
                    .replace("$job", "prism"),
            );
        }
    }
    let loaded = api(PROMETHEUS).get("/api/v1/rules").expect(200).json();
    let rules = items(&loaded["data"]["groups"][0]["rules"]);
    assert_eq!(rules.len(), read(RULES).matches("- alert:").count());
    assert!(rules.iter().all(|rule| rule["health"] == "ok"), "{loaded}");
}

fn check_conventions(place: &TestEnv, target: &str) {
    let text = api(target).get("/metrics").expect(200).text();
    // This released name has a unit that promtool rejects.
    let text = text.replace("commit_microseconds_total", "commit_seconds_total");
    let mut command = Command::new("sh");
    command
        .args(["-c", "promtool check metrics <\"$0\""])
        .arg(place.write("scrape", text));
    place.launch(command).wait(TIMEOUT).expect(0);
}

#[test]
#[needs(root, iproute2)]
fn prometheus_scrapes_every_role_and_runs_the_rules_and_dashboard_queries() {
    const NAME: &str = "observability::metrics::prometheus_scrapes_every_role_and_runs_the_rules_and_dashboard_queries";
    run_in_netns(NAME, || {
        connect_machines(&[], "ip link set lo up").expect("a loopback device");
        let leader = bootstrap_server("s1", &[LOOPBACK]);
        let follower = joined(&leader, "s2", &[LOOPBACK]);
        let mut worker = Worker::joined(&leader, "w1", &[IGNORE_PRESSURE, "--metrics", WORKER]);
        let place = TestEnv::new();
        let targets = [
            leader.api().address.as_str(),
            follower.api().address.as_str(),
            WORKER,
        ];
        let _prometheus = start_prometheus(&place, targets);
        for server in ["s1", "s2"] {
            wait_healthy(&leader, server);
            leader.ctl(&["node", "cordon", server]).expect(0);
        }
        run_work(&leader);
        for query in [
            "sum(up) == 3",
            "sum(prism_store_leader) == 1",
            "sum(prism_tasks_finished_total{state='COMPLETED'}) == 3",
            "sum(prism_tasks_finished_total{state='FAILED'}) == 1",
            "sum(prism_task_failures_total) == 2",
            "sum(prism_task_retries_total) == 1",
            "sum(prism_queue_duration_seconds_count{kind='job'}) == 2",
            "prism_task_duration_seconds_count == 5 and prism_worker_connected == 1",
            "sum(prism_driver_up{kind='process'}) == 3",
        ] {
            await_series(query);
        }
        check_rules_and_dashboard();
        for target in targets {
            check_conventions(&place, target);
        }
        api(WORKER).get("/api/v1/jobs").expect(404);
        worker.kill();
        await_series("ALERTS{alertname='PrismScrapeFailing'}");
        String::new()
    });
}

#[test]
fn alerts_fire_for_faults_and_ignore_stale_followers() {
    let place = TestEnv::new();
    let mut command = Command::new("promtool");
    command.args(["test", "rules"]).arg(TestEnv::repo(
        "test/e2e/tests/observability/alerts_test.yml",
    ));
    place.launch(command).wait(TIMEOUT).expect(0);
}
