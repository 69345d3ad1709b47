//! Recovery from a lost majority, and backup and restore. The commands report what is kept, what is lost and what to do next.

use std::collections::BTreeMap;
use std::path::Path;

use prism_e2e::cluster::{self, LOOPBACK, Worker, bootstrap_server, peers, voters};
use prism_e2e::{Output, Server, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::{Value, json};

every_test!(group(cluster));

/// Joins another server on a fixed port, so that its peers can reach it after a restart.
fn joined(first: &Server, name: &str) -> Server {
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let serf = format!("--serf={}", free.local_addr().expect("it has one"));
    drop(free);
    cluster::joined(first, name, &[&serf])
}

fn three_servers() -> BTreeMap<&'static str, Server> {
    let first = bootstrap_server("s1", &[LOOPBACK]);
    let (second, third) = (joined(&first, "s2"), joined(&first, "s3"));
    until("all to vote", || {
        let caught_up = |p: &&Value| p["voter"] == true && p["behind"].as_u64() == Some(0);
        (peers(&first).iter().filter(caught_up).count() == 3).then_some(())
    });
    [("s1", first), ("s2", second), ("s3", third)].into()
}

fn small_job(name: &str, tasks: u32, script: &str) -> Value {
    json!({
        "job": name, "array": tasks, "resources": {"cpu": "100m", "memory": "32Mi"}, "retries": 5,
        "command": ["sh", "-c", script],
    })
}

/// Asserts that the output contains these parts in order. `…` separates them.
#[track_caller]
fn assert_shows(parts: &str, output: &str) {
    let mut rest = output;
    for part in parts.split('…') {
        let found = rest.split_once(part);
        rest = found
            .unwrap_or_else(|| panic!("no {part:?} in:\n{output}"))
            .1;
    }
}

fn recover(server: &Server, yes: bool) -> Output {
    let data = server.place.data();
    let data = data.to_str().expect("a path");
    let mut args = vec!["server", "recover", "--data-dir", data];
    args.extend(yes.then_some("--yes"));
    server.ctl(&args)
}

#[test]
#[long]
fn a_lone_survivor_recovers_and_rejects_returning_servers() {
    let mut servers = three_servers();
    let worker = Worker::joined(&servers["s1"], "w1", &[]);
    let done = servers["s1"].submit(&small_job("done", 20, "echo done"));
    servers["s1"].finished(&done);
    // Run the long job on the worker, which none of the following failures affects.
    for name in ["s1", "s2", "s3"] {
        servers["s1"].ctl(&["node", "cordon", name]).expect(0);
    }
    let long = servers["s1"].submit(&small_job("long", 1, "sleep 20; echo done"));
    until("it to run", || {
        let view = servers["s1"]
            .api()
            .get(&format!("/api/v1/jobs/{long}"))
            .json();
        (view["counts"]["running"] == 1).then_some(())
    });
    until("all to have everything", || {
        let caught_up = |p: &Value| p["behind"].as_u64() == Some(0);
        let all = peers(&servers["s1"]);
        (all.len() == 3 && all.iter().all(caught_up)).then_some(())
    });
    let mut third = servers.remove("s3").expect("there");
    let refused = recover(&third, true).expect(1);
    assert_shows("in use by process", &refused.stderr);
    // The other two briefly continue without s3, so recovering from s3 loses what they acknowledge
    // meanwhile. Then both are killed, and one returns later.
    third.kill();
    until("the other two to go on", || {
        (servers["s1"].api().get("/api/v1/cluster").status == 200).then_some(())
    });
    let unseen = servers["s1"].submit(&small_job("unseen", 1, "true"));
    let mut first = servers.remove("s1").expect("there");
    let mut second = servers.remove("s2").expect("there");
    first.kill();
    second.kill();
    let preview = recover(&third, false).expect(2);
    assert_shows(
        "server s3 (number 3)…directory…last entry…committed…2 jobs, …active sandboxes: 0…loses…\
         behind s1 (number 1, …behind s2 (number 2, …Keep the other servers stopped…\
         nothing was changed…--yes",
        &(preview.stdout.clone() + &preview.stderr),
    );
    let recovered = recover(&third, true).expect(0);
    assert_shows(
        "server s3 …only server…join-token --role server",
        &recovered.stderr,
    );
    let again = recover(&third, true).expect(1);
    assert_contains!(again.stderr, "is already the only server of cluster");
    third.restart();
    until("it to lead alone", || {
        let all = peers(&third);
        (all.len() == 1 && all[0]["leader"] == true).then_some(())
    });
    assert_eq!(third.finished(&done)["status"], "COMPLETED");
    assert_eq!(third.results(&done).len(), 20);
    let lost = third.api().get(&format!("/api/v1/jobs/{unseen}"));
    assert_eq!(lost.status, 404, "{}", lost.text());
    assert_eq!(third.finished(&long)["status"], "COMPLETED");
    assert_eq!(third.results(&long)[0]["attempt"], 1, "it went on");
    let after = third.submit(&small_job("after", 8, "echo after"));
    assert_eq!(third.finished(&after)["status"], "COMPLETED");
    let fourth = check_old_server_rejected(second, &third);
    drop((fourth, worker, first));
    third.place.assert_no_panic();
}

