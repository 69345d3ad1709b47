//! Tests that an app's database is not discarded without consent, and that a new volume keeps it.

use prism_e2e::cluster::{LOOPBACK, Worker, bootstrap_server, joined, nodes, token, wait_healthy};
use prism_e2e::dashboard::Visitor;
use prism_e2e::{Server, until};
use prism_test_kit::long;
use serde_json::{Value, json};

/// Writes a row when it is told to stop, and leaves that row in the write-ahead log.
const PROGRAM: &str = "import os, signal, sqlite3
def stop(*_):
    db = sqlite3.connect('db.sqlite3', isolation_level=None)
    db.execute('create table if not exists notes (text)')
    db.execute('insert into notes values (?)', ['stop ' + os.environ['PRISM_REVISION']])
    os._exit(0)
signal.signal(signal.SIGTERM, stop)
open('/tmp/ready', 'w')
signal.pause()";
const QUERY: &str = "import sqlite3, sys
db = sqlite3.connect('db.sqlite3', isolation_level=None)
for sql in sys.argv[1:]: print(*(row[0] for row in db.execute(sql)), sep=',')";

/// An app that has written a database beside its code.
fn running_app(server: &Server) -> Value {
    let spec = app_without_database(server);
    create_database(server, "first");
    spec
}

fn create_database(server: &Server, row: &str) {
    let create = format!("create table notes as select '{row}' as text");
    query(server, "shop", &["pragma journal_mode=wal", &create]);
}

fn app_without_database(server: &Server) -> Value {
    let spec = json!({
        "workload": "shop",
        "labels": {"deploy/origin": "test"},
        "command": ["python3", "-c", PROGRAM],
        "health": {"command": ["test", "-e", "/tmp/ready"], "interval": "100ms",
            "start_interval": "100ms", "start_period": "2m"},
        "update": {"min_healthy": "1ms"},
    });
    apply(server, &spec, &[], 0);
    spec
}

fn apply(server: &Server, spec: &Value, flags: &[&str], status: i32) -> String {
    let file = server.place.write("app.yaml", spec.to_string());
    let args = [&["workload", "apply", &file], flags].concat();
    server.ctl(&args).expect(status).stderr
}

fn query(server: &Server, workload: &str, statements: &[&str]) -> String {
    let target = format!("workload/{workload}");
    let args = [&["exec", &target, "--", "python3", "-c", QUERY], statements].concat();
    server.ctl(&args).expect(0).stdout.trim().to_owned()
}

/// Waits until a condition names the database, or none does.
fn await_condition(server: &Server, is_named: bool) {
    until("the condition", || {
        let conditions = server.api().get("/api/v1/cluster").text();
        (conditions.contains("--volume /work/db.sqlite3") == is_named).then_some(())
    });
}

/// Runs a removal that needs consent, first without it.
fn assert_needs_consent(server: &Server, command: &[&str]) {
    let refusal = server.ctl(command).expect(1).stderr;
    assert!(refusal.contains("database /work/db.sqlite3"), "{refusal}");
    server
        .ctl(&[command, &["--accept-data-loss"]].concat())
        .expect(0);
}

fn file_volume() -> Value {
    json!([{"name": "db", "at": "/work/db.sqlite3", "file": true, "size": "8Mi", "keep": true}])
}

#[test]
fn a_refused_update_names_the_volume_that_survives_a_failed_rollout() {
    let server = Server::start();
    let mut spec = running_app(&server);
    let refusal = server
        .ctl(&["workload", "restart", "shop"])
        .expect(1)
        .stderr;
    let command = "prismctl deploy --name shop --no-build --volume /work/db.sqlite3";
    assert!(refusal.contains(command), "{refusal}");
    server.ctl(&["workload", "scale", "shop", "0"]).expect(1);

    spec["volumes"] = file_volume();
    let migrate = "insert into notes values ('hook')";
    spec["update"]["before"] = json!(["python3", "-c", QUERY, migrate, "not sql"]);
    apply(&server, &spec, &[], 1);
    let rows = query(&server, "shop", &["select * from notes"]);
    assert_eq!(rows, "first,stop 1,hook");

    let notes = server
        .ctl(&["workload", "restart", "shop"])
        .expect(0)
        .stderr;
    assert!(!notes.contains("outside volumes"), "{notes}");
}

