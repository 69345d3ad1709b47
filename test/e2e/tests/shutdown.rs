//! Tests that running work survives a `prismd` crash and that a requested shutdown leaves nothing behind.

use std::time::Duration;

use prism_e2e::{Leftovers, Server, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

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
        let answer = server.api().get(&format!("/api/v1/jobs/{id}/logs?task=0"));
        (answer.status == 200 && answer.text() == "begun\n").then_some(())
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

/// Its worker opens only when the supervisor has answered, which takes longer than the lease of a node here.
#[test]
fn a_task_is_not_run_again_because_the_start_takes_long() {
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
    let answers = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(20));
        kill_process(supervisor, Signal::CONT).expect("it is there");
    });
    server.restart();
    answers.join().expect("it does not panic");
    let view = server.finished(&id);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    let result = &server.results(&id)[0];
    assert_eq!(result["attempt"], 1, "it was not run again: {result}");
}

#[test]
fn who_waits_for_a_job_goes_on_waiting_through_a_restart() {
    let mut server = Server::started_as(&["--bootstrap"]);
    server.restart();
    let api = server.api().address.clone();
    let resources = json!({"cpu": "100m", "memory": "32Mi"});
    let id = server.submit(&json!({"job": "long", "command": "sleep 4", "resources": resources}));
    let waiting = server.place.start("prismctl", &["job", "wait", &id]);
    // A server that was never reached is not waited for.
    until("it waits", || waiting.stderr().contains("/1").then_some(()));
    let token = server.ctl(&["token", "ls", "-o", "json"]).expect(0).stdout;
    server.stop().expect(0);
    let started = server.try_start(&[&format!("--api={api}")], &[]);
    assert!(started.is_ok(), "it starts again at its place");
    waiting.wait(prism_e2e::LIMIT).expect(0);
    let kept = server.ctl(&["token", "ls", "-o", "json"]).expect(0).stdout;
    assert_eq!(kept, token);
}

#[test]
fn nothing_is_left_after_prismd_was_told_to_end() {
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
    leftovers.note(&server.place);
    assert!(server.api().delete(&path).status < 300);
    until("the sandbox to be gone", || {
        let view = server.api().get(&path).json();
        (view["status"] == "STOPPED").then_some(())
    });
    server.stop().expect(0);
    leftovers.assert_none(&server.place);
    server.place.assert_no_panic();
}

/// Whoever hears that it is ready may end it that very moment.
#[test]
fn one_that_is_ended_the_moment_it_is_ready_ends_in_order() {
    for _ in 0..8 {
        let mut server = Server::start();
        server.stop().expect(0);
    }
}

/// `prismd end` of a directory.
fn end(server: &Server, data: &std::path::Path) -> prism_e2e::Output {
    let data = format!("--data-dir={}", data.display());
    let ending = server.place.start("prismd", &["end", &data]);
    ending.wait(prism_e2e::LIMIT)
}

#[test]
fn work_of_a_stopped_server_is_ended_where_its_data_is() {
    let mut server = Server::started_as(&["--bootstrap"]);
    server.restart();
    server.sandbox();
    let data = server.place.data();
    let refused = end(&server, &data).expect(1).stderr;
    assert!(refused.contains("is running"), "{refused}");
    let refused = end(&server, &data.join("none")).expect(1).stderr;
    assert!(
        refused.contains("is not the data directory of a server"),
        "{refused}"
    );
    let above = server.place.path().join("above");
    std::fs::create_dir(&above).expect("it is new");
    std::os::unix::fs::symlink(&data, above.join("server")).expect("it is new");
    let refused = end(&server, &above).expect(2).stderr;
    assert!(
        refused.contains("choose the intended directory"),
        "{refused}"
    );
    server.stop().expect(0);
    let ended = end(&server, &data).expect(0).stdout;
    assert_eq!(ended, "tasks and sandboxes stopped: 1\n");
}

/// What `prismctl run` keeps beside it has nothing to end, and is no reason to say that nothing runs.
#[test]
fn a_server_that_runs_is_told_of_where_runs_were_before() {
    let place = prism_e2e::Place::new();
    let job = prism_e2e::Place::repo("examples/hello-job/job.yaml");
    place.ctl(&["run", &job]).expect(0);
    let server = place.start("prismd", &["--bootstrap", "--api=127.0.0.1:0"]);
    until("the server", || {
        server.stdout().contains("is ready").then_some(())
    });
    let refused = place.start("prismd", &["end"]).wait(prism_e2e::LIMIT);
    assert!(refused.expect(1).stderr.contains("is running"));
    server.signal(Signal::TERM);
    server.wait(prism_e2e::LIMIT).expect(0);
}

#[test]
fn a_second_server_leaves_prismctl_with_the_first() {
    let mut first = Server::started_as(&["--bootstrap"]);
    first.restart();
    let node = |server: &Server| {
        let list = server.ctl(&["node", "ls", "-o", "json"]).expect(0).stdout;
        let list: serde_json::Value = serde_json::from_str(&list).expect("it is JSON");
        list["items"][0]["id"]
            .as_str()
            .or(list[0]["id"].as_str())
            .map(str::to_owned)
    };
    let own = node(&first);
    assert!(own.is_some());
    let other = first.place.path().join("other").display().to_string();
    let second = ["--bootstrap", "--api=127.0.0.1:0", "--data-dir", &other];
    let second = first.place.start("prismd", &second);
    let named = until("the second server", || {
        let said = second.stdout();
        let (_, name) = said.split_once("prismctl --context ")?;
        Some(name.lines().next()?.to_owned())
    });
    assert_eq!(node(&first), own);
    first.ctl(&["--context", &named, "info"]).expect(0);
}

#[test]
fn a_restart_replaces_a_supervisor_that_runs_nothing() {
    let mut server = Server::started_as(&["--bootstrap", "--serf=127.0.0.1:0"]);
    server.restart();
    let old = prism_e2e::supervisor(&server.place.data()).expect("a supervisor");
    server.stop();
    assert!(old.is_alive());
    server.restart();
    until("its end", || (!old.is_alive()).then_some(()));
    server.ctl(&["run", "--", "true"]).expect(0);
}