/// Checks that a returning server learns of its removal and exits. Joins and returns a replacement
/// with an empty directory.
fn check_old_server_rejected(mut second: Server, third: &Server) -> Server {
    let output = match second.try_start(&[], &[]) {
        Err(output) => output,
        Ok(()) => second.wait_for_exit(),
    };
    let error = output
        .stderr
        .lines()
        .skip_while(|l| !l.starts_with("error:"));
    let error: Vec<&str> = error.collect();
    assert_shows(
        "was removed from cluster…join-token --role server…--token-file…PRISM-",
        &error.join("\n"),
    );
    assert_eq!(peers(third).len(), 1);
    let fourth = joined(third, "s4");
    until("both to vote", || (voters(third) == 2).then_some(()));
    fourth
}

#[test]
fn a_backup_under_load_is_restored_into_a_new_cluster() {
    let old = Server::start();
    let done = old.submit(&small_job("done", 50, "echo '{\"n\": 1}'"));
    old.finished(&done);
    old.ctl(&["namespace", "create", "team", "--cpu", "2"])
        .expect(0);
    let sandbox = old.sandbox();
    let load = old.submit(&small_job("load", 400, "sleep 0.05"));
    let file = old.place.work().join("cluster.prism");
    let path = file.to_str().expect("a path").to_owned();
    let summary = "backup of cluster …at revision …by Prism … records, ";
    let taken = old.ctl(&["backup", &path]).expect(0);
    assert_shows(summary, &taken.stdout);
    let mode = std::os::unix::fs::PermissionsExt::mode(
        &std::fs::metadata(&file).expect("it is there").permissions(),
    );
    assert_eq!(mode & 0o777, 0o600);
    let twice = old.ctl(&["backup", &path]).expect(2);
    assert_contains!(twice.stderr, "already exists");
    let checked = old.ctl(&["backup", "--check", &path]).expect(0);
    assert_shows(summary, &checked.stdout);
    let refused = old.ctl(&["restore", &path]).expect(1);
    assert_shows(
        "not empty: it has job done and 1 more, sandbox …namespace team;…nothing was changed…PRISM-",
        &refused.stderr,
    );
    let audit = old.ctl(&["events", "--kind", "audit"]).expect(0);
    assert_contains!(audit.stdout, "cluster_backup");
    let old_token = old.api().token.clone();
    old.finished(&load);

    let new = Server::start();
    check_invalid_backups(&new, &file);
    let restored = new.ctl(&["restore", &path]).expect(0);
    assert_shows(
        "restored the backup of cluster …2 jobs, … events…requeued tasks…were running: 1\n",
        &restored.stdout,
    );
    until("it to answer", || {
        (new.api().get("/api/v1/cluster").status == 200).then_some(())
    });
    assert_eq!(new.finished(&done)["status"], "COMPLETED");
    assert_eq!(new.results(&done).len(), 50);
    assert_eq!(new.finished(&load)["status"], "COMPLETED");
    assert_eq!(new.results(&load).len(), 400);
    let view = new
        .api()
        .get(&format!("/api/v1/sandboxes/{sandbox}"))
        .expect(200)
        .json();
    assert_eq!(view["status"], "FAILED", "{view}");
    assert!(view.to_string().contains("the restored backup"), "{view}");
    assert!(
        new.ctl(&["namespace", "ls"])
            .expect(0)
            .stdout
            .contains("team")
    );
    let old_client = new.api().with_token(old_token.as_deref());
    assert_eq!(
        old_client.get("/api/v1/jobs").status,
        401,
        "nobody comes in by a backup"
    );
    let verified = new.ctl(&["events", "--verify"]);
    verified.expect(0);
    let twice = new.ctl(&["restore", &path]).expect(1);
    assert_contains!(twice.stderr, "is not empty");
    new.place.assert_no_panic();
}

