//! Tests that each of a job's 100,000 tasks is recorded exactly once when `prismd` is killed
//! mid-run. Uses a tenth of the tasks without `--long`.

use std::time::Duration;

use prism_e2e::{Server, until_within};
use prism_test_kit::{every_test, long};
use serde_json::Value;

every_test!(also_as_user);

/// Timeout for the whole array job.
const ARRAY_TIMEOUT: Duration = Duration::from_secs(1_200);

fn completed(server: &Server, job: &str) -> u64 {
    let view = server
        .api()
        .get(&format!("/api/v1/jobs/{job}"))
        .expect(200)
        .json();
    assert_eq!(view["counts"]["failed"], 0, "{view}");
    view["counts"]["completed"].as_u64().expect("a number")
}

#[test]
#[long]
fn every_task_of_a_large_array_is_recorded_once_though_prismd_is_killed_twice() {
    // As root, use unsandboxed processes, which start faster. Other users run a smaller array in sandboxes.
    let (mut server, isolation, full_count) = if rustix::process::geteuid().is_root() {
        let mut server = Server::with_args(&["dev", "--allow-plain"]);
        server.restart();
        (server, "none", 100_000)
    } else {
        (Server::start(), "sandbox", 20_000)
    };
    let count: u64 = if prism_e2e::is_long() {
        full_count
    } else {
        full_count / 10
    };
    let file = server.place.write(
        "array.yaml",
        format!(
            "job: many\ncommand: ['true']\narray: {count}\nresources: {{cpu: 50m, memory: 4Mi}}\nisolation: {isolation}\n"
        ),
    );
    let job = server
        .ctl(&["job", "submit", &file, "-o", "json"])
        .expect(0)
        .json();
    let job = job["id"].as_str().expect("a job has an id").to_owned();
    for divisor in [10, 3] {
        until_within(ARRAY_TIMEOUT, "tasks to complete", || {
            (completed(&server, &job) >= count / divisor).then_some(())
        });
        server.kill();
        server.restart();
    }
    until_within(ARRAY_TIMEOUT, "all tasks to complete", || {
        (completed(&server, &job) == count).then_some(())
    });
    let results = server.results(&job);
    let mut indices: Vec<u64> = results.iter().filter_map(|r| r["index"].as_u64()).collect();
    indices.sort_unstable();
    assert!(
        indices.iter().copied().eq(0..count),
        "{} results",
        results.len()
    );
    assert!(results.iter().all(|r| r["status"] == "COMPLETED"));
    let view = server
        .api()
        .get(&format!("/api/v1/jobs/{job}"))
        .expect(200)
        .json();
    assert_eq!(view["status"], "COMPLETED");
    let sum: u64 = [
        "queued",
        "assigned",
        "running",
        "completed",
        "failed",
        "retrying",
        "cancelled",
    ]
    .iter()
    .filter_map(|s| view["counts"][*s].as_u64())
    .sum();
    assert_eq!(Some(sum), view["counts"]["total"].as_u64(), "{view}");
    assert_ne!(view["id"], Value::Null);
    server.place.assert_no_panic();
}
