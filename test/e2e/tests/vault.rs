//! Tests member certificates signed by a Vault PKI mount: joining, renewal and live root rotation. While Vault is unavailable or
//! denies requests, the cluster keeps running, failed attempts consume nothing, and the cause is reported.

#![expect(
    clippy::too_many_lines,
    reason = "a story that is told from its begin to its end"
)]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prism_e2e::cluster::{
    IGNORE_PRESSURE, LOOPBACK, Worker, leader, start_all, state, token, vault_args, voters,
};
use prism_e2e::{Server, TestEnv, until, until_within};
use prism_store_kit::etcd::{Etcd, free_ports};
use prism_test_kit::{assert_contains, every_test, long, needs};
use prism_vault_kit::{FakeVault, SigningMode};
use serde_json::{Value, json};

every_test!(group(cluster));

const TOKEN: &str = "hvs.the-token-for-vault-of-this-test";
/// Certificate lifetime in these tests, in seconds.
const CERT_LIFETIME_SECS: i64 = 40;

/// Server arguments for using the fake Vault.
fn issuer_args(place: &TestEnv, vault: &FakeVault, token: &str) -> Vec<String> {
    vault_args(place, &vault.url(), vault.tls_ca_pem(), token)
}

fn start(server: &mut Server, args: &[String]) -> Result<(), prism_e2e::Output> {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    server.try_start(&args, &[])
}

fn status(server: &Server) -> Value {
    let response = server.api().try_send("GET", "/api/v1/ca", &[], b"");
    let response = response.ok().filter(|a| a.status == 200);
    response.map_or(Value::Null, |a| {
        serde_json::from_slice(&a.body).expect("JSON")
    })
}

fn is_healthy(server: &Server, name: &str) -> bool {
    state(server, name).as_deref() == Some("HEALTHY")
}

fn assert_job_runs(server: &Server) {
    let spec = json!({
        "job": "j", "array": 3, "retries": 5, "command": ["true"],
        "resources": {"cpu": "50m", "memory": "16Mi"},
    });
    let job = server.submit(&spec);
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
}

/// Number of certificates issued to each member.
fn issued_counts(vault: &FakeVault) -> BTreeMap<String, usize> {
    let mut all = BTreeMap::new();
    for request in vault.signed() {
        *all.entry(request.uri).or_default() += 1;
    }
    all
}