#[test]
fn a_restart_keeps_a_database_that_the_old_replica_creates_as_it_stops() {
    let server = Server::start();
    let mut spec = app_without_database(&server);
    let error = server.ctl(&["workload", "restart", "shop"]).expect(1);
    assert!(
        error.stderr.contains("--volume /work/db.sqlite3"),
        "{}",
        error.stderr
    );
    apply(&server, &spec, &[], 1);
    server.ctl(&["workload", "start", "shop"]).expect(0);
    spec["volumes"] = file_volume();
    // The replica that ran meanwhile creates a second database as it stops.
    let error = apply(&server, &spec, &[], 1);
    assert!(error.contains("volume db cannot take it"), "{error}");
    assert_eq!(query(&server, "shop", &["select * from notes"]), "stop 1");
    await_condition(&server, false);
}

#[test]
fn a_volume_gets_the_final_database_after_a_crash_of_the_daemon() {
    let mut server = Server::start();
    let mut spec = running_app(&server);
    server.ctl(&["workload", "stop", "shop"]).expect(0);
    spec["volumes"] = file_volume();
    // The stopped replica is not replaced yet, so the volume is only reserved for its files.
    apply(&server, &spec, &[], 0);
    server.kill();
    server.restart();
    until("the app to start", || {
        let started = server.ctl(&["workload", "start", "shop"]);
        started.stdout.contains("1/1 ready").then_some(())
    });
    let rows = query(&server, "shop", &["select * from notes"]);
    assert_eq!(rows, "first,stop 1");
}

#[test]
fn a_new_volume_is_created_on_the_node_of_the_database() {
    let server = Server::start_with(&[LOOPBACK]);
    let own = nodes(&server)[0]["name"].clone();
    let own = own.as_str().expect("a name");
    let (secret, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &secret, &[]);
    server.ctl(&["node", "cordon", own]).expect(0);
    let mut spec = running_app(&server);
    server.ctl(&["node", "uncordon", own]).expect(0);
    spec["volumes"] = file_volume();
    apply(&server, &spec, &[], 0);
    let volumes = server.ctl(&["volume", "ls"]).expect(0).stdout;
    assert!(volumes.contains("w1"), "{volumes}");
    let rows = query(&server, "shop", &["select * from notes"]);
    assert_eq!(rows, "first,stop 1");
}

#[test]
fn a_drain_needs_consent_for_a_database_and_names_other_files() {
    let server = Server::start();
    running_app(&server);
    let write = ["exec", "workload/shop", "--", "sh", "-c", "echo x > upload"];
    server.ctl(&write).expect(0);
    let node = nodes(&server)[0]["name"].clone();
    let drain = ["node", "drain", node.as_str().expect("a name"), "--detach"];
    for flags in [&[][..], &["--move-volumes"]] {
        let refusal = server.ctl(&[&drain, flags].concat()).expect(1).stderr;
        assert!(refusal.contains("--volume /work/db.sqlite3"), "{refusal}");
    }
    let accepted = [&drain[..], &["--accept-data-loss"]].concat();
    let notes = server.ctl(&accepted).expect(0).stderr;
    assert!(notes.contains("database /work/db.sqlite3"), "{notes}");
    assert_eq!(notes.matches("/work/upload").count(), 1, "{notes}");
}

#[test]
fn a_drain_fails_if_the_replica_creates_a_database_as_it_stops() {
    let server = Server::start();
    app_without_database(&server);
    let node = nodes(&server)[0]["name"].clone();
    let drain = [
        "node",
        "drain",
        node.as_str().expect("a name"),
        "--deadline=1s",
    ];
    let error = server.ctl(&drain).expect(1).stderr;
    assert!(error.contains("runs without a database"), "{error}");
}

#[test]
fn removing_an_app_with_a_database_needs_consent_or_volumes() {
    let server = Server::start();
    for flag in ["--accept-data-loss", "--volumes"] {
        running_app(&server);
        let refusal = server.ctl(&["workload", "rm", "shop"]).expect(1).stderr;
        assert!(refusal.contains("--volume /work/db.sqlite3"), "{refusal}");
        let notes = server
            .ctl(&["workload", "rm", "shop", flag])
            .expect(0)
            .stderr;
        assert!(notes.contains("database /work/db.sqlite3"), "{notes}");
    }
}

