//! Tests clusters backed by an external etcd: servers join, and neither a server failure nor an unavailable or full etcd loses
//! acknowledged work. Data with a different owner is rejected and identified.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prism_e2e::cluster::{self, LOOPBACK, leader, peers, token};
use prism_e2e::{Output, Response, Server, TestEnv, until};
use prism_store_kit::etcd::{Certificates, Etcd, free_ports};
use prism_test_kit::{assert_contains, every_test, long, needs};
use serde_json::{Value, json};

every_test!(group(etcd), needs(etcd));

/// Maximum failover time: the killed leader's 5 s lease, plus a margin for a busy machine.
const FAILOVER_MAX: Duration = Duration::from_secs(15);

fn endpoints(etcd: &Etcd) -> String {
    format!("--etcd-endpoints={}", etcd.url)
}

/// Server arguments for storing state under `prefix` in this etcd.
fn store_args(etcd: &Etcd, prefix: &str) -> [String; 3] {
    let prefix = format!("--etcd-prefix={prefix}");
    ["--store=etcd".to_owned(), endpoints(etcd), prefix]
}

/// A server that is not started yet.
fn server(etcd: &Etcd, prefix: &str, extra_args: &[&str]) -> Server {
    let store = store_args(etcd, prefix);
    Server::with_args(&[&store.each_ref().map(String::as_str)[..], extra_args].concat())
}

fn bootstrap_server(etcd: &Etcd, prefix: &str) -> Server {
    let store = store_args(etcd, prefix);
    let [kind, address_arg, prefix_arg] = store.each_ref().map(String::as_str);
    cluster::bootstrap_server("s1", &[LOOPBACK, kind, address_arg, prefix_arg])
}

/// Starts another server and joins it to `first`.
fn joined(etcd: &Etcd, prefix: &str, first: &Server, name: &str) -> Server {
    let store = store_args(etcd, prefix);
    let [kind, address_arg, prefix_arg] = store.each_ref().map(String::as_str);
    cluster::joined(first, name, &[LOOPBACK, kind, address_arg, prefix_arg])
}

fn small() -> Value {
    json!({"cpu": "100m", "memory": "32Mi"})
}

/// Submits a job with an idempotency key. Returns its ID if the server acknowledges it.
fn submit_with_key(server: &Server, owner: Option<&str>, key: &str) -> Option<String> {
    let headers = [
        ("idempotency-key", key),
        ("content-type", "application/json"),
    ];
    let spec = json!({"job": key, "command": ["true"], "resources": small()});
    let body = serde_json::to_vec(&spec).expect("JSON");
    let api = server.api().with_token(owner);
    let response = api.try_send("POST", "/api/v1/jobs", &headers, &body).ok()?;
    if response.status != 201 {
        return None;
    }
    Some(response.json()["id"].as_str().expect("an id").to_owned())
}

/// Starts a server, expecting startup to fail, and returns its output.
fn start_expecting_failure(server: &mut Server) -> Output {
    server.try_start(&[], &[]).expect_err("it is refused")
}

#[track_caller]
fn assert_error(output: &Output, code: &str, expected: &[&str]) {
    let stderr = &output.stderr;
    let page = format!("more: prismctl explain {code}");
    for expected in expected.iter().chain([&&*page]) {
        assert!(stderr.contains(expected), "{expected}: {stderr}");
    }
}

fn try_get(server: &Server, path: &str) -> Option<Response> {
    server.api().try_send("GET", path, &[], b"").ok()
}

