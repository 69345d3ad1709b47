//! Tests `prismctl top`.

use serde_json::json;

#[test]
fn top_shows_throughput_and_jobs_with_failures() {
    let server = prism_e2e::Server::start();
    let job = json!({"job": "half-fails", "command": ["sh", "-c", "exit $PRISM_TASK_INDEX"], "array": 2, "retries": 0});
    server.finished(&server.submit(&job));
    let text = server.ctl(&["top"]).expect(0).stdout;
    for (name, value) in [
        ("nodes", "1 healthy"),
        ("completed", "1 task"),
        ("failed", "1 task"),
        ("half-fails", "PARTIALLY_COMPLETED"),
    ] {
        assert!(
            text.lines()
                .any(|line| line.starts_with(name) && line.contains(value)),
            "{text}"
        );
    }
}
