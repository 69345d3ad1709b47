//! Tests that servers bootstrapping together create exactly one cluster. A server that has data or discovers a cluster never
//! bootstraps.

use std::path::Path;
use std::thread;
use std::time::Duration;

use prism_e2e::cluster::{LOOPBACK, bootstrap_server, start_all, token, voters};
use prism_e2e::{Running, Server, TestEnv, until};
use prism_store_kit::etcd::free_ports;
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::json;

every_test!(group(cluster));

fn bootstrap_token() -> String {
    let place = TestEnv::new();
    let stdout = place.ctl(&["server", "bootstrap-token"]).expect(0).stdout;
    assert!(stdout.starts_with("pb1."), "{stdout}");
    stdout
}

/// A server that is not started yet.
fn server(n: usize, expect: usize, ports: &[u16], token: &str) -> Server {
    let join: Vec<String> = ports.iter().map(|p| format!("127.0.0.1:{p}")).collect();
    let mut args = vec![
        format!("--bootstrap-expect={expect}"),
        format!("--join={}", join.join(",")),
        format!("--name=s{}", n + 1),
        format!("--serf=127.0.0.1:{}", ports[n]),
        "--remove-gone-after=never".to_owned(),
    ];
    let place = TestEnv::new();
    args.push(format!("--token-file={}", place.write("token", token)));
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    Server::with_args_in(place, &args)
}

fn cluster_id(server: &Server) -> String {
    let view = server.api().get("/api/v1/ca").expect(200).json();
    view["cluster"].as_str().expect("an id").to_owned()
}

fn log_contains(place: &TestEnv, needle: &str) -> bool {
    let all = std::fs::read_dir(place.path().join("logs")).expect("logs are kept");
    all.flatten().any(|file| contains(&file.path(), needle))
}

fn contains(path: &Path, needle: &str) -> bool {
    if path.is_dir() {
        let all = std::fs::read_dir(path).expect("it is there");
        return all.flatten().any(|file| contains(&file.path(), needle));
    }
    std::fs::read_to_string(path).is_ok_and(|text| text.contains(needle))
}

#[test]
#[long]
fn three_servers_bootstrap_one_cluster_that_survives_a_restart() {
    let ports = free_ports::<3>();
    let token = bootstrap_token();
    let servers = (0..3).map(|n| server(n, 3, &ports, &token)).collect();
    let mut servers = start_all(servers);
    until("all to vote", || (voters(&servers[0]) == 3).then_some(()));
    let id = cluster_id(&servers[0]);
    assert!(servers.iter().all(|s| cluster_id(s) == id));
    for server in &servers {
        let cohort_file = server.place.data().join("cohort.json");
        assert!(!cohort_file.exists(), "nothing is left to be agreed on");
    }
    // The token admitted the expected number of servers and has no uses left.
    let tokens = servers[1]
        .api()
        .get("/api/v1/join-tokens")
        .expect(200)
        .json();
    assert_eq!(tokens["items"][0]["uses"], 0, "{tokens}");
    let job = servers[2].submit(&json!({
        "job": "one", "command": ["true"], "resources": {"cpu": "100m", "memory": "32Mi"},
    }));
    assert_eq!(servers[0].finished(&job)["status"], "COMPLETED");
    // Restart all servers at once with the same command lines.
    servers.iter_mut().for_each(Server::kill);
    let servers = start_all(servers);
    until("all to vote", || (voters(&servers[1]) == 3).then_some(()));
    assert!(servers.iter().all(|s| cluster_id(s) == id));
    let view = servers[1]
        .api()
        .get(&format!("/api/v1/jobs/{job}"))
        .expect(200);
    assert_eq!(view.json()["status"], "COMPLETED");
    for server in &servers {
        server.place.assert_no_panic();
    }
}

#[test]
#[long]
fn a_server_killed_during_bootstrap_rejoins() {
    let ports = free_ports::<2>();
    let token = bootstrap_token();
    for _ in 0..3 {
        let first = server(0, 2, &ports, &token);
        let second = server(1, 2, &ports, &token);
        // Kill the first server while it is waiting or bootstrapping.
        let running = launch(&first);
        let other = thread::spawn(move || start_all(vec![second]).pop().expect("one"));
        thread::sleep(Duration::from_millis(500));
        prism_e2e::kill(running.pid());
        drop(running);
        let first = start_all(vec![first]).pop().expect("one");
        let second = other.join().expect("it starts");
        until("both to vote", || (voters(&first) == 2).then_some(()));
        assert_eq!(cluster_id(&first), cluster_id(&second));
        drop((first, second));
    }
}

/// Starts a server without waiting for it to become ready.
fn launch(server: &Server) -> Running {
    let mut command = server.place.command("prismd");
    command
        .args(server.args())
        .args(["--api=127.0.0.1:0", "--data-dir"])
        .arg(server.place.data());
    server.place.launch(command)
}

