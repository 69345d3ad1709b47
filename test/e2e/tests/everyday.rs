//! Tests everyday use: submitted commands behave as if run once in a shell, and failure reasons are easy to find.

mod ahead;
mod beside_server;
mod debug;
mod input;
mod limits;
mod local;
mod nightly;
mod output;
mod reasons;
mod scratch_reuse;
mod several;
mod side_by_side;
mod submit;
mod tasks;
mod unwritten;
mod words;

use std::io::Read;
use std::process::Stdio;
use std::time::Duration;

use prism_e2e::{Server, TestEnv};
use prism_test_kit::{assert_contains, long};
use serde_json::Value;

const SMALL: &str = "resources: {cpu: 100m, memory: 32Mi}\n";

/// Writes a job file, submits it and waits for the job. Returns the output of `prismctl`.
fn submit_and_wait(server: &Server, text: &str) -> prism_e2e::Output {
    let file = server
        .place
        .write("everyday.yaml", format!("{text}\n{SMALL}"));
    server.ctl(&["job", "submit", &file, "--wait"])
}

/// The output exceeds the log size limit, and the reader starts late.
#[test]
#[long]
fn a_slow_reader_gets_all_that_a_command_prints() {
    let server = Server::start();
    server
        .ctl(&["sandbox", "create", "--name", "box", "--cpu", "1"])
        .expect(0);
    let mut command = server.place.command("prismctl");
    command.args(["sandbox", "exec", "box", "--", "seq", "4000000"]);
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .expect("prismctl starts");
    // Simulate a slow reader.
    std::thread::sleep(Duration::from_secs(3));
    let mut got = String::new();
    let mut stdout = child.stdout.take().expect("a pipe");
    stdout.read_to_string(&mut got).expect("text");
    assert!(child.wait().expect("it ends").success());
    let mut lines = got.lines();
    assert!((1..=4_000_000).all(|n| lines.next() == Some(&*n.to_string())));
    assert_eq!(lines.next(), None);
}

#[test]
fn a_rerun_retries_only_failed_tasks_and_stays_readable() {
    let env = TestEnv::new();
    let fails = "[ $PRISM_TASK_INDEX != 3 ] || [ $PRISM_TASK_ATTEMPT != 1 ]";
    let text = format!("job: five\narray: 5\ncommand: 'echo said {{index}}; {fails}'\n{SMALL}");
    let file = env.write("five.yaml", text);
    env.ctl(&["run", &file]).expect(3);
    let again = env.ctl(&["run", &file]).expect(0);
    assert_contains!(again.stderr, "1 of 5");
    let printed = env.ctl(&["job", "logs", "five", "--task", "3"]).expect(0);
    assert_eq!(printed.stdout, "said 3\n");
    let results = env
        .ctl(&["job", "results", "five", "-o", "ndjson"])
        .expect(0);
    let attempts = results.stdout.lines().map(|line| {
        let result: Value = serde_json::from_str(line).expect("JSON");
        result["attempt"].as_u64().expect("a number")
    });
    assert_eq!(attempts.collect::<Vec<_>>(), [1, 1, 1, 2, 1]);
    env.ctl(&["job", "logs", "six"]).expect(4);
}

#[test]
fn every_view_shows_why_a_task_failed() {
    let server = Server::start();
    let fails =
        "printf \"Traceback (most recent call last):\\n  File x\\nValueError: bad\\n\" >&2; exit 1";
    submit_and_wait(&server, &format!("job: bad\ncommand: '{fails}'\n")).expect(1);
    for args in [
        &["job", "get", "bad"][..],
        &["job", "results", "bad"],
        &["explain", "bad"],
        &["explain", "bad.0"],
        &["events", "--subject", "bad"],
    ] {
        let stdout = server.ctl(args).expect(0).stdout;
        assert!(stdout.contains("ValueError: bad"), "{args:?}: {stdout}");
        let reason = stdout.split("last output").next().unwrap_or_default();
        assert!(!reason.contains("Traceback"), "{args:?}: {stdout}");
    }
    let wrong = server.ctl(&["events", "--subject", "bed"]).expect(1);
    assert_contains!(wrong.stderr, "did you mean");
}

