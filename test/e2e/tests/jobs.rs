//! Tests that jobs follow their specs and that the CLI and API report a reason for every failure.

use prism_e2e::{Server, SharedServer, TestEnv, until};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::{Value, json};

every_test!(also_as_user);

static SERVER: SharedServer = SharedServer::new();

const SMALL: &str = "{\"cpu\": \"100m\", \"memory\": \"32Mi\"}";

/// Builds a job of small tasks. `extra` adds or replaces fields.
fn job(name: &str, command: &str, extra: Value) -> Value {
    let mut spec = json!({
        "job": name,
        "command": ["sh", "-c", command],
        "resources": serde_json::from_str::<Value>(SMALL).expect("it is JSON"),
    });
    for (key, value) in extra.as_object().expect("a table") {
        spec[key] = value.clone();
    }
    spec
}

fn only_result(server: &Server, spec: &Value) -> Value {
    let id = server.submit(spec);
    server.finished(&id);
    let mut results = server.results(&id);
    assert_eq!(results.len(), 1, "{results:?}");
    results.remove(0)
}

fn view(server: &Server, id: &str) -> Value {
    server
        .api()
        .get(&format!("/api/v1/jobs/{id}"))
        .expect(200)
        .json()
}

#[test]
fn the_hello_job_says_hello_from_every_task() {
    let server = SERVER.get();
    let file = TestEnv::repo("examples/hello-job/job.yaml");
    let view = server
        .ctl(&["job", "submit", &file, "--wait", "-o", "json"])
        .expect(0)
        .json();
    let id = view["id"].as_str().expect("a job has an id");
    for index in 0..8 {
        let logs = server
            .ctl(&["job", "logs", id, "--task", &index.to_string()])
            .expect(0);
        assert_eq!(logs.stdout, format!("hello from task {index} of 8\n"));
    }
    assert_eq!(server.finished(id)["counts"]["completed"], 8);
}

#[test]
#[long]
fn a_map_job_gives_a_result_for_every_line_of_its_file() {
    let place = TestEnv::new();
    let out = place
        .ctl(&[
            "run",
            &TestEnv::repo("examples/map-job/job.yaml"),
            "-o",
            "json",
        ])
        .expect(0);
    assert_contains!(out.stdout, "Ishmael");
}

#[test]
fn each_task_in_a_task_list_has_its_own_command_and_environment() {
    let server = SERVER.get();
    let id = server.submit(&json!({
        "job": "listed",
        "command": ["sh", "-c", "echo \"{\\\"who\\\": \\\"$WHO\\\"}\""],
        "env": {"WHO": "all"},
        "resources": {"cpu": "100m", "memory": "32Mi"},
        "tasks": [{"name": "one"}, {"name": "two", "env": {"WHO": "two"}}, {"command": ["echo", "{\"who\": \"three\"}"]}],
    }));
    assert_eq!(server.finished(&id)["status"], "COMPLETED");
    let who: Vec<Value> = server
        .results(&id)
        .iter()
        .map(|r| r["result"]["who"].clone())
        .collect();
    assert_eq!(who, ["all", "two", "three"]);
}

#[test]
#[long]
fn a_failing_task_is_retried_up_to_the_limit() {
    let server = SERVER.get();
    let extra = json!({"retries": 2, "backoff": {"initial": "10ms", "max": "20ms"}});
    let result = only_result(&server, &job("retried", "exit 4", extra.clone()));
    assert_eq!(result["status"], "FAILED");
    assert_eq!(result["attempt"], 3, "{result}");
    assert_eq!(result["exit_code"], 4);
    assert_eq!(result["reason"], "exit_code");
    let result = only_result(
        &server,
        &job("second-luck", "test $PRISM_TASK_ATTEMPT = 2", extra),
    );
    assert_eq!(result["status"], "COMPLETED");
    assert_eq!(result["attempt"], 2, "{result}");
}

