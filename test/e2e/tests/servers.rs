//! Tests replicated servers: each serves requests, and losing any one loses no acknowledged data.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use prism_e2e::cluster::{LOOPBACK, bootstrap_server, joined, leader, nodes, peers, voters};
use prism_e2e::{Server, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::json;

every_test!(group(cluster));

/// Starts three servers and waits until all are healthy voters.
fn three_servers() -> BTreeMap<&'static str, Server> {
    let first = bootstrap_server("s1", &[LOOPBACK]);
    let join = |name| joined(&first, name, &[LOOPBACK]);
    let (second, third) = (join("s2"), join("s3"));
    until("all to vote", || (voters(&first) == 3).then_some(()));
    until("all to run work", || {
        let all = nodes(&first);
        let healthy = all.iter().filter(|n| n["state"] == "HEALTHY").count();
        (healthy == 3).then_some(())
    });
    [("s1", first), ("s2", second), ("s3", third)].into()
}

fn any_server<'s>(servers: &'s BTreeMap<&'static str, Server>) -> &'s Server {
    servers.values().next().expect("one is there")
}

#[test]
fn killing_the_leader_loses_nothing_and_work_continues() {
    let mut servers = three_servers();
    // Followers serve requests as well as the leader.
    for server in servers.values() {
        assert_eq!(leader(server).as_deref(), Some("s1"));
        let health = server.api().get("/health").expect(200).json();
        assert_eq!(health["ready"], true, "{health}");
    }
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let spec = json!({
        "job": "far", "array": 400, "resources": small, "retries": 5,
        "command": ["sh", "-c", "sleep 0.02; echo done"],
    });
    let job = servers["s2"].submit(&spec);
    // Idempotency keys are scoped to a token, and any token works on every server.
    let owner = servers["s3"].api().token.clone();
    let submit_with_key = |server: &Server| {
        let headers = [
            ("idempotency-key", "once"),
            ("content-type", "application/json"),
        ];
        let spec = json!({"job": "once", "command": ["true"], "resources": small});
        let body = serde_json::to_vec(&spec).expect("JSON");
        let api = server.api().with_token(owner.as_deref());
        let response = api.send_with_retries("POST", "/api/v1/jobs", &headers, &body);
        response.expect(201).json()["id"]
            .as_str()
            .expect("an id")
            .to_owned()
    };
    let once = submit_with_key(&servers["s3"]);
    let completed = |server: &Server| -> u64 {
        let path = format!("/api/v1/jobs/{job}");
        let view = server.api().send_with_retries("GET", &path, &[], b"");
        view.expect(200).json()["counts"]["completed"]
            .as_u64()
            .unwrap_or(0)
    };
    until("some to complete", || {
        (completed(&servers["s2"]) > 40).then_some(())
    });
    let mut first = servers.remove("s1").expect("it is there");
    first.kill();
    let new_leader = until("another to lead", || leader(&servers["s2"]));
    assert_ne!(new_leader, "s1");
    for server in servers.values() {
        assert_eq!(
            submit_with_key(server),
            once,
            "the same request is the same job"
        );
    }
    // The old leader returns as a follower, along with its worker.
    first.restart();
    until("it to know who leads", || {
        (first.api().get("/api/v1/cluster").status == 200).then_some(())
    });
    servers.insert("s1", first);
    let view = servers["s3"].finished(&job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let mut seen: BTreeMap<u64, u32> = BTreeMap::new();
    for result in servers["s1"].results(&job) {
        *seen
            .entry(result["index"].as_u64().expect("an index"))
            .or_default() += 1;
    }
    assert_eq!(seen.len(), 400);
    assert!(seen.values().all(|n| *n == 1), "each is recorded once");
    for server in servers.values() {
        server.place.assert_no_panic();
    }
}

#[test]
#[long]
fn without_a_majority_writes_fail_and_stale_reads_work() {
    let mut servers = three_servers();
    servers.get_mut("s1").expect("there").kill();
    servers.get_mut("s2").expect("there").kill();
    let survivor = &servers["s3"];
    until("it to miss them", || {
        let health = survivor.api().get("/health");
        (health.status == 503).then_some(())
    });
    let refused = survivor
        .api()
        .post("/api/v1/jobs", &json!({"job": "no", "command": ["true"]}));
    assert_eq!(refused.status, 503, "{}", refused.text());
    let body = refused.json();
    assert_eq!(body["outcome"], "not_applied", "{body}");
    assert_eq!(survivor.api().get("/api/v1/nodes").status, 503);
    let stale = survivor.api().get("/api/v1/nodes?stale=true").expect(200);
    assert!(
        stale
            .header("x-prism-stale")
            .is_some_and(|m| m.contains("age_ms="))
    );
    assert_eq!(stale.json()["items"].as_array().map(Vec::len), Some(3));
    // Restarting one server restores the majority.
    let mut restarted = servers.remove("s2").expect("there");
    restarted.restart();
    until("one to lead", || leader(&restarted));
    servers.insert("s2", restarted);
    until("both to know who leads", || {
        let knows = |s: &Server| s.api().get("/api/v1/cluster").status == 200;
        (knows(&servers["s2"]) && knows(&servers["s3"])).then_some(())
    });
    let job = servers["s3"].submit(
        &json!({"job": "yes", "command": ["true"], "resources": {"cpu": "100m", "memory": "32Mi"}}),
    );
    assert_eq!(servers["s2"].finished(&job)["status"], "COMPLETED");
}

#[test]
#[long]
fn servers_leave_gracefully_and_cannot_rejoin_without_their_store() {
    let mut servers = three_servers();
    // A gracefully stopped leader transfers leadership before it exits.
    let mut first = servers.remove("s1").expect("there");
    first.stop();
    until("another to lead", || {
        leader(any_server(&servers)).filter(|l| l != "s1")
    });
    let out = any_server(&servers).ctl(&["peer", "rm", "s1"]).expect(0);
    assert_contains!(out.stderr, "removed from the cluster");
    until("it to be gone", || {
        (peers(any_server(&servers)).len() == 2).then_some(())
    });
    let listed = any_server(&servers).ctl(&["peer", "ls"]).expect(0).stdout;
    assert!(
        listed.contains("leader") && !listed.contains("s1 "),
        "{listed}"
    );
    // Removing an unknown peer fails.
    any_server(&servers)
        .ctl(&["peer", "rm", "nobody"])
        .expect(1);
    let mut second = servers.remove("s2").expect("there");
    second.kill();
    std::fs::remove_dir_all(second.place.data().join("store")).expect("it was there");
    let stderr = second
        .try_start(&[], &[])
        .expect_err("it takes no part")
        .stderr;
    assert_contains!(stderr, "its store is missing");
    assert_contains!(stderr, "prismctl peer rm");
}

#[test]
#[long]
fn a_stopping_leader_hands_over_before_slow_requests_end() {
    let mut servers = three_servers();
    let mut first = servers.remove("s1").expect("the founder");
    let api = first.api().clone();
    let mut slow = TcpStream::connect(&api.address).expect("a connection");
    slow.set_read_timeout(Some(Duration::from_secs(60)))
        .expect("a timeout");
    let head = format!(
        "POST /api/v1/jobs HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\ncontent-length: 100\r\nexpect: 100-continue\r\n\r\n",
        api.address,
        api.token.expect("a token"),
    );
    slow.write_all(head.as_bytes()).expect("the request head");
    let mut status = [0; 12];
    slow.read_exact(&mut status).expect("an interim response");
    assert_eq!(&status, b"HTTP/1.1 100");

    let log = first.stop().expect(0).stderr;
    let (_, afterwards) = log.rsplit_once("no longer the leader").expect(&log);
    assert!(afterwards.contains("request failed"), "{log}");
    assert!(!log.contains("transfer timed out"), "{log}");
    let successor = until("another leader", || leader(any_server(&servers)));
    assert_ne!(successor, "s1");
}
