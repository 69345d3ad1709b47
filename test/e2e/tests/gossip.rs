//! Tests gossip membership and live key rotation. A long-absent server is removed only when that is safe for the cluster.

use std::collections::BTreeMap;

use prism_e2e::cluster::{self, LOOPBACK, peer, peers};
use prism_e2e::{Server, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::{Value, json};

every_test!(group(cluster));

/// Starts another server and joins it to `first`.
fn joined(first: &Server, name: &str, args: &[&str]) -> Server {
    cluster::joined(first, name, &[&[LOOPBACK][..], args].concat())
}

fn bootstrap_server(args: &[&str]) -> Server {
    cluster::bootstrap_server("s1", &[&[LOOPBACK][..], args].concat())
}

fn wait_all_alive(server: &Server, n: usize) {
    until("all to be seen", || {
        let all = peers(server);
        let alive = all
            .iter()
            .filter(|p| p["gossip"] == "alive" && p["voter"] == true);
        (all.len() == n && alive.count() == n).then_some(())
    });
}

fn events(server: &Server, kind: &str) -> Vec<Value> {
    let path = format!("/api/v1/events?kind={kind}&limit=1000");
    let response = server.api().get(&path);
    if response.status != 200 {
        return Vec::new();
    }
    response.json()["items"].as_array().expect("a list").clone()
}

/// Reads a value from `/metrics`. `name` includes the labels, exactly as printed.
fn metric(server: &Server, name: &str) -> Option<u64> {
    let text = server.api().get("/metrics").expect(200).text();
    let line = text
        .lines()
        .find_map(|l| l.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|value| value.parse().ok())
}

fn members_in_state(server: &Server, state: &str) -> Option<u64> {
    metric(
        server,
        &format!("prism_gossip_members{{state=\"{state}\"}}"),
    )
}

#[test]
fn servers_see_each_other_fail_and_come_back() {
    let first = bootstrap_server(&[]);
    let mut second = joined(&first, "s2", &[]);
    let third = joined(&first, "s3", &[]);
    wait_all_alive(&first, 3);
    until("round trips to be known", || {
        let known = |name| peer(&first, name)?["round_trip_us"].as_u64();
        (known("s2").is_some() && known("s3").is_some()).then_some(())
    });
    assert_eq!(members_in_state(&first, "alive"), Some(3));
    second.kill();
    until("it to be suspected", || {
        (members_in_state(&first, "suspect") == Some(1)).then_some(())
    });
    until("it to be missed", || {
        (peer(&first, "s2")?["gossip"] == "failed").then_some(())
    });
    assert_eq!(members_in_state(&first, "failed"), Some(1));
    assert_eq!(members_in_state(&first, "alive"), Some(2));
    until("why it stays", || {
        let view = peer(&first, "s2")?;
        view["stays"]
            .as_str()?
            .contains("let another server join first")
            .then_some(())
    });
    let listed = first.ctl(&["peer", "ls"]).expect(0).stdout;
    assert_contains!(listed, "failed", "removing it would leave");
    until("that to be an event", || {
        let all = events(&first, "server.failed");
        all.iter()
            .any(|e| e["message"].as_str().is_some_and(|m| m.contains("s2")))
            .then_some(())
    });
    second.restart();
    until("it to be back", || {
        (peer(&first, "s2")?["gossip"] == "alive").then_some(())
    });
    until("that to be an event", || {
        (!events(&first, "server.back").is_empty()).then_some(())
    });
    // A gracefully stopped server announces that it is leaving.
    second.stop();
    until("its goodbye", || {
        (peer(&first, "s2")?["gossip"] == "left").then_some(())
    });
    assert_eq!(members_in_state(&first, "left"), Some(1));
    assert_eq!(peer(&first, "s3").expect("there")["gossip"], "alive");
    third.place.assert_no_panic();
}

/// The keyring of each server, with the primary key first.
fn keyrings(server: &Server) -> BTreeMap<String, Vec<String>> {
    let view = server.api().get("/api/v1/cluster/keys").expect(200).json();
    let all = view["servers"].as_array().expect("a list").iter();
    let keys = |s: &Value| -> Vec<String> {
        let keys = s["keys"].as_array().cloned().unwrap_or_default();
        keys.iter()
            .map(|k| k.as_str().expect("a text").to_owned())
            .collect()
    };
    all.map(|s| (s["name"].as_str().expect("a name").to_owned(), keys(s)))
        .collect()
}

/// Installs a new key on all servers and returns its ID.
fn install_key(server: &Server) -> String {
    let stdout = server.ctl(&["peer", "key", "install"]).expect(0).stdout;
    stdout.trim().to_owned()
}

#[test]
#[long]
fn key_rotation_under_load_reaches_every_server() {
    let first = bootstrap_server(&[]);
    let second = joined(&first, "s2", &[]);
    let mut third = joined(&first, "s3", &[]);
    wait_all_alive(&first, 3);
    let spec = json!({
        "job": "traffic", "array": 300, "retries": 5,
        "resources": {"cpu": "100m", "memory": "32Mi"}, "command": ["sh", "-c", "sleep 0.02"],
    });
    let job = second.submit(&spec);
    let before = keyrings(&first);
    let old = before["s1"][0].clone();
    assert!(
        before.len() == 3 && before.values().all(|r| *r == [old.clone()]),
        "{before:?}"
    );
    // Followers accept the request too.
    let new = install_key(&second);
    assert_eq!(new.len(), 8, "{new}");
    let both = [old.clone(), new.clone()];
    assert!(
        keyrings(&first).values().all(|r| *r == both),
        "{:?}",
        keyrings(&first)
    );
    let stderr = first.ctl(&["peer", "key", "remove", &old]).expect(1).stderr;
    assert_contains!(stderr, "primary encryption key");
    // An unreachable server blocks the next step.
    third.kill();
    until("it to be missed", || {
        (peer(&first, "s3")?["gossip"] == "failed").then_some(())
    });
    let stderr = first.ctl(&["peer", "key", "use", &new]).expect(1).stderr;
    assert_contains!(stderr, "s3", "nothing was changed");
    third.restart();
    wait_all_alive(&first, 3);
    until("it to have both", || {
        (keyrings(&first).get("s3")?.len() == 2).then_some(())
    });
    first.ctl(&["peer", "key", "use", &new]).expect(0);
    let swapped = [new.clone(), old.clone()];
    assert!(
        keyrings(&first).values().all(|r| *r == swapped),
        "{:?}",
        keyrings(&first)
    );
    first.ctl(&["peer", "key", "remove", &old]).expect(0);
    assert!(keyrings(&first).values().all(|r| *r == [new.clone()]));
    let all = peers(&first);
    assert!(all.len() == 3 && all.iter().all(|p| p["gossip"] == "alive"));
    // A server that was down during an install receives the key when it returns.
    third.kill();
    let third_key = install_key(&first);
    third.restart();
    until("it to follow", || {
        keyrings(&first)
            .get("s3")?
            .contains(&third_key)
            .then_some(())
    });
    first.ctl(&["peer", "key", "use", "00000000"]).expect(1);
    assert_eq!(first.finished(&job)["status"], "COMPLETED");
    // Every key operation is in the audit log.
    let audit = events(&first, "audit");
    let kinds: Vec<&str> = audit.iter().filter_map(|e| e["kind"].as_str()).collect();
    for op in ["audit.key_install", "audit.key_use", "audit.key_remove"] {
        assert!(kinds.contains(&op), "{op}: {kinds:?}");
    }
}

#[test]
#[long]
fn a_dead_server_is_removed_only_if_fault_tolerance_remains() {
    let rule = ["--remove-gone-after=6s"];
    let first = bootstrap_server(&rule);
    let second = joined(&first, "s2", &rule);
    let mut third = joined(&first, "s3", &rule);
    wait_all_alive(&first, 3);
    third.kill();
    // Removing one of three servers would leave no fault tolerance, so it stays however long it is down.
    until("why it stays", || {
        let reason = peer(&first, "s3")?["stays"].as_str()?.to_owned();
        reason
            .contains("let another server join first")
            .then_some(())
    });
    assert_eq!(peers(&first).len(), 3);
    let fourth = joined(&first, "s4", &rule);
    until("it to be taken out", || {
        let names: Vec<Value> = peers(&first).iter().map(|p| p["name"].clone()).collect();
        (names.len() == 3 && !names.contains(&json!("s3"))).then_some(())
    });
    assert!(!events(&first, "server.retired").is_empty());
    wait_all_alive(&first, 3);
    drop((second, fourth));
}

/// The revision of the stored keyring, which increases with each change.
fn revision(server: &Server) -> u64 {
    let view = server.api().get("/api/v1/cluster/keys").expect(200).json();
    view["revision"].as_u64().expect("a number")
}

/// The key's gauge in `/metrics`: 1 if it is the primary key.
fn key_gauge(server: &Server, key: &str) -> Option<u64> {
    metric(server, &format!("prism_gossip_key{{key=\"{key}\"}}"))
}

#[test]
#[long]
fn gossip_survives_ca_rotation_and_its_keys_are_reencrypted() {
    let mut first = bootstrap_server(&[]);
    let mut second = joined(&first, "s2", &[]);
    wait_all_alive(&first, 2);
    let old = keyrings(&first)["s1"][0].clone();
    assert_eq!(key_gauge(&second, &old), Some(1));
    let before = revision(&first);
    first.ctl(&["ca", "rotate"]).expect(0);
    until("the end of the change", || {
        let status = first.api().get("/api/v1/ca").expect(200).json();
        status["rotation"]["ended"].as_u64().map(drop)
    });
    until("the keys to be sealed anew", || {
        (revision(&first) > before).then_some(())
    });
    // The keys are unchanged, and no server was marked as failed.
    assert!(keyrings(&first).values().all(|r| *r == [old.clone()]));
    assert!(events(&first, "server.failed").is_empty());
    // A restarted server has only the new root CA.
    second.kill();
    second.restart();
    wait_all_alive(&first, 2);
    first.kill();
    first.restart();
    wait_all_alive(&first, 2);
    until("the other to answer", || {
        (second.api().get("/api/v1/cluster").status == 200).then_some(())
    });
    until("both to have the key that there was", || {
        let all = keyrings(&first);
        (all.len() == 2 && all.values().all(|r| *r == [old.clone()])).then_some(())
    });
    let traffic = |server: &Server, direction: &str| {
        let counter = |unit| {
            let name = format!("prism_gossip_{unit}_total{{direction=\"{direction}\"}}");
            metric(server, &name)
        };
        (counter("datagrams"), counter("bytes"))
    };
    let (out, into) = (traffic(&first, "out"), traffic(&first, "in"));
    assert!(out.0 > Some(0) && into.0 > Some(0), "{out:?} {into:?}");
    until("more to go in and out", || {
        let (more_out, more_in) = (traffic(&first, "out"), traffic(&first, "in"));
        let both = |a: (Option<u64>, Option<u64>), b: (_, _)| a.0 > b.0 && a.1 > b.1;
        (both(more_out, out) && both(more_in, into)).then_some(())
    });
    // Key rotation still works.
    let new = install_key(&second);
    assert_eq!(
        (key_gauge(&first, &old), key_gauge(&first, &new)),
        (Some(1), Some(0))
    );
    second.ctl(&["peer", "key", "use", &new]).expect(0);
    assert_eq!(
        (key_gauge(&first, &old), key_gauge(&first, &new)),
        (Some(0), Some(1))
    );
    first.ctl(&["peer", "key", "remove", &old]).expect(0);
    assert_eq!(
        (key_gauge(&second, &old), key_gauge(&second, &new)),
        (None, Some(1))
    );
    wait_all_alive(&second, 2);
}