#[test]
#[long]
#[needs(etcd)]
fn killing_the_leader_loses_nothing_and_work_continues() {
    let etcd = Etcd::start(&[]);
    let mut first = bootstrap_server(&etcd, "/prism/");
    let job = first.submit(&json!({"job": "before", "command": ["true"], "resources": small()}));
    assert_eq!(first.finished(&job)["status"], "COMPLETED");
    // A killed server recovers its state from etcd once its previous lease expires.
    first.kill();
    first.restart();
    let recovered = first.api().get(&format!("/api/v1/jobs/{job}")).expect(200);
    assert_eq!(recovered.json()["status"], "COMPLETED");
    assert!(!first.place.data().join("store").exists());

    let second = joined(&etcd, "/prism/", &first, "s2");
    assert_eq!(leader(&second).as_deref(), Some("s1"));
    let listed = second.ctl(&["peer", "ls"]).expect(0).stdout;
    assert_contains!(listed, "s2", "leader");
    assert!(
        !listed.contains("voter") && !listed.contains("learns"),
        "{listed}"
    );
    until("both to run work", || {
        let page = second.api().get("/api/v1/nodes").expect(200).json();
        let nodes = page["items"].as_array().expect("a list");
        let healthy = nodes.iter().filter(|n| n["state"] == "HEALTHY").count();
        (healthy == 2).then_some(())
    });
    let job = second.submit(&json!({
        "job": "far", "array": 300, "resources": small(), "retries": 5,
        "command": ["sh", "-c", "sleep 0.02; echo done"],
    }));
    let owner = second.api().token.clone();
    let before: Vec<_> = (0..20)
        .map(|n| {
            submit_with_key(&second, owner.as_deref(), &format!("key-{n}")).expect("acknowledged")
        })
        .collect();
    first.kill();
    let killed = Instant::now();
    let after = until("another to lead", || {
        submit_with_key(&second, owner.as_deref(), "key-after")
    });
    let took = killed.elapsed();
    eprintln!(
        "the first write after the leader was killed came {} ms later",
        took.as_millis()
    );
    assert!(took < FAILOVER_MAX, "{took:?}");
    assert_eq!(leader(&second).as_deref(), Some("s2"));
    for (n, id) in before.iter().enumerate() {
        let same = submit_with_key(&second, owner.as_deref(), &format!("key-{n}"));
        assert_eq!(same.as_ref(), Some(id), "what was acknowledged is there");
    }
    // The old leader returns as a follower.
    first.restart();
    let same = submit_with_key(&first, owner.as_deref(), "key-after");
    assert_eq!(same.as_ref(), Some(&after));
    let view = first.finished(&job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let mut seen: BTreeMap<u64, u32> = BTreeMap::new();
    for result in second.results(&job) {
        let index = result["index"].as_u64().expect("an index");
        *seen.entry(index).or_default() += 1;
    }
    assert_eq!(seen.len(), 300);
    assert!(seen.values().all(|n| *n == 1), "each is recorded once");
    first.place.assert_no_panic();
    second.place.assert_no_panic();
}

#[test]
#[needs(etcd)]
fn a_stopped_or_removed_leader_hands_over_leadership() {
    let etcd = Etcd::start(&[]);
    let mut first = bootstrap_server(&etcd, "/prism/");
    let mut second = joined(&etcd, "/prism/", &first, "s2");
    let owner = second.api().token.clone();
    let started = Instant::now();
    first.stop();
    let stopped = started.elapsed();
    until("another to lead", || {
        submit_with_key(&second, owner.as_deref(), "now")
    });
    let took = started.elapsed() - stopped;
    // Waiting for the lease to expire would take longer.
    assert!(took < Duration::from_secs(4), "{took:?} after {stopped:?}");
    first.restart();
    until("it to know the leader", || {
        leader(&first).filter(|l| l == "s2")
    });
    let out = first.ctl(&["peer", "rm", "s2"]).expect(0);
    assert_contains!(out.stderr, "removed from the cluster");
    until("the other to lead", || leader(&first).filter(|l| l == "s1"));
    assert_eq!(peers(&first).len(), 1);
    second.kill();
    let output = start_expecting_failure(&mut second);
    assert_error(
        &output,
        "PRISM-D005",
        &["server s2", "was removed from cluster"],
    );
    first.place.assert_no_panic();
}

#[test]
#[long]
#[needs(etcd)]
fn an_etcd_outage_loses_no_work() {
    let mut etcd = Etcd::start(&[]);
    let mut server = bootstrap_server(&etcd, "/prism/");
    let pid = server.pid();
    for outage in ["paused", "killed"] {
        let job = server.submit(&json!({
            "job": outage, "command": ["sh", "-c", "sleep 12; echo went on"], "resources": small(),
        }));
        until("it to run", || {
            let view = try_get(&server, &format!("/api/v1/jobs/{job}"))?.json();
            (view["counts"]["running"] == 1).then_some(())
        });
        match outage {
            "paused" => etcd.signal("STOP"),
            _ => etcd.kill(),
        }
        assert_outage_is_reported(&server);
        match outage {
            "paused" => etcd.signal("CONT"),
            _ => etcd.run_until_healthy(),
        }
        etcd.wait_healthy();
        let view = until(&format!("it to lead again after etcd was {outage}"), || {
            let response = try_get(&server, &format!("/api/v1/jobs/{job}"))?;
            if response.status != 200 {
                eprintln!("{}", response.text());
            }
            (response.status == 200).then_some(response)
        });
        assert_eq!(view.json()["id"], json!(job));
        assert_eq!(server.finished(&job)["status"], "COMPLETED");
        let results = server.results(&job);
        assert_eq!(results.len(), 1);
        assert_eq!(results[0]["attempt"], 1, "it ran on: {}", results[0]);
        let next = server.submit(
            &json!({"job": format!("{outage}-after"), "command": ["true"], "resources": small()}),
        );
        assert_eq!(server.finished(&next)["status"], "COMPLETED");
    }
    assert!(
        !server.has_exited() && server.pid() == pid,
        "it never ended"
    );
    server.place.assert_no_panic();
}

fn assert_outage_is_reported(server: &Server) {
    let unavailable = until("it to say that nobody leads", || {
        try_get(server, "/api/v1/jobs").filter(|a| a.status == 503)
    });
    let body = until("the words of etcd", || {
        let body = try_get(server, "/api/v1/jobs")
            .filter(|a| a.status == 503)?
            .json();
        let text = body["message"].as_str()?.to_owned();
        (text.contains("etcd") && text.contains("is unavailable")).then_some(body)
    });
    assert_eq!(body["outcome"], "not_applied", "{body}");
    assert_eq!(
        body["retryable"],
        true,
        "{body} after {}",
        unavailable.text()
    );
    let health = server.api().get("/health");
    assert_eq!(health.status, 503);
    assert_contains!(health.text(), "etcd");
    let rejected = server
        .api()
        .post("/api/v1/jobs", &json!({"job": "no", "command": ["true"]}));
    assert_eq!(rejected.status, 503, "{}", rejected.text());
    let stale = server.api().get("/api/v1/jobs?stale=true").expect(200);
    assert!(stale.header("x-prism-stale").is_some());
}

#[test]
#[long]
#[needs(etcd)]
fn a_full_etcd_rejects_work_with_a_hint_until_space_is_freed() {
    let etcd = Etcd::start(&["--quota-backend-bytes", "16777216"]);
    let mut server = bootstrap_server(&etcd, "/prism/");
    let value = "x".repeat(100_000);
    let full = (0..400).any(|n| {
        let put = etcd.try_ctl(&["put", &format!("/other/{n}"), &value]);
        String::from_utf8_lossy(&put.stderr).contains("database space exceeded")
    });
    assert!(full, "its quota is used up some time");
    let spec = json!({"job": "one", "command": ["true"], "resources": small()});
    // Check both the request that first hits the quota and later ones.
    for _ in 0..3 {
        let response = server.api().post("/api/v1/jobs", &spec);
        assert_eq!(response.status, 507, "{}", response.text());
        let body = response.json();
        assert_eq!(body["reason"], "pressure", "{body}");
        assert_eq!(body["outcome"], "not_applied", "{body}");
        let text = body["message"].as_str().expect("a text");
        assert_contains!(text, "NOSPACE", "etcdctl alarm disarm");
    }
    let output = server.ctl(&["job", "submit", "--name", "two", "--", "true"]);
    assert!(
        output.code != Some(0) && output.stderr.contains("NOSPACE"),
        "{output:?}"
    );
    server.api().get("/api/v1/jobs?stale=true").expect(200);
    etcd.ctl(&["del", "/other/", "--prefix"]);
    etcd.reclaim_space("/prism/head");
    let job = until("it to take work again", || {
        let response = server.api().post("/api/v1/jobs", &spec);
        (response.status == 201).then(|| response.json()["id"].as_str().map(str::to_owned))?
    });
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
    assert!(!server.has_exited());
    server.place.assert_no_panic();
}

#[test]
#[long]
#[needs(etcd)]
fn etcd_tls_and_credentials_are_read_from_the_config_file() {
    let files = Certificates::new();
    let etcd = files.etcd();
    etcd.enable_auth("/team/");
    let place = TestEnv::new();
    let password = place.write("password", "right\n");
    let config = |prefix: &str, password: &str| {
        format!(
            "store = \"etcd\"\netcd_endpoints = [\"{}\"]\netcd_prefix = \"{prefix}\"\netcd_ca = \"{}\"\netcd_cert = \"{}\"\netcd_key = \"{}\"\netcd_user = \"prism\"\netcd_password_file = \"{password}\"\n",
            etcd.url,
            files.path_string("ca.pem"),
            files.path_string("client.pem"),
            files.path_string("client.key")
        )
    };
    let good = place.write("prism.toml", config("/team/", &password));
    let mut server = Server::with_args(&["--bootstrap", "--name=s1"]);
    let config_arg = |file: &str| format!("--config={file}");
    server
        .try_start(&[&config_arg(&good)], &[])
        .expect("it starts");
    let job = server.submit(&json!({"job": "one", "command": ["true"], "resources": small()}));
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
    server.stop();

    let denied = place.write("denied.toml", config("/others/", &password));
    let mut other = Server::with_args(&["--bootstrap", "--name=s2"]);
    let output = other
        .try_start(&[&config_arg(&denied)], &[])
        .expect_err("denied");
    assert_error(
        &output,
        "PRISM-E001",
        &["permission denied", "the whole prefix"],
    );
    let guessed = place.write("wrong", "a-guess");
    let wrong = place.write("wrong.toml", config("/team/", &guessed));
    let output = server
        .try_start(&[&config_arg(&wrong)], &[])
        .expect_err("refused");
    assert_error(
        &output,
        "PRISM-E001",
        &["etcd refused", "check the user and password"],
    );
    assert!(!output.stderr.contains("a-guess"), "{}", output.stderr);
    assert_environment_overrides_config(&mut server, &files, &config_arg(&good));
    server
        .try_start(&[&config_arg(&good)], &[])
        .expect("it starts");
    let recovered = server.api().get(&format!("/api/v1/jobs/{job}")).expect(200);
    assert_eq!(recovered.json()["status"], "COMPLETED");
    server.place.assert_no_panic();
}

fn assert_environment_overrides_config(
    server: &mut Server,
    files: &Certificates,
    config_arg: &str,
) {
    let other_certs = Certificates::new();
    let output = server.try_start(
        &[config_arg],
        &[("PRISM_ETCD_CA", &other_certs.path_string("ca.pem"))],
    );
    let output = output.expect_err("not signed by them");
    assert_error(&output, "PRISM-E001", &["certificate"]);
    let named = [
        ("PRISM_ETCD_CERT", files.path_string("named.pem")),
        ("PRISM_ETCD_KEY", files.path_string("named.key")),
    ];
    let output = server.try_start(&[config_arg], &named.each_ref().map(|(k, v)| (*k, &**v)));
    let output = output.expect_err("etcd takes no common name beside a user");
    assert_error(
        &output,
        "PRISM-E001",
        &["CommonName", "without a common name"],
    );
    let output = server.try_start(
        &[config_arg],
        &[("PRISM_ETCD_KEY", &files.path_string("absent.key"))],
    );
    assert_error(&output.expect_err("no key"), "PRISM-C001", &["absent.key"]);
}

/// A joining server must use the same etcd and prefix as the cluster.
fn check_join_needs_same_store(etcd: &Etcd, first: &Server) {
    let (token, address_arg) = token(first, &["--role=server"]);
    let join = format!("--join={address_arg}");
    let mut second = Server::with_args(&["--name=s2", &join, LOOPBACK]);
    let file = format!("--token-file={}", second.place.write("token", token));
    let output = second.try_start(&[&file], &[]).expect_err("no etcd");
    assert_error(
        &output,
        "PRISM-R003",
        &["start this server with --store=etcd"],
    );
    let address_arg = endpoints(etcd);
    let extra_args = [file.as_str(), "--store=etcd", &address_arg];
    let elsewhere = [&extra_args[..], &["--etcd-prefix=/two/"]].concat();
    let output = second.try_start(&elsewhere, &[]).expect_err("not there");
    assert_error(&output, "PRISM-D005", &["prefix /two/", "no cluster state"]);
    let right = [&extra_args[1..], &["--etcd-prefix=/one/"]].concat();
    second.try_start(&right, &[]).expect("it has joined");
    second.stop();
    let output = second.try_start(&elsewhere[1..], &[]).expect_err("moved");
    assert_error(&output, "PRISM-D005", &["/one/", "/two/"]);
    let output = second.try_start(&[], &[]).expect_err("the other store");
    assert_error(&output, "PRISM-D005", &["without --store=etcd", "restore"]);
}

/// A data directory with a local store cannot be started with `--store=etcd`.
fn check_backend_switch_rejected(address_arg: &str) {
    let mut own = Server::with_args(&["--bootstrap", "--name=s3"]);
    own.restart();
    own.stop();
    let output = own.try_start(&["--store=etcd", address_arg], &[]);
    let output = output.expect_err("the other store");
    assert_error(
        &output,
        "PRISM-D005",
        &["stores its state locally", "restore"],
    );
    own.restart();
    own.stop();
}

/// When two servers bootstrap under one prefix concurrently, exactly one succeeds.
fn check_concurrent_bootstrap(etcd: &Etcd) {
    let mut both: Vec<_> = ["s7", "s8"]
        .map(|name| {
            let args = [
                "--bootstrap",
                &format!("--name={name}"),
                "--serf=127.0.0.1:0",
            ];
            let mut server = server(etcd, "/both/", &args);
            std::thread::spawn(move || server.try_start(&[], &[]).map(|()| server))
        })
        .into_iter()
        .map(|started| started.join().expect("no panic"))
        .collect();
    both.sort_by_key(Result::is_err);
    let [Ok(one), Err(other)] = &both[..] else {
        panic!("one starts, and one does not: {both:?}");
    };
    assert_eq!(one.api().get("/health").status, 200);
    assert!(
        other.stderr.contains("PRISM-E001") || other.stderr.contains("PRISM-D005"),
        "{}",
        other.stderr
    );
}

/// A damaged `store.json` is rejected.
fn check_damaged_record_rejected(first: &mut Server) {
    first.stop();
    let record = first.place.data().join("store.json");
    let original = std::fs::read(&record).expect("it is there");
    for damage in [
        "",
        "{}",
        "{\"store\":\"etcd\"}",
        "\u{0}\u{1}",
        &"[".repeat(10_000),
    ] {
        std::fs::write(&record, damage).expect("our own");
        assert_error(
            &start_expecting_failure(first),
            "PRISM-D003",
            &["store.json"],
        );
    }
    let half = original.len() / 2;
    let mut flipped = original.clone();
    flipped[half] ^= 1;
    std::fs::write(&record, flipped).expect("our own");
    assert_error(
        &start_expecting_failure(first),
        "PRISM-D003",
        &["store.json"],
    );
    std::fs::write(&record, original).expect("our own");
    first.restart();
    first.stop();
}

#[test]
#[long]
#[needs(etcd)]
fn foreign_or_mismatched_state_is_rejected() {
    let etcd = Etcd::start(&[]);
    let mut first = bootstrap_server(&etcd, "/one/");
    let cluster = first.ctl(&["ca", "status", "-o", "json"]);
    let mut stranger = server(&etcd, "/one/", &["--bootstrap", "--name=s9"]);
    let output = start_expecting_failure(&mut stranger);
    assert_error(
        &output,
        "PRISM-D005",
        &["prefix /one/", "--join", "--token-file"],
    );
    drop(cluster);
    check_join_needs_same_store(&etcd, &first);

    check_backend_switch_rejected(&endpoints(&etcd));
    check_concurrent_bootstrap(&etcd);
    check_damaged_record_rejected(&mut first);
    // A server whose state was deleted must not bootstrap a new cluster.
    etcd.ctl(&["del", "/one/", "--prefix"]);
    let output = start_expecting_failure(&mut first);
    assert_error(
        &output,
        "PRISM-D005",
        &["prefix /one/", "restore etcd from a backup"],
    );
    etcd.ctl(&["put", "/one/keys/meta", "text of others"]);
    let output = start_expecting_failure(&mut first);
    assert_error(
        &output,
        "PRISM-D005",
        &["/one/keys/meta", "contains unexpected data"],
    );
    let [port] = free_ports();
    let nowhere = format!("http://127.0.0.1:{port}");
    let mut lost = Server::with_args(&["--bootstrap", "--store=etcd"]);
    let output = lost.try_start(&["--etcd-endpoints", &nowhere], &[]);
    let output = output.expect_err("nobody is there");
    assert_error(
        &output,
        "PRISM-E001",
        &[&nowhere, "no etcd member answered", "nothing was changed"],
    );
}
