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
use serde_json::Value;

const SMALL: &str = "resources: {cpu: 100m, memory: 32Mi}\n";

/// A job file of the place, submitted and waited for; how that ended.
fn submitted(server: &Server, text: &str) -> prism_e2e::Output {
    let file = server
        .place
        .write("everyday.yaml", format!("{text}\n{SMALL}"));
    server.ctl(&["job", "submit", &file, "--wait"])
}

/// More than a log keeps, for somebody who is busy with something else first.
#[test]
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
    // The test's input: a reader that takes its time.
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
fn the_same_run_again_runs_what_failed_and_can_be_read_afterwards() {
    let place = TestEnv::new();
    let fails = "[ $PRISM_TASK_INDEX != 3 ] || [ $PRISM_TASK_ATTEMPT != 1 ]";
    let text = format!("job: five\narray: 5\ncommand: 'echo said {{index}}; {fails}'\n{SMALL}");
    let file = place.write("five.yaml", text);
    place.ctl(&["run", &file]).expect(3);
    let again = place.ctl(&["run", &file]).expect(0);
    assert!(again.stderr.contains("1 of 5"), "{}", again.stderr);
    let printed = place.ctl(&["job", "logs", "five", "--task", "3"]).expect(0);
    assert_eq!(printed.stdout, "said 3\n");
    let results = place
        .ctl(&["job", "results", "five", "-o", "ndjson"])
        .expect(0);
    let tries = results.stdout.lines().map(|line| {
        let result: Value = serde_json::from_str(line).expect("JSON");
        result["attempt"].as_u64().expect("a number")
    });
    assert_eq!(tries.collect::<Vec<_>>(), [1, 1, 1, 2, 1]);
    place.ctl(&["job", "logs", "six"]).expect(4);
}

#[test]
fn why_a_task_failed_is_told_wherever_one_looks() {
    let server = Server::start();
    let fails =
        "printf \"Traceback (most recent call last):\\n  File x\\nValueError: bad\\n\" >&2; exit 1";
    submitted(&server, &format!("job: bad\ncommand: '{fails}'\n")).expect(1);
    for look in [
        &["job", "get", "bad"][..],
        &["job", "results", "bad"],
        &["explain", "bad"],
        &["explain", "bad.0"],
        &["events", "--subject", "bad"],
    ] {
        let told = server.ctl(look).expect(0).stdout;
        assert!(told.contains("ValueError: bad"), "{look:?}: {told}");
        let reason = told.split("last output").next().unwrap_or_default();
        assert!(!reason.contains("Traceback"), "{look:?}: {told}");
    }
    let wrong = server.ctl(&["events", "--subject", "bed"]).expect(1);
    assert!(wrong.stderr.contains("did you mean"), "{}", wrong.stderr);
}

#[test]
fn files_keep_their_order_in_time_and_who_may_read_them() {
    let place = TestEnv::new();
    let folder = place.work().join("src");
    std::fs::create_dir(&folder).expect("a folder");
    for (name, age) in [("b.c", 2), ("a.o", 1)] {
        let file = std::fs::File::create(folder.join(name)).expect("a file");
        let at = std::time::SystemTime::now() - Duration::from_secs(age * 3_600);
        file.set_modified(at).expect("its time");
    }
    let look = "stat -c %a key; [ src/a.o -nt src/b.c ] && echo newer";
    let files = "files: [src, {path: key, mode: \"0600\", content: secret}]";
    let text = format!("job: look\ncommand: '{look}'\n{files}\n{SMALL}");
    place
        .ctl(&["run", &place.write("look.yaml", text)])
        .expect(0);
    let printed = place.ctl(&["job", "logs", "look"]).expect(0);
    assert_eq!(printed.stdout, "600\nnewer\n");
}

#[test]
fn a_list_comes_from_anywhere_and_may_be_empty() {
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
    assert!(
        listed.contains("ITEM") && listed.contains("two"),
        "{listed}"
    );
    map(b"", &[]).expect(2);
    map(b"", &["--allow-empty"]).expect(0);
}

#[test]
fn a_bad_night_ends_with_it() {
    let server = Server::start();
    for (load, report) in [("true", 0), ("false", 1), ("true", 0)] {
        let text = format!("job: load\ngroup: nightly\ncommand: [\"{load}\"]\n");
        submitted(&server, &text).expect(i32::from(load == "false"));
        let text = "job: report\nafter: [nightly]\ncommand: echo done\n";
        submitted(&server, text).expect(report);
        // Once more, without new loads: it is the same night.
        submitted(&server, text).expect(report);
    }
}

#[test]
fn what_runs_once_at_a_time_waits_for_the_one_before() {
    let server = Server::start();
    let text = format!(
        "job: import\nsingle_instance: true\ncommand: 'sleep 2; echo \"{{\\\"fence\\\": $PRISM_FENCE}}\"'\n{SMALL}"
    );
    let file = server.place.write("import.yaml", text);
    let night = || server.ctl(&["job", "submit", &file]).expect(0).stdout;
    let (first, second) = (night(), night());
    let wait = ["job", "wait", first.trim(), second.trim()];
    server.ctl(&wait).expect(0);
    let of = |id: &str| server.results(id.trim())[0].clone();
    let (first, second) = (of(&first), of(&second));
    let number = |result: &Value, name: &str| result[name].as_u64().expect("a number");
    let ended = number(&first, "started") + number(&first, "wall_ms");
    assert!(number(&second, "started") >= ended, "{first} {second}");
    assert!(number(&second["result"], "fence") > number(&first["result"], "fence"));
}

#[test]
fn what_cannot_run_is_warned_of_and_waiting_has_an_end() {
    let server = Server::start();
    let args = [
        "job", "submit", "--queue", "--name", "far", "--image", "none:1", "--", "true",
    ];
    let said = server.ctl(&args).expect(0).stderr;
    assert!(said.contains("lacks the image none:1"), "{said}");
    server
        .ctl(&["job", "wait", "far", "--time-limit", "1s"])
        .expect(124);
    server.ctl(&["job", "cancel", "far"]).expect(0);
    let why = server.ctl(&["explain", "far"]).expect(0).stdout;
    assert!(why.contains("cancelled by dev"), "{why}");
}
