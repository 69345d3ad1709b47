//! Tests that running work survives a `prismd` crash and that a requested shutdown leaves nothing behind.

use std::time::Duration;

use prism_e2e::{Leftovers, Server, until};
use prism_test_kit::{assert_contains, every_test, long};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

every_test!(also_as_user);

#[test]
fn a_task_and_a_sandbox_outlive_prismd() {
    let mut server = Server::start();
    let resources = json!({"cpu": "100m", "memory": "32Mi"});
    let sandbox = json!({"name": "survivor", "resources": resources});
    server.api().post("/api/v1/sandboxes", &sandbox).expect(201);
    let write = [
        "sandbox",
        "exec",
        "survivor",
        "--",
        "sh",
        "-c",
        "echo kept > /work/state",
    ];
    server.ctl(&write).expect(0);
    let command =
        "echo begun; i=0; while [ $i -lt 40 ]; do sleep 0.1; i=$((i+1)); done; echo ended";
    let id = server.submit(
        &json!({"job": "survivor", "command": ["sh", "-c", command], "resources": resources}),
    );
    until("its first output", || {
        let response = server.api().get(&format!("/api/v1/jobs/{id}/logs?task=0"));
        (response.status == 200 && response.text() == "begun\n").then_some(())
    });
    server.kill();
    server.restart();
    let view = server.finished(&id);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let result = &server.results(&id)[0];
    assert_eq!(result["attempt"], 1, "it was not run again: {result}");
    let logs = server
        .api()
        .get(&format!("/api/v1/jobs/{id}/logs?task=0"))
        .expect(200)
        .text();
    assert_eq!(logs, "begun\nended\n");
    let read = server
        .ctl(&["sandbox", "exec", "survivor", "--", "cat", "/work/state"])
        .expect(0);
    assert_eq!(read.stdout, "kept\n");
}

/// The worker starts only once the supervisor responds, which this test delays beyond the node lease.
#[test]
#[long]
fn a_slow_restart_does_not_rerun_tasks() {
    let mut server = Server::start();
    let resources = json!({"cpu": "100m", "memory": "32Mi"});
    let command = "echo begun; sleep 22";
    let id = server
        .submit(&json!({"job": "slow", "command": ["sh", "-c", command], "resources": resources}));
    let logs = format!("/api/v1/jobs/{id}/logs?task=0");
    until("its first output", || {
        (server.api().get(&logs).text() == "begun\n").then_some(())
    });
    server.kill();
    let supervisor = prism_e2e::supervisor(&server.place.data()).expect("it lives on");
    let supervisor = i32::try_from(supervisor.pid).expect("a process id fits");
    let supervisor = Pid::from_raw(supervisor).expect("it has a number");
    kill_process(supervisor, Signal::STOP).expect("it is there");
    let resumer = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(20));
        kill_process(supervisor, Signal::CONT).expect("it is there");
    });
    server.restart();
    resumer.join().expect("it does not panic");
    let view = server.finished(&id);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let result = &server.results(&id)[0];
    assert_eq!(result["attempt"], 1, "it was not run again: {result}");
}

#[test]
#[long]
fn job_wait_survives_a_server_restart() {
    let mut server = Server::with_args(&["--bootstrap"]);
    server.restart();
    let api = server.api().address.clone();
    let resources = json!({"cpu": "100m", "memory": "32Mi"});
    let id = server.submit(&json!({"job": "long", "command": "sleep 4", "resources": resources}));
    let waiting = server.place.start("prismctl", &["job", "wait", &id]);
    // The CLI only reconnects to a server that it has reached before.
    until("it waits", || waiting.stderr().contains("/1").then_some(()));
    let token = server.ctl(&["token", "ls", "-o", "json"]).expect(0).stdout;
    server.stop().expect(0);
    let started = server.try_start(&[&format!("--api={api}")], &[]);
    assert!(started.is_ok(), "it starts again at its place");
    waiting.wait(prism_e2e::TIMEOUT).expect(0);
    let tokens_after = server.ctl(&["token", "ls", "-o", "json"]).expect(0).stdout;
    assert_eq!(tokens_after, token);
}