#[test]
#[long]
fn uploads_preserve_mtime_order_and_permissions() {
    let env = TestEnv::new();
    let dir = env.work().join("src");
    std::fs::create_dir(&dir).expect("a folder");
    for (name, age) in [("b.c", 2), ("a.o", 1)] {
        let file = std::fs::File::create(dir.join(name)).expect("a file");
        let at = std::time::SystemTime::now() - Duration::from_secs(age * 3_600);
        file.set_modified(at).expect("its time");
    }
    let command = "stat -c %a key; [ src/a.o -nt src/b.c ] && echo newer";
    let files = "files: [src, {path: key, mode: \"0600\", content: secret}]";
    let text = format!("job: look\ncommand: '{command}'\n{files}\n{SMALL}");
    env.ctl(&["run", &env.write("look.yaml", text)]).expect(0);
    let printed = env.ctl(&["job", "logs", "look"]).expect(0);
    assert_eq!(printed.stdout, "600\nnewer\n");
}

#[test]
#[long]
fn map_input_can_come_from_stdin_and_be_empty() {
    let server = Server::start();
    let map = |input: &[u8], more: &[&str]| {
        let submit = [
            "job", "submit", "--cpu", "100m", "--memory", "32Mi", "--wait",
        ];
        let list = ["--name", "each", "--env", "WORD=hello", "--map", "-"];
        let command = ["--", "sh", "-c", "echo $WORD {item}"];
        let args = [&submit[..], &list, more, &command].concat();
        server.place.ctl_with(input, &args)
    };
    map(b"one\ntwo\n", &[]).expect(0);
    let second = server
        .ctl(&["job", "logs", "each", "--task", "1"])
        .expect(0);
    assert_eq!(second.stdout, "hello two\n");
    let listed = server.ctl(&["job", "results", "each"]).expect(0).stdout;
    assert_contains!(listed, "ITEM", "two");
    map(b"", &[]).expect(2);
    map(b"", &["--allow-empty"]).expect(0);
}

#[test]
#[long]
fn a_group_failure_does_not_block_the_next_round() {
    let server = Server::start();
    for (load, report) in [("true", 0), ("false", 1), ("true", 0)] {
        let text = format!("job: load\ngroup: nightly\ncommand: [\"{load}\"]\n");
        submit_and_wait(&server, &text).expect(i32::from(load == "false"));
        let text = "job: report\nafter: [nightly]\ncommand: echo done\n";
        submit_and_wait(&server, text).expect(report);
        // Without a new load job, repeating the report gives the same outcome.
        submit_and_wait(&server, text).expect(report);
    }
}

#[test]
#[long]
fn a_single_instance_job_waits_for_its_predecessor() {
    let server = Server::start();
    let text = format!(
        "job: import\nsingle_instance: true\ncommand: 'sleep 2; echo \"{{\\\"fence\\\": $PRISM_FENCE}}\"'\n{SMALL}"
    );
    let file = server.place.write("import.yaml", text);
    let submit = || server.ctl(&["job", "submit", &file]).expect(0).stdout;
    let (first, second) = (submit(), submit());
    let wait = ["job", "wait", first.trim(), second.trim()];
    server.ctl(&wait).expect(0);
    let result_of = |id: &str| server.results(id.trim())[0].clone();
    let (first, second) = (result_of(&first), result_of(&second));
    let number = |result: &Value, name: &str| result[name].as_u64().expect("a number");
    let ended = number(&first, "started") + number(&first, "wall_ms");
    assert!(number(&second, "started") >= ended, "{first} {second}");
    assert!(number(&second["result"], "fence") > number(&first["result"], "fence"));
}

#[test]
#[long]
fn an_unschedulable_job_warns_and_job_wait_times_out() {
    let server = Server::start();
    let args = [
        "job", "submit", "--queue", "--name", "far", "--image", "none:1", "--", "true",
    ];
    let stderr = server.ctl(&args).expect(0).stderr;
    assert_contains!(stderr, "lacks the image none:1");
    server
        .ctl(&["job", "wait", "far", "--time-limit", "1s"])
        .expect(124);
    server.ctl(&["job", "cancel", "far"]).expect(0);
    let why = server.ctl(&["explain", "far"]).expect(0).stdout;
    assert_contains!(why, "cancelled by dev");
}