#[test]
#[long]
fn two_empty_servers_never_roll_back_a_survivor() {
    let ports = free_ports::<3>();
    let token = bootstrap_token();
    let servers = (0..3).map(|n| server(n, 3, &ports, &token)).collect();
    let mut servers = start_all(servers);
    until("all to vote", || (voters(&servers[0]) == 3).then_some(()));
    let id = cluster_id(&servers[0]);
    let job = servers[0].submit(&json!({
        "job": "kept", "command": ["true"], "resources": {"cpu": "100m", "memory": "32Mi"},
    }));
    servers[0].finished(&job);
    servers.iter_mut().for_each(Server::kill);
    // Two servers lose their data and start while the survivor is still down.
    let new: Vec<Server> = (1..3).map(|n| server(n, 3, &ports, &token)).collect();
    drop(servers.split_off(1));
    let running: Vec<Running> = new.iter().map(launch).collect();
    for server in &new {
        until("it to say what it waits for", || {
            let message_down = format!("127.0.0.1:{} is not responding", ports[0]);
            log_contains(&server.place, &message_down).then_some(())
        });
    }
    // The survivor returns with its data. It has no quorum, and the others must not bootstrap.
    let survivor = launch(&servers[0]);
    for server in &new {
        until("it to hear of the cluster", || {
            let message = format!("cluster {id} exists");
            log_contains(&server.place, &message).then_some(())
        });
        assert!(
            !server.place.data().join("store").exists(),
            "nothing was founded"
        );
        assert!(!server.place.data().join("identity.json").exists());
    }
    let identity = std::fs::read_to_string(servers[0].place.data().join("identity.json"));
    assert!(
        identity.expect("it is there").contains(&id),
        "it is what it was"
    );
    drop((running, survivor));
}

#[test]
fn mismatched_cluster_token_and_server_count_are_reported() {
    let [a, b] = free_ports::<2>();
    let token = bootstrap_token();
    // An existing cluster that does not know the token.
    let serf = format!("--serf=127.0.0.1:{a}");
    let mut old = Server::with_args(&["--bootstrap", "--name=old", &serf]);
    old.restart();
    let mut new = server(1, 2, &[a, b], &token);
    let stderr = new
        .try_start(&[], &[])
        .expect_err("it founds nothing")
        .stderr;
    assert_contains!(stderr, &cluster_id(&old), "already belongs to cluster");
    assert!(!new.place.data().join("store").exists());
    old.stop();
    // A peer with a different token, then one with a different `--bootstrap-expect`.
    let other = server(0, 2, &[a, b], &bootstrap_token());
    let running = launch(&other);
    let waiting = launch(&new);
    until("the other token to show", || {
        log_contains(&new.place, "it has a different bootstrap token").then_some(())
    });
    drop(running);
    drop(other);
    let three = server(0, 3, &[a, b], &token);
    let running = launch(&three);
    until("the other number to show", || {
        log_contains(&new.place, "expects 3 servers").then_some(())
    });
    drop((running, waiting));
}

#[test]
#[long]
fn strict_join_requires_every_listed_server() {
    let [unused, other, own] = free_ports::<3>();
    let first = bootstrap_server("s1", &[LOOPBACK]);
    let (text, address) = token(&first, &["--role=server"]);
    let serf = format!("--serf=127.0.0.1:{other}");
    let _foreign = bootstrap_server("f1", &[&serf]);
    let place = TestEnv::new();
    let token = format!("--token-file={}", place.write("token", text));
    // Use a fixed port, because after the restart the first server may need this server's vote.
    let own = format!("--serf=127.0.0.1:{own}");
    let mut second = Server::with_args_in(place, &["--name=s2", &own, &token]);
    for (port, reason) in [
        (unused, "no connection to"),
        (other, "it belongs to another cluster"),
    ] {
        let join = format!("--join={address},127.0.0.1:{port}");
        let refused = second.try_start(&[&join, "--strict-join"], &[]);
        let stderr = refused.expect_err("it is strict").stderr;
        assert_contains!(stderr, reason, "--strict-join");
        assert!(
            !second.place.data().join("identity.json").exists(),
            "it has not joined"
        );
    }
    let join = format!("--join={address}");
    let started = second.try_start(&[&join, "--strict-join"], &[]);
    assert!(started.is_ok(), "{started:?}");
    second.stop();
    // Without `--strict-join`, the server logs the unreachable address and continues.
    let join = format!("--join=127.0.0.1:{unused},{address}");
    let started = second.try_start(&[&join], &[]);
    assert!(started.is_ok(), "{started:?}");
    until("it to say who is not there", || {
        log_contains(&second.place, "continuing without it").then_some(())
    });
}