#[test]
#[long]
fn each_way_to_fail_has_its_own_reason() {
    let server = SERVER.get();
    let python = "exec python3 -c 'x = bytearray(1 << 28); print(len(x))'";
    for (name, command, extra, reason) in [
        ("signalled", "kill -KILL $$", json!({}), "signal"),
        (
            "too-long",
            "exec sleep 600",
            json!({"timeout": "300ms"}),
            "timeout",
        ),
        ("too-much", python, json!({}), "out_of_memory"),
    ] {
        let result = only_result(&server, &job(name, command, extra));
        assert_eq!(result["reason"], reason, "{name}: {result}");
        assert_eq!(result["status"], "FAILED", "{name}: {result}");
        assert!(
            result["message"].as_str().is_some_and(|m| !m.is_empty()),
            "{name}: {result}"
        );
    }
    let mut spec = job("no-such", "", json!({}));
    spec["command"] = json!(["/no/such/program"]);
    let result = only_result(&server, &spec);
    assert_eq!(result["reason"], "start_failed", "{result}");
}

#[test]
#[long]
fn cli_exits_with_1_for_a_failed_job_and_3_for_a_partial_one() {
    let server = SERVER.get();
    let submit = |name: &str, command: &str| {
        let file = server.place.write(
            &format!("{name}.yaml"),
            format!("job: {name}\ncommand: {command}\narray: 2\nresources: {SMALL}\n"),
        );
        server.ctl(&["job", "submit", &file, "--wait"])
    };
    submit("all-fail", "exit 1").expect(1);
    submit("half-fails", "exit $PRISM_TASK_INDEX").expect(3);
    submit("none-fails", "exit 0").expect(0);
}

#[test]
#[long]
fn a_job_waits_for_its_dependencies_and_fails_with_them() {
    let server = SERVER.get();
    let first = server.submit(&job(
        "first",
        "until test -e /proc/self; do :; done; sleep 0.5",
        json!({}),
    ));
    let second = server.submit(&job("second", "true", json!({"after": [first.as_str()]})));
    let second = server.finished(&second);
    let first = server.finished(&first);
    assert!(
        second["started"].as_u64() >= first["finished"].as_u64(),
        "{first}\n{second}"
    );
    let fails = "echo no rows >&2; exit 1";
    let broken = server.submit(&job("broken", fails, json!({})));
    let dependent = server.submit(&job("behind", "true", json!({"after": [broken.as_str()]})));
    let dependent = server.finished(&dependent);
    assert_eq!(dependent["reason"], "dependency_failed", "{dependent}");
    assert_eq!(dependent["counts"]["completed"], 0);
    let last = server.submit(&job("last", "true", json!({"after": ["behind"]})));
    let explanation = server.ctl(&["explain", &last]).expect(0).stdout;
    assert_contains!(explanation, "depends on job broken, which ended as FAILED");
    assert_contains!(
        explanation,
        "broken: task 0, attempt 1: exit code 1: no rows"
    );
}

#[test]
fn cancelling_a_job_cancels_its_tasks() {
    let server = SERVER.get();
    let id = server.submit(&job("cancelled", "exec sleep 600", json!({"array": 50})));
    until("a task to run", || {
        view(&server, &id)["counts"]["running"]
            .as_u64()
            .filter(|n| *n > 0)
    });
    server.ctl(&["job", "cancel", &id]).expect(0);
    let finished = server.finished(&id);
    assert_eq!(finished["status"], "CANCELLED");
    assert_eq!(finished["counts"]["cancelled"], 50, "{finished}");
    let again = server
        .api()
        .post(&format!("/api/v1/jobs/{id}/pause"), &Value::Null);
    assert_eq!(again.status, 409, "{}", again.text());
}

#[test]
#[long]
fn a_paused_job_schedules_no_tasks_until_resumed() {
    let server = SERVER.get();
    let id = server.submit(&job(
        "paused",
        "sleep 0.2",
        json!({"array": 30, "concurrency": 1}),
    ));
    until("a task to complete", || {
        view(&server, &id)["counts"]["completed"]
            .as_u64()
            .filter(|n| *n > 0)
    });
    server.ctl(&["job", "pause", &id]).expect(0);
    let counts = until("what ran to end", || {
        let view = view(&server, &id);
        let busy = view["counts"]["running"].as_u64()? + view["counts"]["assigned"].as_u64()?;
        assert_eq!(view["paused"], true);
        (busy == 0).then(|| view["counts"].clone())
    });
    assert!(counts["queued"].as_u64() > Some(0), "{counts}");
    server.ctl(&["job", "resume", &id]).expect(0);
    assert_eq!(server.finished(&id)["counts"]["completed"], 30);
}