#[test]
fn graceful_shutdown_leaks_nothing() {
    let mut server = Server::start();
    let resources = json!({"cpu": "100m", "memory": "32Mi"});
    let id = server
        .submit(&json!({"job": "some", "command": ["true"], "array": 20, "resources": resources}));
    server.finished(&id);
    let view = server
        .api()
        .post("/api/v1/sandboxes", &json!({"resources": resources}))
        .expect(201)
        .json();
    let path = format!("/api/v1/sandboxes/{}", view["id"].as_str().expect("an id"));
    server
        .api()
        .post(&format!("{path}/exec"), &json!({"argv": ["sleep", "600"]}));
    let mut leftovers = Leftovers::default();
    leftovers.record(&server.place);
    assert!(server.api().delete(&path).status < 300);
    until("the sandbox to be gone", || {
        let view = server.api().get(&path).json();
        (view["status"] == "STOPPED").then_some(())
    });
    server.stop().expect(0);
    leftovers.assert_none(&server.place);
    server.place.assert_no_panic();
}

/// A caller may stop the server as soon as it reports being ready.
#[test]
#[long]
fn shutdown_immediately_after_startup_is_clean() {
    for _ in 0..8 {
        let mut server = Server::start();
        server.stop().expect(0);
    }
}

/// Runs `prismd end` on a data directory.
fn run_end(server: &Server, data: &std::path::Path) -> prism_e2e::Output {
    let data = format!("--data-dir={}", data.display());
    let process = server.place.start("prismd", &["end", &data]);
    process.wait(prism_e2e::TIMEOUT)
}

#[test]
fn prismd_end_stops_the_work_of_a_stopped_server() {
    let mut server = Server::with_args(&["--bootstrap"]);
    server.restart();
    server.sandbox();
    let data = server.place.data();
    let error = run_end(&server, &data).expect(1).stderr;
    assert_contains!(error, "is running");
    let error = run_end(&server, &data.join("none")).expect(1).stderr;
    assert_contains!(error, "is not the data directory of a server");
    let parent = server.place.path().join("above");
    std::fs::create_dir(&parent).expect("it is new");
    std::os::unix::fs::symlink(&data, parent.join("server")).expect("it is new");
    let error = run_end(&server, &parent).expect(2).stderr;
    assert_contains!(error, "choose the intended directory");
    server.stop().expect(0);
    let stdout = run_end(&server, &data).expect(0).stdout;
    assert_eq!(stdout, "tasks and sandboxes stopped: 1\n");
}

/// Idle state left by `prismctl run` must not make `prismd end` overlook a running server.
#[test]
#[long]
fn prismd_end_reports_a_running_server_despite_earlier_local_runs() {
    let place = prism_e2e::TestEnv::new();
    let job = prism_e2e::TestEnv::repo("examples/hello-job/job.yaml");
    place.ctl(&["run", &job]).expect(0);
    let server = place.start("prismd", &["--bootstrap", "--api=127.0.0.1:0"]);
    until("the server", || {
        server.stdout().contains("is ready").then_some(())
    });
    let error = place.start("prismd", &["end"]).wait(prism_e2e::TIMEOUT);
    assert!(error.expect(1).stderr.contains("is running"));
    server.signal(Signal::TERM);
    server.wait(prism_e2e::TIMEOUT).expect(0);
}

#[test]
fn a_second_server_does_not_change_the_current_context() {
    let mut first = Server::with_args(&["--bootstrap"]);
    first.restart();
    let node = |server: &Server| {
        let list = server.ctl(&["node", "ls", "-o", "json"]).expect(0).stdout;
        let list: serde_json::Value = serde_json::from_str(&list).expect("it is JSON");
        list["items"][0]["id"]
            .as_str()
            .or(list[0]["id"].as_str())
            .map(str::to_owned)
    };
    let first_node = node(&first);
    assert!(first_node.is_some());
    let other = first.place.path().join("other").display().to_string();
    let second = ["--bootstrap", "--api=127.0.0.1:0", "--data-dir", &other];
    let second = first.place.start("prismd", &second);
    let context = until("the second server", || {
        let stdout = second.stdout();
        let (_, name) = stdout.split_once("prismctl --context ")?;
        Some(name.lines().next()?.to_owned())
    });
    assert_eq!(node(&first), first_node);
    first.ctl(&["--context", &context, "info"]).expect(0);
}

#[test]
#[long]
fn a_restart_replaces_a_supervisor_that_runs_nothing() {
    let mut server = Server::with_args(&["--bootstrap", "--serf=127.0.0.1:0"]);
    server.restart();
    let old = prism_e2e::supervisor(&server.place.data()).expect("a supervisor");
    server.stop();
    assert!(old.is_alive());
    server.restart();
    until("its end", || (!old.is_alive()).then_some(()));
    server.ctl(&["run", "--", "true"]).expect(0);
}
