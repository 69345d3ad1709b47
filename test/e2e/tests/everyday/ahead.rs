//! Tasks that were sent ahead to a node come back, wherever they wait there.

use prism_e2e::{Server, until};
use serde_json::Value;

#[test]
fn a_cordoned_node_keeps_only_what_runs_also_after_very_short_tasks() {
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