#[test]
fn the_dashboard_asks_before_it_discards_a_database() {
    let server = Server::start();
    running_app(&server);
    let (visitor, node) = (
        Visitor::log_in(server.api()),
        nodes(&server)[0]["name"].clone(),
    );
    let drain = format!("/ui/nodes/{}/drain", node.as_str().expect("a name"));
    let page = visitor.post(&drain, "minutes=7").expect(409).text();
    assert!(page.contains("--volume /work/db.sqlite3"), "{page}");
    assert!(page.contains(r#"name="minutes" value="7""#), "{page}");
    let delete = "/ui/workloads/shop/delete";
    visitor.post(delete, "").expect(409);
    for path in [&drain, delete] {
        visitor.post(path, "accept_data_loss=true").expect(303);
    }
}

#[test]
#[long]
fn an_app_scales_to_zero_only_without_a_database() {
    let server = Server::start();
    let mut spec = running_app(&server);
    let idle_queue = json!({"job": "absent", "per_replica": 1});
    spec["scale"] = json!({"min": 0, "max": 1, "queue": idle_queue, "cooldown": "1s"});
    apply(&server, &spec, &[], 0);
    await_condition(&server, true);
    assert_eq!(query(&server, "shop", &["select * from notes"]), "first");
    let remove = ["exec", "workload/shop", "--", "sh", "-c", "rm db.sqlite3*"];
    server.ctl(&remove).expect(0);
    until("the app to scale to zero", || {
        let workload = server.api().get("/api/v1/workloads/shop").json();
        (workload["replicas"] == 0).then_some(())
    });
}

const SHORT_LEASE: &str = "--node-lease=6s";

/// The app fails over while node w1 is offline. Its old replica creates a database as it stops,
/// after w1 has returned.
fn fail_over() -> (Server, Worker, Value) {
    let server = Server::start_with(&[LOOPBACK, "--name=s1", SHORT_LEASE]);
    let (secret, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &secret, &[SHORT_LEASE]);
    server.ctl(&["node", "cordon", "s1"]).expect(0);
    let spec = app_without_database(&server);
    server.ctl(&["node", "uncordon", "s1"]).expect(0);
    worker.kill();
    until("the failover", || {
        let all = server
            .api()
            .get("/api/v1/workloads/shop/instances?state=STOPPED")
            .json();
        all["items"].get(0).map(drop)
    });
    worker.launch(&address, None, &[SHORT_LEASE]);
    await_condition(&server, true);
    (server, worker, spec)
}

#[test]
#[long]
fn a_volume_gets_the_database_that_a_failover_left_behind() {
    let (server, _worker, mut spec) = fail_over();
    spec["volumes"] = file_volume();
    // The replica that ran meanwhile creates a second database as it stops.
    let error = apply(&server, &spec, &[], 1);
    assert!(error.contains("volume db cannot take it"), "{error}");
    assert_eq!(query(&server, "shop", &["select * from notes"]), "stop 1");
    await_condition(&server, false);
}

#[test]
#[long]
fn discarding_the_database_that_a_failover_left_behind_needs_consent() {
    let (server, _worker, _) = fail_over();
    assert_needs_consent(&server, &["workload", "restart", "shop"]);
    await_condition(&server, false);
}

/// Leaves a stopped app's database on the only node that is not `other`.
fn stop_app_away_from(server: &Server, other: &str) {
    server.ctl(&["node", "cordon", other]).expect(0);
    running_app(server);
    server.ctl(&["workload", "stop", "shop"]).expect(0);
}

#[test]
fn removing_a_node_with_a_database_needs_consent() {
    let server = Server::start_with(&[LOOPBACK, "--name=s1"]);
    let _worker = Worker::joined(&server, "w1", &[]);
    stop_app_away_from(&server, "s1");
    assert_needs_consent(&server, &["node", "rm", "w1"]);
}

#[test]
#[long]
fn removing_a_server_with_a_database_needs_consent() {
    let first = bootstrap_server("s1", &[LOOPBACK]);
    let _second = joined(&first, "s2", &[LOOPBACK]);
    wait_healthy(&first, "s2");
    stop_app_away_from(&first, "s1");
    assert_needs_consent(&first, &["peer", "rm", "s2"]);
}
