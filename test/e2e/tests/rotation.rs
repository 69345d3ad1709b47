//! Tests live root CA rotation. An offline member catches up, a killed server resumes the rotation, and no acknowledged data is
//! lost.

#![expect(
    clippy::too_many_lines,
    reason = "a story that is told from its begin to its end"
)]

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prism_e2e::cluster::{
    IGNORE_PRESSURE, LOOPBACK, Worker, joined, state, token, voters, wait_healthy,
};
use prism_e2e::{Server, until, until_within};
use prism_test_kit::{assert_contains, every_test};
use serde_json::{Value, json};

every_test!(group(cluster));

/// With two servers, the leader steps down if either server stalls for the election timeout. That
/// would fail `join-token`, which cannot be retried.
const LONG_ELECTION_TIMEOUT: &str = "--election-timeout=3s";

fn status(server: &Server) -> Value {
    let response = server.api().try_send("GET", "/api/v1/ca", &[], b"");
    let response = response.ok().filter(|a| a.status == 200);
    response.map_or(Value::Null, |a| {
        serde_json::from_slice(&a.body).expect("JSON")
    })
}

fn pending_members(server: &Server) -> Option<Vec<String>> {
    let all = status(server)["rotation"]["waiting"].as_array()?.clone();
    let names = all.iter().map(|n| n.as_str().expect("a name").to_owned());
    Some(names.collect())
}

/// Submits small jobs until `stop` is set, and returns the IDs of the acknowledged ones. A failed test
/// never sets it, so the number of jobs is bounded too.
fn load(server: &Server, stop: &AtomicBool) -> Vec<String> {
    let mut all = Vec::new();
    let spec = json!({
        "job": "load", "array": 5, "retries": 5, "command": ["true"],
        "resources": {"cpu": "50m", "memory": "16Mi"},
    });
    let headers = [("content-type", "application/json")];
    for _ in (0..1_000).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let body = spec.to_string();
        let response = server
            .api()
            .try_send("POST", "/api/v1/jobs", &headers, body.as_bytes());
        if let Ok(response) = response
            && response.status == 201
        {
            let view: Value = serde_json::from_slice(&response.body).expect("JSON");
            all.push(view["id"].as_str().expect("an id").to_owned());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    all
}

#[test]
fn root_rotation_survives_load_an_offline_member_and_a_killed_leader() {
    let mut first = Server::with_args(&[
        "--bootstrap",
        "--name=s1",
        IGNORE_PRESSURE,
        LONG_ELECTION_TIMEOUT,
    ]);
    let started = first.try_start(&[LOOPBACK], &[]);
    assert!(started.is_ok(), "{started:?}");
    let second = joined(
        &first,
        "s2",
        &[LOOPBACK, IGNORE_PRESSURE, LONG_ELECTION_TIMEOUT],
    );
    let mut workers: BTreeMap<&str, Worker> = BTreeMap::new();
    for name in ["w1", "w2"] {
        workers.insert(name, Worker::joined(&first, name, &[IGNORE_PRESSURE]));
    }
    until("both servers to vote", || {
        (voters(&first) == 2).then_some(())
    });
    let old_root = status(&first)["root"].as_str().expect("a root").to_owned();
    let (token_during, address) = token(&first, &[]);
    let (token_after, _) = token(&first, &[]);
    let stop = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let submitting = scope.spawn(|| load(&second, &stop));
        // One worker is offline when the rotation starts.
        workers.get_mut("w2").expect("there").kill();
        first.ctl(&["ca", "rotate"]).expect(0);
        let again = first.ctl(&["ca", "rotate"]).expect(1);
        assert_contains!(again.stderr, "already");
        until("all but one to come along", || {
            (pending_members(&first)? == ["w2"]).then_some(())
        });
        assert_eq!(state(&first, "w1").as_deref(), Some("HEALTHY"));
        // A join token for the old root stays valid until the rotation finishes.
        let mut third = Worker::new("w3");
        third.join(&first, &address, &token_during, &[IGNORE_PRESSURE]);
        workers.insert("w3", third);
        let human = first.ctl(&["ca", "status"]).expect(0).stdout;
        assert_contains!(human, "missing   w2");
        let early = first.ctl(&["server", "join-token"]).expect(0);
        assert!(early.stdout.starts_with("pj1."), "{}", early.stdout);
        let second = workers.get_mut("w2").expect("there");
        second.launch(&address, None, &[IGNORE_PRESSURE]);
        wait_healthy(&first, "w2");
        until_within(Duration::from_secs(90), "the end of the change", || {
            status(&first)["rotation"]["ended"].as_u64().map(drop)
        });
        for name in ["w1", "w2", "w3"] {
            wait_healthy(&first, name);
        }
        stop.store(true, Ordering::Relaxed);
        submitting.join().expect("it does not panic")
    });
    let now = status(&first);
    assert_ne!(now["root"], old_root.as_str(), "{now}");
    assert_eq!(now["rotation"]["old_root"], old_root.as_str(), "{now}");
    assert!(acknowledged.len() > 5, "{}", acknowledged.len());
    for job in &acknowledged {
        let view = second.finished(job);
        assert_eq!(view["status"], "COMPLETED", "{view}");
        assert_eq!(second.results(job).len(), 5);
    }
    // A token for the old root no longer works.
    let mut late = Worker::new("w4");
    late.launch(&address, Some(&token_after), &[IGNORE_PRESSURE]);
    let output = late.take().wait(Duration::from_secs(60)).expect(1);
    assert_contains!(output.stderr, "is not trusted");
    // A token for the new root works.
    let (fresh, _) = token(&first, &[]);
    late.join(&first, &address, &fresh, &[IGNORE_PRESSURE]);
    // Rotate again, and kill the leader during the rotation.
    workers.get_mut("w1").expect("there").kill();
    first.ctl(&["ca", "rotate"]).expect(0);
    let serf = format!("--serf={address}");
    first.kill();
    let restarted = first.try_start(&[&serf], &[]);
    assert!(restarted.is_ok(), "{restarted:?}");
    until("all but one to come along", || {
        (pending_members(&first)? == ["w1"]).then_some(())
    });
    let offline = workers.get_mut("w1").expect("there");
    offline.launch(&address, None, &[IGNORE_PRESSURE]);
    until_within(
        Duration::from_secs(90),
        "the end of the second change",
        || {
            let status = status(&first);
            let rotation = &status["rotation"];
            (rotation["ended"].is_u64() && rotation["old_root"] == now["root"]).then_some(())
        },
    );
    for name in ["w1", "w2", "w3", "w4"] {
        wait_healthy(&first, name);
    }
    for server in [&first, &second] {
        server.place.assert_no_panic();
    }
}