#[test]
#[long]
fn a_cluster_survives_vault_outages_and_root_rotation() {
    let mut vault = FakeVault::start(TOKEN);
    vault.set_lifetimes(CERT_LIFETIME_SECS, 5);
    let mut first = Server::with_args(&["--bootstrap", "--name=s1", IGNORE_PRESSURE]);
    let mut flags = issuer_args(&first.place, &vault, TOKEN);
    flags.push(LOOPBACK.to_owned());
    // Bootstrap fails while Vault is down, and the next start bootstraps from scratch.
    vault.stop_listening();
    let output = start(&mut first, &flags).expect_err("Vault is unavailable");
    for expected in ["PRISM-E002", "Vault is unavailable", "vault status"] {
        assert_contains!(output.stderr, expected);
    }
    vault.resume_listening();
    let started = start(&mut first, &flags);
    assert!(started.is_ok(), "{started:?}");
    let now = status(&first);
    assert_eq!(now["root"], vault.pin(0).as_str(), "{now}");
    let human = first.ctl(&["ca", "status"]).expect(0).stdout;
    assert_contains!(human, "issuer    Vault: https://127.0.0.1:");
    assert_contains!(human, "/v1/prism/sign/prism-member");

    // When Vault denies the request, the joining server reports why and its join token stays valid.
    let (text, address) = token(&first, &["--role=server"]);
    let join = format!("--join={address}");
    let mut second = Server::with_args(&["--name=s2", &join, LOOPBACK, IGNORE_PRESSURE]);
    let token_file = format!("--token-file={}", second.place.write("token", &text));
    let server_args = issuer_args(&second.place, &vault, TOKEN);
    let output =
        start(&mut second, std::slice::from_ref(&token_file)).expect_err("not told of Vault");
    assert_contains!(output.stderr, "--issuer=vault");
    vault.set_token("hvs.another");
    let join_args: Vec<String> = server_args.iter().cloned().chain([token_file]).collect();
    let output = start(&mut second, &join_args).expect_err("Vault refuses");
    for expected in [
        "PRISM-E002",
        "permission denied",
        "the token was not consumed",
    ] {
        assert_contains!(output.stderr, expected);
    }
    // A renewed Vault token is read from its file without a restart.
    first.place.write("vault-token", "hvs.another");
    second.place.write("vault-token", "hvs.another");
    let started = start(&mut second, &join_args);
    assert!(started.is_ok(), "{started:?}");
    let mut worker = Worker::joined(&first, "w1", &[IGNORE_PRESSURE]);
    until("both servers to vote", || {
        (voters(&first) == 2).then_some(())
    });

    // All three members renew several times, outliving their first certificates.
    until_within(Duration::from_secs(120), "renewals of all members", || {
        let all = issued_counts(&vault);
        (all.len() == 3 && all.values().all(|n| *n >= 3)).then_some(())
    });
    assert_job_runs(&second);

    // Vault stays down past the next renewal. The cluster keeps working and logs the outage.
    vault.stop_listening();
    let outage_start = Instant::now();
    until_within(Duration::from_secs(60), "the log to say so", || {
        first.log().contains("Vault is unavailable").then_some(())
    });
    assert_job_runs(&first);
    vault.resume_listening();
    let before = issued_counts(&vault);
    until_within(Duration::from_secs(60), "renewals of all members", || {
        let all = issued_counts(&vault);
        before.iter().all(|(uri, n)| all[uri] > *n).then_some(())
    });
    let lifetime = Duration::from_secs(u64::try_from(CERT_LIFETIME_SECS).expect("short"));
    std::thread::sleep(lifetime.saturating_sub(outage_start.elapsed()));
    assert!(is_healthy(&first, "w1") && is_healthy(&first, "s2"));
    assert_job_runs(&second);

    // A certificate issued for the wrong key is rejected.
    vault.set_mode(SigningMode::WrongKey);
    until_within(Duration::from_secs(60), "the log to say so", || {
        first
            .log()
            .contains("public key does not match")
            .then_some(())
    });
    vault.set_mode(SigningMode::Normal);

    // Rotate the root.
    let refused = first.ctl(&["ca", "rotate"]).expect(1);
    assert_contains!(refused.stderr, "root/rotate");
    vault.rotate();
    let rotated = first.ctl(&["ca", "rotate"]).expect(0);
    assert_contains!(rotated.stderr, "root/replace");
    let finish = first.ctl(&["ca", "rotate", "--finish"]).expect(1);
    assert_contains!(finish.stderr, "nothing was changed");
    let human = first.ctl(&["ca", "status"]).expect(0).stdout;
    assert_contains!(human, "until all members have switched");
    // After one certificate lifetime, all members have renewed and trust both roots.
    std::thread::sleep(lifetime);
    assert!(is_healthy(&first, "w1"));
    assert!(status(&first)["rotation"]["ended"].is_null());
    vault.replace();
    until_within(Duration::from_secs(120), "the end of the change", || {
        status(&first)["rotation"]["ended"].as_u64().map(drop)
    });
    until_within(Duration::from_secs(60), "the old root to be gone", || {
        let now = status(&first);
        (now["root"] == vault.pin(1).as_str()).then_some(())
    });
    until("the worker to be there", || {
        is_healthy(&first, "w1").then_some(())
    });
    assert_job_runs(&second);
    let mut other = Worker::joined(&first, "w2", &[IGNORE_PRESSURE]);

    // Client certificates need a Vault role that this test has not created.
    let request = ["ca", "issue", "ada", "--role", "viewer"];
    let refused = first.ctl(&request);
    assert_contains!(refused.stderr, "prism-member-api");
    // A server must restart with the issuer that it was bootstrapped with.
    first.stop();
    let serf = [format!("--serf={address}")];
    let output = start(&mut first, &serf).expect_err("not told of Vault");
    assert_contains!(output.stderr, "gets its certificates from Vault");
    let restart_args: Vec<String> = issuer_args(&first.place, &vault, "hvs.another")
        .into_iter()
        .chain(serf)
        .collect();
    // Restarting does not need Vault to be reachable.
    vault.stop_listening();
    let started = start(&mut first, &restart_args);
    assert!(started.is_ok(), "{started:?}");
    vault.resume_listening();
    assert_job_runs(&first);
    let members = [&mut worker, &mut other].map(|w| w.running().stderr());
    let logs = [&[first.log(), second.log()][..], &members]
        .concat()
        .concat();
    assert!(
        !logs.contains(TOKEN) && !logs.contains("hvs."),
        "a token is in a log"
    );
    for place in [&first.place, &second.place, &worker.place, &other.place] {
        place.assert_no_panic();
    }
}

