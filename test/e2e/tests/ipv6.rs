//! Tests joins, replication, sessions, gossip, request forwarding and `prismctl` over IPv6, and advertised addresses in
//! dual-stack clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use prism_e2e::cluster::{
    IGNORE_PRESSURE, Worker, bootstrap_server, joined, joined_at, leader, peers, token,
};
use prism_e2e::{Server, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::{Value, json};

every_test!(group(cluster));

/// Waits until `n` servers are voters and alive in gossip.
fn wait_for_voters(server: &Server, n: usize) {
    until("all to vote and to be seen", || {
        let all = peers(server);
        let is_live_voter = |p: &&Value| p["voter"] == true && p["gossip"] == "alive";
        (all.iter().filter(is_live_voter).count() == n).then_some(())
    });
}

/// Counts the sockets of a process in the given `/proc/PID/net` tables.
fn socket_count(pid: u32, tables: &[&str]) -> usize {
    let links = fs::read_dir(format!("/proc/{pid}/fd")).expect("it runs");
    let own: BTreeSet<String> = links
        .flatten()
        .filter_map(|entry| {
            let link = fs::read_link(entry.path()).ok()?;
            let text = link.to_str()?.strip_prefix("socket:[")?;
            Some(text.trim_end_matches(']').to_owned())
        })
        .collect();
    let read = |table: &&str| fs::read_to_string(format!("/proc/{pid}/net/{table}"));
    let rows: Vec<String> = tables.iter().flat_map(read).collect();
    let inode = |line: &&str| {
        let field = line.split_whitespace().nth(9);
        field.is_some_and(|inode| own.contains(inode))
    };
    rows.iter().flat_map(|t| t.lines()).filter(inode).count()
}

/// Runs a job and checks that every server reports its status and logs.
fn assert_job_runs(servers: &BTreeMap<&str, Server>, name: &str) {
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let spec = json!({"job": name, "array": 10, "resources": small, "retries": 5, "command": ["echo", "there"]});
    let entry = servers.values().next().expect("one is there");
    let job = entry.submit(&spec);
    for server in servers.values() {
        assert_eq!(server.finished(&job)["status"], "COMPLETED");
        // Logs are read from the worker's disk, through the server that holds its session.
        let logs = server.ctl(&["job", "logs", name, "--task", "3"]).expect(0);
        assert_eq!(logs.stdout.trim(), "there");
    }
}

/// Waits until every server reports a leader other than `killed`.
fn wait_for_new_leader(servers: &BTreeMap<&str, Server>, killed: &str) {
    for server in servers.values() {
        until("another to lead", || leader(server).filter(|l| l != killed));
    }
}

#[test]
#[long]
fn an_ipv6_only_cluster_runs_work_and_survives_leader_loss() {
    let v6_args = ["--serf=[::1]:0", "--api=[::1]:0"];
    let first = bootstrap_server("s1", &[IGNORE_PRESSURE, v6_args[0], v6_args[1]]);
    assert!(first.api().address.starts_with("[::1]:"), "{first:?}");
    let join = |name| joined(&first, name, &[IGNORE_PRESSURE, v6_args[0], v6_args[1]]);
    let (second, third) = (join("s2"), join("s3"));
    let mut servers = BTreeMap::from([("s1", first), ("s2", second), ("s3", third)]);
    let mut worker = Worker::joined(&servers["s2"], "w1", &[IGNORE_PRESSURE]);
    wait_for_voters(&servers["s3"], 3);
    for name in ["s1", "s2", "s3"] {
        servers["s1"].ctl(&["node", "cordon", name]).expect(0);
    }
    assert_job_runs(&servers, "six");
    let small = json!({"name": "far", "resources": {"cpu": "100m", "memory": "32Mi"}});
    let created = servers["s3"].api().post("/api/v1/sandboxes", &small);
    created.expect(201);
    let exec = |server: &Server, line: &str| {
        server.ctl(&["sandbox", "exec", "far", "--", "sh", "-c", line])
    };
    exec(&servers["s2"], "echo kept > /work/state").expect(0);
    for server in servers.values() {
        assert_eq!(
            socket_count(server.pid(), &["tcp", "udp"]),
            0,
            "IPv4 sockets"
        );
        assert!(socket_count(server.pid(), &["tcp6", "udp6"]) >= 3);
    }
    let v4_sockets = socket_count(worker.running().pid(), &["tcp", "udp"]);
    assert_eq!(v4_sockets, 0, "IPv4 sockets of the worker");
    let mut killed = servers.remove("s1").expect("it is there");
    killed.kill();
    wait_for_new_leader(&servers, "s1");
    until("the sandbox to be reached again", || {
        let output = exec(&servers["s3"], "cat /work/state");
        (output.stdout == "kept\n").then_some(())
    });
    // The old leader returns as a follower, serving its API over TLS.
    let mut command = killed.place.command("prismd");
    command.args(["--bootstrap", "--name=s1", IGNORE_PRESSURE, v6_args[0]]);
    command.args(["--api=https://[::1]:0", "--data-dir"]);
    command.arg(killed.place.data());
    let contexts = killed.place.path().join("config/prism/contexts.toml");
    fs::remove_file(&contexts).expect("it wrote one");
    let _running = killed.place.launch(command);
    until("it to be used over TLS", || {
        (killed.ctl(&["job", "ls"]).code == Some(0)).then_some(())
    });
    let text = fs::read_to_string(&contexts).expect("it wrote one");
    let value = |key: &str| {
        let line = text.lines().find_map(|l| l.strip_prefix(key));
        line.expect("it is there").trim_matches('"').to_owned()
    };
    let api = value("api = ");
    assert!(api.starts_with("https://[::1]:"), "{api}");
    let mut command = servers["s2"].place.command("prismctl");
    command
        .args(["--api", &api, "node", "ls"])
        .env("PRISM_PIN", value("pin = "))
        .env("PRISM_TOKEN", value("token = "));
    let listing = servers["s2"].place.launch(command);
    let listing = listing.wait(prism_e2e::TIMEOUT).expect(0).stdout;
    assert_contains!(listing, "w1");
    for server in servers.values() {
        server.place.assert_no_panic();
    }
}

#[test]
fn servers_that_advertise_ipv4_and_ipv6_are_one_cluster() {
    let dual_stack = "--serf=[::]:0";
    let first = bootstrap_server(
        "s1",
        &[IGNORE_PRESSURE, dual_stack, "--advertise=127.0.0.1"],
    );
    let (text, address) = token(&first, &[]);
    let port = address
        .strip_prefix("127.0.0.1:")
        .expect("as it advertises");
    // The IPv6 address of the same listener.
    let v6_address = format!("[::1]:{port}");
    let second = joined(
        &first,
        "s2",
        &[IGNORE_PRESSURE, dual_stack, "--advertise=::1"],
    );
    let v6_only = [IGNORE_PRESSURE, "--serf=[::1]:0", "--api=[::1]:0"];
    let third = joined_at(&first, Some(&v6_address), "s3", &v6_only);
    let addresses: BTreeMap<String, String> = peers(&first)
        .iter()
        .map(|p| {
            let text = |key: &str| p[key].as_str().unwrap_or_default().to_owned();
            (text("name"), text("address"))
        })
        .collect();
    assert!(addresses["s1"].starts_with("127.0.0.1:"), "{addresses:?}");
    assert!(addresses["s2"].starts_with("[::1]:"), "{addresses:?}");
    assert!(addresses["s3"].starts_with("[::1]:"), "{addresses:?}");
    // Each server logs its advertised address and how it was chosen.
    assert_contains!(second.log(), "set by --advertise");
    assert_contains!(third.log(), "it is the listen address");
    let mut servers = BTreeMap::from([("s1", first), ("s2", second), ("s3", third)]);
    // The worker is given one server address and discovers the others.
    let mut worker = Worker::new("w1");
    worker.join(&servers["s1"], &v6_address, &text, &[IGNORE_PRESSURE]);
    wait_for_voters(&servers["s1"], 3);
    for name in ["s1", "s2", "s3"] {
        servers["s2"].ctl(&["node", "cordon", name]).expect(0);
    }
    assert_job_runs(&servers, "both");
    let mut killed = servers.remove("s1").expect("it is there");
    killed.kill();
    wait_for_new_leader(&servers, "s1");
    assert_job_runs(&servers, "still");
    for server in servers.values() {
        server.place.assert_no_panic();
    }
}
