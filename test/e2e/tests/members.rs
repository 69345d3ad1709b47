//! Tests that a worker joins with one token and runs tasks over mutual TLS, and that a temporary outage of either side loses
//! nothing.

use std::collections::BTreeMap;

use prism_e2e::cluster::{LOOPBACK, Worker, node, nodes, token};
use prism_e2e::{Output, Server, TestEnv, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::json;

every_test!(group(cluster));

/// Starts a worker whose join must fail with exit code `code`, and returns its stderr.
#[track_caller]
fn join_error(worker: &mut Worker, address: &str, token: &str, code: i32) -> String {
    worker.launch(address, Some(token), &[]);
    let timeout = std::time::Duration::from_secs(60);
    worker.take().wait(timeout).expect(code).stderr
}

#[test]
#[long]
fn work_survives_killing_the_worker_and_the_server() {
    let mut server = Server::start_with(&[LOOPBACK]);
    let server_node = nodes(&server)[0]["name"]
        .as_str()
        .expect("a name")
        .to_owned();
    let (join_token, address) = token(&server, &["--labels=zone=a"]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &join_token, &[]);
    let found = node(&server, "w1").expect("it is there");
    assert_eq!(found["labels"]["zone"], "a", "{found}");
    // Cordon the server so that all new work runs on the worker.
    server.ctl(&["node", "cordon", &server_node]).expect(0);
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let body = json!({"name": "far", "resources": small});
    server.api().post("/api/v1/sandboxes", &body).expect(201);
    let exec = |server: &Server, line: &str| -> Output {
        server.ctl(&["sandbox", "exec", "far", "--", "sh", "-c", line])
    };
    let output = exec(&server, "echo kept > /work/state; echo far; exit 3").expect(3);
    assert_eq!(output.stdout, "far\n");
    let big = worker.place.write("big", vec![7_u8; 3 << 20]);
    server.place.write("big", vec![7_u8; 3 << 20]);
    server
        .ctl(&["sandbox", "cp", &big, "far:/work/big"])
        .expect(0);
    let sum = exec(&server, "wc -c < /work/big").expect(0).stdout;
    assert_eq!(sum.trim(), (3 << 20).to_string());
    // Kill the worker's prismd mid-job. Running tasks continue.
    let job = server.submit(&json!({
        "job": "far", "array": 300, "resources": small,
        "command": ["sh", "-c", "sleep 0.05; echo done"],
    }));
    let completed = |server: &Server| {
        let view = server.api().get(&format!("/api/v1/jobs/{job}")).expect(200);
        view.json()["counts"]["completed"].as_u64().unwrap_or(0)
    };
    until("some to complete", || {
        (completed(&server) > 20).then_some(())
    });
    worker.kill();
    worker.launch(&address, None, &[]);
    until("more to complete", || {
        (completed(&server) > 150).then_some(())
    });
    // Kill the server too, and restart it on the same address.
    server.kill();
    let serf = format!("--serf={address}");
    let restarted = server.try_start(&[&serf], &[]);
    assert!(restarted.is_ok(), "{restarted:?}");
    let view = server.finished(&job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let mut seen: BTreeMap<u64, u32> = BTreeMap::new();
    for result in server.results(&job) {
        *seen
            .entry(result["index"].as_u64().expect("an index"))
            .or_default() += 1;
    }
    assert_eq!(seen.len(), 300);
    assert!(seen.values().all(|n| *n == 1), "each is recorded once");
    let kept = exec(&server, "cat /work/state").expect(0).stdout;
    assert_eq!(kept, "kept\n");
    server.place.assert_no_panic();
    worker.place.assert_no_panic();
}

/// Restarts each side of a session in turn, and changes the desired state while they are
/// disconnected. Desired work must keep running without a restart, and the rest must be stopped.
#[test]
#[long]
fn a_reconnected_worker_keeps_desired_work_and_stops_the_rest() {
    const KEPT: u64 = 30;
    const DROPPED: u64 = 10;
    let mut server = Server::start_with(&["--serf=127.0.0.1:0"]);
    let server_node = nodes(&server)[0]["name"].clone();
    let (join_token, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &join_token, &[]);
    let cordon = ["node", "cordon", server_node.as_str().expect("a name")];
    server.ctl(&cordon).expect(0);
    let small = json!({"cpu": "10m", "memory": "16Mi"});
    for name in ["far", "away"] {
        let body = json!({"name": name, "resources": small});
        server.api().post("/api/v1/sandboxes", &body).expect(201);
    }
    let submit = |name: &str, tasks: u64, line: &str| {
        server.submit(&json!({
            "job": name, "array": tasks, "resources": small, "command": ["sh", "-c", line],
        }))
    };
    let line = r#"sleep 15; echo "{\"attempt\": $PRISM_TASK_ATTEMPT}""#;
    let kept = submit("kept", KEPT, line);
    let dropped = submit("dropped", DROPPED, "sleep 600");
    let wait_running = |server: &Server, job: &str, tasks: u64| {
        until("all to run", || {
            let view = server.api().get(&format!("/api/v1/jobs/{job}")).expect(200);
            (view.json()["counts"]["running"] == tasks).then_some(())
        });
    };
    wait_running(&server, &kept, KEPT);
    wait_running(&server, &dropped, DROPPED);
    // A restarted leader knows only what the store records about the worker.
    server.kill();
    let serf = format!("--serf={address}");
    let restarted = server.try_start(&[&serf], &[]);
    assert!(restarted.is_ok(), "{restarted:?}");
    until("w1 to come back", || {
        let node = node(&server, "w1")?;
        (node["readings"]["running"] == KEPT + DROPPED).then_some(())
    });
    // A restarted worker knows only what its supervisor is running.
    worker.kill();
    server.ctl(&["job", "cancel", &dropped]).expect(0);
    server.api().delete("/api/v1/sandboxes/away");
    worker.launch(&address, None, &[]);
    assert_eq!(server.finished(&dropped)["status"], "CANCELLED");
    until("it to be dropped", || {
        let node = node(&server, "w1")?;
        (node["readings"]["running"] == KEPT && node["readings"]["sandboxes"] == 1).then_some(())
    });
    let view = server.finished(&kept);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let results = server.results(&kept);
    assert_eq!(results.len() as u64, KEPT);
    for result in &results {
        assert_eq!(result["result"]["attempt"], 1, "{result}");
    }
    let output = server.ctl(&["sandbox", "exec", "far", "--", "echo", "here"]);
    assert_eq!(output.expect(0).stdout, "here\n");
    server.place.assert_no_panic();
    worker.place.assert_no_panic();
}

#[test]
fn a_blocked_worker_is_disconnected_until_allowed_again() {
    let server = Server::start_with(&[LOOPBACK]);
    let server_node = nodes(&server)[0]["name"]
        .as_str()
        .expect("a name")
        .to_owned();
    let (join_token, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &join_token, &[]);
    let connected =
        |server: &Server| !node(server, "w1").expect("it is known")["connected"].is_null();
    // A node is registered as healthy just before its session opens.
    until("its session", || connected(&server).then_some(()));
    server
        .ctl(&["ca", "deny", "w1", "--why", "stolen"])
        .expect(0);
    let started = std::time::Instant::now();
    until("its connection to end", || {
        (!connected(&server)).then_some(())
    });
    assert!(started.elapsed() < std::time::Duration::from_secs(5));
    let status = server.ctl(&["ca", "status"]).expect(0).stdout;
    assert_contains!(status, "stolen", "w1");
    server.ctl(&["ca", "allow", "w1"]).expect(0);
    until("it to come again", || connected(&server).then_some(()));
    let output = server.ctl(&["ca", "allow", "w1"]).expect(1).stderr;
    assert_contains!(output, "is not blocked");
    for (bad, code) in [
        (&["ca", "deny", "nobody"][..], 1),
        (&["ca", "deny", "--certificate", "12"], 2),
        (&["ca", "deny", "w1", "--why", ""], 2),
        (&["node", "rm", &server_node], 1),
        (&["node", "rm", "nobody"], 1),
    ] {
        server.ctl(bad).expect(code);
    }
    server.ctl(&["node", "rm", "w1"]).expect(0);
    until("its end", || (nodes(&server).len() == 1).then_some(()));
    let status = server.ctl(&["ca", "status"]).expect(0).stdout;
    assert_contains!(status, "it was removed from the cluster");
    let all = nodes(&server);
    assert!(all.len() == 1 && all[0]["name"] != "w1", "{all:?}");
}

#[test]
fn rejected_joins_report_the_reason_and_a_fix() {
    let server = Server::start_with(&[LOOPBACK]);
    let (join_token, address) = token(&server, &[]);
    let mut first = Worker::new("w1");
    first.join(&server, &address, &join_token, &[]);
    let (mut second, mut same) = (Worker::new("w2"), Worker::new("w1"));
    let output = join_error(&mut second, &address, &join_token, 1);
    assert_contains!(output, "is used up");
    assert_contains!(output, "next: on a server, run: prismctl server join-token");
    let (join_token, _) = token(&server, &["--name=w9"]);
    let output = join_error(&mut second, &address, &join_token, 1);
    assert_contains!(output, "for node w9, but this node is w2");
    let (join_token, _) = token(&server, &["--from=10.0.0.0/8"]);
    let output = join_error(&mut second, &address, &join_token, 1);
    assert_contains!(output, "cannot be used from address 127.0.0.1");
    let (join_token, _) = token(&server, &["--uses=5"]);
    let output = join_error(&mut same, &address, &join_token, 1);
    assert_contains!(output, "the name w1 belongs to node");
    let mut truncated = join_token.clone();
    truncated.pop();
    let output = join_error(&mut second, &address, &truncated, 2);
    assert_contains!(output, "--token-file", "truncated or altered");
    // The worker does not reveal its token to a server of another cluster.
    let other = Server::start_with(&[LOOPBACK]);
    let (_, other_address) = token(&other, &[]);
    let output = join_error(&mut second, &other_address, &join_token, 1);
    assert_contains!(output, "is not trusted");
    // Listing shows a token's ID but not its secret. A revoked token cannot be used.
    let listed = server
        .ctl(&["server", "join-token", "--ls"])
        .expect(0)
        .stdout;
    let id = join_token
        .split('.')
        .nth(1)
        .expect("a token has an id")
        .to_owned();
    assert_contains!(listed, &id);
    assert!(!listed.contains(join_token.split('.').nth(2).expect("a secret")));
    server
        .ctl(&["server", "join-token", "--revoke", &id])
        .expect(0);
    let output = join_error(&mut second, &address, &join_token, 1);
    assert_contains!(output, "join token is unknown");
    // Only an administrator can create join tokens.
    let operator = server.ctl(&["token", "create", "eye", "--role", "operator"]);
    let operator = operator.expect(0).stdout;
    let mut command = server.place.command("prismctl");
    command
        .args(["server", "join-token"])
        .env("PRISM_TOKEN", operator.trim());
    let output = server
        .place
        .launch(command)
        .wait(std::time::Duration::from_secs(60));
    assert!(output.expect(1).stderr.contains("needs admin"));
    // None of the rejected workers was registered.
    assert_eq!(nodes(&server).len(), 2);
}

#[test]
fn invalid_worker_arguments_are_rejected() {
    let place = TestEnv::new();
    let assert_usage_error = |args: &[&str], expected: &str| {
        let timeout = std::time::Duration::from_secs(60);
        let output = place.start("prismd", args).wait(timeout).expect(2).stderr;
        assert!(output.contains(expected), "{args:?}: {output}");
    };
    assert_usage_error(&["--role=worker"], "--role=worker needs --join");
    assert_usage_error(&["--role=wroker"], "did you mean \"worker\"");
    assert_usage_error(&["--role=worker", "--join=host"], "is not HOST:PORT");
    assert_usage_error(&["--role=worker", "--join=:1"], "is not HOST:PORT");
    assert_usage_error(
        &["--role=worker", "--join=h:1", "--serf=4200"],
        "is not an address",
    );
    assert_usage_error(
        &["--role=worker", "--join=h:1", "--bootstrap"],
        "cannot be used with `dev` or --bootstrap",
    );
    assert_usage_error(
        &["dev", "--role=worker", "--join=h:1"],
        "cannot be used with `dev` or --bootstrap",
    );
    assert_usage_error(
        &["dev", "--join=h:1"],
        "cannot be used with `dev` or --bootstrap",
    );
    assert_usage_error(
        &["--bootstrap", "--join=h:1"],
        "cannot be used with `dev` or --bootstrap",
    );
    assert_usage_error(&["dev", "--serf=here"], "is not an address");
    let data = place.data();
    let data = data.to_string_lossy();
    let args = ["--role=worker", "--join=127.0.0.1:1", "--data-dir", &data];
    let timeout = std::time::Duration::from_secs(60);
    let output = place.start("prismd", &args).wait(timeout).expect(1).stderr;
    assert_contains!(output, "has no token to join with");
}

#[test]
fn draining_a_node_reschedules_its_tasks() {
    let server = Server::start_with(&[LOOPBACK]);
    let server_node = nodes(&server)[0]["name"].clone();
    let server_node = server_node.as_str().expect("a name");
    let (join_token, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &join_token, &[]);
    server.ctl(&["node", "cordon", server_node]).expect(0);
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let body = json!({"name": "far", "resources": small});
    server.api().post("/api/v1/sandboxes", &body).expect(201);
    let script = r#"test "$PRISM_TASK_ATTEMPT" -gt 1 || sleep 600; echo "{\"attempt\": $PRISM_TASK_ATTEMPT}""#;
    let job = server.submit(&json!({
        "job": "moves", "array": 3, "resources": small, "retries": 0, "command": ["sh", "-c", script],
    }));
    let running = || {
        let view = server.api().get(&format!("/api/v1/jobs/{job}")).expect(200);
        view.json()["counts"]["running"] == 3
    };
    until("its tasks to run", || running().then_some(()));
    server.ctl(&["node", "uncordon", server_node]).expect(0);
    let drain = ["node", "drain", "w1", "--deadline", "2s"];
    server
        .ctl(&["node", "drain", "w1", "--deadline", "soon"])
        .expect(2);
    server
        .ctl(&["node", "drain", "nobody", "--deadline", "2s"])
        .expect(1);
    let output = server.ctl(&drain).expect(0).stderr;
    assert_contains!(output, "3 tasks and 1 sandboxes are left", "w1 is drained");
    let view = server.finished(&job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let results = server.results(&job);
    assert_eq!(results.len(), 3);
    for result in &results {
        assert_eq!(result["result"]["attempt"], 2, "{result}");
    }
    let drained = node(&server, "w1").expect("it is there");
    assert_eq!(
        (&drained["drain"]["phase"], &drained["state"]),
        (&json!("done"), &json!("HEALTHY"))
    );
    assert!(
        drained["rtt_ms"].as_f64().is_some_and(|ms| ms > 0.0),
        "{drained}"
    );
    let list = server.ctl(&["node", "ls"]).expect(0).stdout;
    assert_contains!(list, "DRAINED");
    let sandboxes = server
        .api()
        .get("/api/v1/sandboxes?all=true")
        .expect(200)
        .json();
    let message = sandboxes["items"][0]["message"]
        .as_str()
        .expect("a message");
    assert!(message.contains("was drained"), "{sandboxes}");
    // An uncordoned node accepts work again.
    server.ctl(&["node", "uncordon", "w1"]).expect(0);
    server.ctl(&["node", "cordon", server_node]).expect(0);
    let again = server.submit(&json!({"job": "again", "resources": small, "command": ["true"]}));
    assert_eq!(server.finished(&again)["status"], "COMPLETED");
    worker.place.assert_no_panic();
}

#[test]
#[long]
fn a_lost_attempt_names_its_node_and_cause() {
    let server = Server::start_with(&[LOOPBACK, "--name=s1", "--node-lease=6s"]);
    let mut worker = Worker::joined(&server, "w1", &["--node-lease=6s"]);
    server.ctl(&["node", "cordon", "s1"]).expect(0);
    server.submit(&json!({"job": "long", "command": ["sleep", "600"]}));
    let task = || server.api().get("/api/v1/jobs/long/tasks").json()["items"][0].clone();
    until("the task to run", || {
        (task()["status"] == "RUNNING").then_some(())
    });
    worker.kill();
    let lost = until("the loss", || task()["earlier_attempts"].get(0).cloned());
    assert_eq!(lost["node"], "w1");
    assert_eq!(lost["cause"], "node_offline");
    for subject in ["long", "long.0"] {
        let explanation = server.ctl(&["explain", subject]).expect(0).stdout;
        assert_contains!(explanation, "on w1: the node went offline");
    }
}

#[test]
fn a_successful_join_is_not_a_refused_connection() {
    let server = Server::start_with(&[LOOPBACK]);
    // A strict join probes the server before it joins, not in the background.
    let _worker = Worker::joined(&server, "w1", &["--strict-join"]);
    let log = server.log();
    assert!(!log.contains("refused a cluster connection"), "{log}");
    let metrics = server.api().get("/metrics").expect(200).text();
    assert!(!metrics.contains("reason=\"broken_off\""), "{metrics}");
}
