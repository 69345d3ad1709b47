//! Tests that tasks dispatched to a node in advance can be recalled wherever they are queued.

use prism_e2e::{Server, until};
use prism_test_kit::long;
use serde_json::Value;

#[test]
fn a_long_poll_returns_on_job_end_or_timeout() {
    let server = Server::start();
    server.place.bash(
        r#"prismctl job submit --name long --cpu 100m --memory 32Mi -- sleep 600
token=$(prismctl token create reader --role viewer)
api=$(grep -o -m 1 'http://[^"]*' "$XDG_CONFIG_HOME/prism/contexts.toml")
ask() { http-request -m 0 -H "authorization: Bearer $token" "$api/api/v1/jobs/long?wait=$1"; }
ask 10m > over & waits=$!
ask 300ms | grep -E '"status":"(QUEUED|RUNNING)"'; ask 11m | grep 'at most 600s'
prismctl job cancel long; wait $waits; grep '"status":"CANCELLED"' over"#,
    );
}

#[test]
#[long]
fn a_cordoned_node_returns_tasks_dispatched_in_advance() {
    let server = Server::start();
    let line = "[ {index} -lt 600 ] || sleep 600";
    let submit = "job submit --name mixed --array 800 --concurrency 2 --cpu 100m --memory 32Mi --";
    let args: Vec<&str> = submit.split(' ').chain([line]).collect();
    server.ctl(&args).expect(0);
    let json = |args: &[&str]| -> Value {
        serde_json::from_str(&server.ctl(args).expect(0).stdout).expect("it is JSON")
    };
    let counts = || json(&["job", "get", "mixed", "-o", "json"])["counts"].clone();
    until("the long ones run", || {
        let counts = counts();
        (counts["completed"] == 600 && counts["running"] == 2).then_some(())
    });
    let nodes = json(&["node", "ls", "-o", "json"]);
    let node = nodes["items"][0]["name"].as_str().expect("it has a name");
    server.ctl(&["node", "cordon", node]).expect(0);
    until("all others are back", || {
        (counts()["queued"] == 198).then_some(())
    });
    server.ctl(&["job", "cancel", "mixed"]).expect(0);
}

#[test]
#[long]
fn concurrency_one_preserves_order_behind_a_slow_task() {
    prism_e2e::TestEnv::new().bash(r#"mkdir out
prismctl run --array 80 --concurrency 1 --volume out -- '[ {index} != 30 ] || sleep 1; echo {index} >> out/all'
same "$(cat out/all)" "$(seq 0 79)""#);
}