/// Servers that bootstrap together get certificates from Vault, as joining servers do, and keep them across a restart.
#[test]
fn servers_bootstrapping_together_get_vault_certificates() {
    let mut vault = FakeVault::start(TOKEN);
    let ports = free_ports::<3>();
    let secret = TestEnv::new()
        .ctl(&["server", "bootstrap-token"])
        .expect(0)
        .stdout;
    let join: Vec<String> = ports.iter().map(|p| format!("127.0.0.1:{p}")).collect();
    let join = format!("--join={}", join.join(","));
    let server = |n: usize| {
        let place = TestEnv::new();
        let mut args = issuer_args(&place, &vault, TOKEN);
        args.extend([
            "--bootstrap-expect=3".to_owned(),
            join.clone(),
            format!("--name=s{}", n + 1),
            format!("--serf=127.0.0.1:{}", ports[n]),
            format!("--token-file={}", place.write("token", &secret)),
            IGNORE_PRESSURE.to_owned(),
        ]);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        Server::with_args_in(place, &args)
    };
    let mut servers = start_all((0..3).map(server).collect());
    until("all to vote", || (voters(&servers[0]) == 3).then_some(()));
    let statuses: Vec<Value> = servers.iter().map(status).collect();
    for one in &statuses {
        assert_eq!(one["root"], vault.pin(0).as_str(), "{one}");
        assert_eq!(one["cluster"], statuses[0]["cluster"], "{one}");
    }
    assert_eq!(issued_counts(&vault).len(), 3);
    assert_job_runs(&servers[2]);
    // Restart all servers while Vault is down. They already have their certificates.
    servers.iter_mut().for_each(Server::kill);
    vault.stop_listening();
    let servers = start_all(servers);
    until("all to vote", || (voters(&servers[1]) == 3).then_some(()));
    assert_job_runs(&servers[0]);
    for server in &servers {
        server.place.assert_no_panic();
    }
}

/// The certificate issuer is independent of the store backend.
#[test]
#[long]
#[needs(etcd)]
fn vault_works_with_the_etcd_backend() {
    let vault = FakeVault::start(TOKEN);
    let etcd = Etcd::start(&[]);
    let store = ["--store=etcd", &format!("--etcd-endpoints={}", etcd.url)];
    let mut first = Server::with_args(&["--bootstrap", "--name=s1", LOOPBACK, IGNORE_PRESSURE]);
    let server_args = issuer_args(&first.place, &vault, TOKEN);
    let args = |server_args: &[String]| -> Vec<String> {
        let store = store.iter().map(|s| (*s).to_owned());
        server_args.iter().cloned().chain(store).collect()
    };
    let started = start(&mut first, &args(&server_args));
    assert!(started.is_ok(), "{started:?}");
    let (text, address) = token(&first, &["--role=server"]);
    let join = format!("--join={address}");
    let mut second = Server::with_args(&["--name=s2", &join, LOOPBACK, IGNORE_PRESSURE]);
    let mut server_args = issuer_args(&second.place, &vault, TOKEN);
    server_args.push(format!(
        "--token-file={}",
        second.place.write("token", text)
    ));
    let started = start(&mut second, &args(&server_args));
    assert!(started.is_ok(), "{started:?}");
    let worker = Worker::joined(&first, "w1", &[IGNORE_PRESSURE]);
    assert_eq!(issued_counts(&vault).len(), 3);
    assert_job_runs(&second);
    // The next leader also uses Vault and can admit members.
    first.kill();
    until_within(Duration::from_secs(30), "the other to lead", || {
        (leader(&second).as_deref() == Some("s2")).then_some(())
    });
    assert_job_runs(&second);
    let late = Worker::joined(&second, "w2", &[IGNORE_PRESSURE]);
    assert_eq!(issued_counts(&vault).len(), 4);
    for place in [&first.place, &second.place, &worker.place, &late.place] {
        place.assert_no_panic();
    }
}

/// The TLS API uses the server's own certificate, so clients pin that key instead of the root.
#[test]
fn the_api_is_pinned_by_the_key_of_the_server() {
    let vault = FakeVault::start(TOKEN);
    let place = TestEnv::new();
    let mut command = place.command("prismd");
    command.args([
        "--bootstrap",
        "--name=s1",
        "--api=https://127.0.0.1:0",
        IGNORE_PRESSURE,
    ]);
    command.arg("--data-dir").arg(place.data());
    command.args(issuer_args(&place, &vault, TOKEN));
    let running = place.launch(command);
    until("prismd to be ready", || {
        running
            .stdout()
            .contains("is ready: https://")
            .then_some(())
    });
    let info = place.ctl(&["ca", "status"]).expect(0).stdout;
    let pinned = info.lines().find_map(|l| l.split("its own key: ").nth(1));
    let pinned = pinned.expect("a pin").trim().to_owned();
    let contexts = place.path().join("config/prism/contexts.toml");
    let contexts = std::fs::read_to_string(contexts).expect("a context");
    assert_contains!(contexts, &pinned);
    assert_ne!(pinned, vault.pin(0));
    let value = |key: &str| {
        let line = contexts
            .lines()
            .find(|l| l.starts_with(key))
            .expect("there");
        line.split('"').nth(1).expect("a text").to_owned()
    };
    let other = pinned.replace(|c: char| c.is_ascii_digit(), "0");
    let api = value("api");
    let args = ["context", "add", "x", "--api", &api, "--pin", &other];
    place.ctl_with(value("token").as_bytes(), &args).expect(0);
    let wrong = place.ctl(&["--context", "x", "info"]);
    assert_contains!(wrong.stderr, "PRISM-C009");
}