#[test]
fn exceeding_max_failures_fails_the_job() {
    let server = SERVER.get();
    let id = server.submit(&job(
        "fragile",
        "exit 1",
        json!({"array": 200, "concurrency": 2, "max_failures": 3}),
    ));
    let finished = server.finished(&id);
    assert_eq!(finished["status"], "FAILED");
    assert_eq!(finished["reason"], "too_many_failures", "{finished}");
    assert!(
        finished["counts"]["cancelled"].as_u64() > Some(100),
        "{finished}"
    );
}

#[test]
fn job_retry_reruns_failed_tasks() {
    let server = SERVER.get();
    let id = server.submit(&job("again", "exit 1", json!({"array": 3})));
    assert_eq!(server.finished(&id)["counts"]["failed"], 3);
    server.ctl(&["job", "retry", &id]).expect(0);
    until("the tasks to have failed again", || {
        let results = server.results(&id);
        let again = results
            .iter()
            .filter(|r| r["attempt"].as_u64() > Some(1))
            .count();
        (again == 3).then_some(())
    });
}

#[test]
#[long]
fn concurrency_is_never_exceeded() {
    let server = SERVER.get();
    // Each task reports its start and end time. At most two of these intervals may overlap.
    let command = "import json, time; a = time.time(); time.sleep(0.1); print(json.dumps({\"a\": a, \"b\": time.time()}))";
    let mut spec = job("narrow", "", json!({"array": 12, "concurrency": 2}));
    spec["command"] = json!(["python3", "-c", command]);
    let id = server.submit(&spec);
    assert_eq!(server.finished(&id)["counts"]["completed"], 12);
    let spans: Vec<(f64, f64)> = server
        .results(&id)
        .iter()
        .filter_map(|r| Some((r["result"]["a"].as_f64()?, r["result"]["b"].as_f64()?)))
        .collect();
    assert_eq!(spans.len(), 12);
    for (start, _) in &spans {
        let concurrent = spans
            .iter()
            .filter(|(a, b)| a <= start && start < b)
            .count();
        assert!(concurrent <= 2, "{spans:?}");
    }
}

#[test]
fn stdout_stderr_and_usage_are_retained_after_a_job_finishes() {
    let server = SERVER.get();
    let id = server.submit(&job(
        "kept",
        "echo out; echo err >&2; echo '{\"n\": 1}'",
        json!({}),
    ));
    server.finished(&id);
    let logs = |extra: &[&str]| {
        server
            .ctl(&[&["job", "logs", &id][..], extra].concat())
            .expect(0)
            .stdout
    };
    assert_eq!(logs(&[]), "out\n{\"n\": 1}\n");
    assert_eq!(logs(&["--stderr"]), "err\n");
    let result = &server.results(&id)[0];
    assert_eq!(result["result"], json!({"n": 1}));
    assert!(
        result["wall_ms"].is_u64() && result["cpu_us"].is_u64(),
        "{result}"
    );
}

#[test]
#[long]
fn a_million_tasks_are_accepted_in_one_small_request() {
    let server = SERVER.get();
    let id = server.submit(&job(
        "million",
        "true",
        json!({"array": 1_000_000, "priority": -100}),
    ));
    let view = view(&server, &id);
    assert_eq!(view["counts"]["total"], 1_000_000);
    server.ctl(&["job", "cancel", &id]).expect(0);
    assert_eq!(server.finished(&id)["status"], "CANCELLED");
}

#[test]
fn a_task_can_extract_a_tar_with_another_users_files() {
    TestEnv::new().bash(
        r#"echo one > a; tar --owner 1234 -cf a.tar a
same "$(prismctl run --file a.tar -- 'tar xf a.tar && tar cf b.tar a && cat a')" one"#,
    );
}