/// Checks that foreign or corrupted backup files are rejected with a reason and change nothing.
fn check_invalid_backups(server: &Server, backup: &Path) {
    let bytes = std::fs::read(backup).expect("it is there");
    let assert_rejected = |name: &str, content: &[u8], expected: &str| {
        let path = server.place.write(name, content);
        for args in [&["backup", "--check", &path][..], &["restore", &path]] {
            let out = server.ctl(args).expect(2);
            // A flipped bit in a length field looks like truncation.
            let is_truncated = expected == "damaged" && out.stderr.contains("truncated");
            assert!(
                is_truncated || out.stderr.contains(expected),
                "{name}: {}",
                out.stderr
            );
        }
        // The server validates the file independently of the CLI.
        let raw = [("content-type", "application/octet-stream")];
        if content.is_empty() {
            return;
        }
        let response = server
            .api()
            .send("POST", "/api/v1/cluster/restore", &raw, content);
        assert_eq!(response.status, 400, "{name}: {}", response.text());
        assert_contains!(response.text(), "nothing was changed");
    };
    assert_rejected("cut", &bytes[..bytes.len() / 2], "truncated");
    assert_rejected("foreign", b"\x7fELF, a program", "not a Prism backup");
    assert_rejected("empty", b"", "not a Prism backup");
    let mut newer = bytes.clone();
    newer[8] = 9;
    assert_rejected("newer", &newer, "format 9");
    for part in 1..8 {
        let mut flipped = bytes.clone();
        flipped[bytes.len() * part / 8] ^= 4;
        assert_rejected("flipped", &flipped, "damaged");
    }
    let jobs = server.api().get("/api/v1/jobs").expect(200).json();
    assert_eq!(jobs["items"].as_array().map(Vec::len), Some(0));
}

#[test]
#[long]
fn an_encrypted_backup_requires_its_passphrase() {
    let old = Server::start();
    let secret = json!({
        "job": "secret", "command": ["true"], "env": {"KEY": "canary-7a61"},
        "resources": {"cpu": "100m", "memory": "32Mi"},
    });
    let job = old.submit(&secret);
    old.finished(&job);
    let key = old.place.write("key", "a passphrase of many words\n");
    let short = old.place.write("short", "short\n");
    let path = old.place.work().join("sealed.prism");
    let path_arg = path.to_str().expect("a path");
    old.ctl(&["backup", path_arg, "--passphrase-file", &short])
        .expect(2);
    assert!(!path.exists());
    let taken = old
        .ctl(&["backup", path_arg, "--passphrase-file", &key])
        .expect(0);
    assert_contains!(taken.stdout, "encrypted");
    let bytes = std::fs::read(&path).expect("it is there");
    assert!(!bytes.windows(11).any(|w| w == b"canary-7a61"));
    let entries = std::fs::read_dir(old.place.work())
        .expect("a directory")
        .flatten();
    let temporary = entries
        .filter(|f| f.file_name().to_string_lossy().ends_with(".tmp"))
        .count();
    assert_eq!(temporary, 0);
    let new = Server::start();
    let without = new.ctl(&["restore", path_arg]).expect(2);
    assert_shows(
        "encrypted…nothing was changed…--passphrase-file FILE…PRISM-",
        &without.stderr,
    );
    let other = new.place.write("other", "quite another passphrase");
    let wrong = new
        .ctl(&["restore", path_arg, "--passphrase-file", &other])
        .expect(2);
    assert_contains!(wrong.stderr, "wrong passphrase");
    new.ctl(&["restore", path_arg, "--passphrase-file", &key])
        .expect(0);
    until("it to answer", || {
        (new.api().get("/api/v1/cluster").status == 200).then_some(())
    });
    assert_eq!(new.finished(&job)["status"], "COMPLETED");
}

#[test]
fn a_data_directory_with_a_newer_format_is_rejected() {
    let mut server = Server::start();
    server.kill();
    let format = server.place.data().join("format");
    std::fs::write(&format, "prism-data 6\n").expect("written");
    let error = server.try_start(&[], &[]).expect_err("newer").stderr;
    let error: Vec<&str> = error
        .lines()
        .skip_while(|l| !l.starts_with("error:"))
        .collect();
    assert_shows(
        "format 6, …up to 5; nothing was started or changed…version of prismd…PRISM-",
        &error.join("\n"),
    );
    // A directory that predates the format file still opens.
    std::fs::remove_file(&format).expect("it is there");
    server.restart();
    assert_eq!(
        std::fs::read_to_string(&format).expect("written"),
        "prism-data 5\n"
    );
}
