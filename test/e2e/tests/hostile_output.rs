//! Tests that task output cannot corrupt a terminal, table, sweep or log. Output is escaped for display and unchanged for
//! programs.

use prism_e2e::{Server, until};
use prism_test_kit::every_test;
use serde_json::{Value, json};

every_test!(long);

/// Invalid or unusual result lines from a sweep runner, as `printf` format strings.
const LAST_LINES: &[&str] = &[
    "{\"score\": NaN}",
    "{\"score\": Infinity}",
    "{\"score\": 1e999}",
    "{\"score\": -1e999}",
    "{\"score\": \"9\"}",
    "{\"score\": null}",
    "{\"score\": [1]}",
    "{\"score\": {\"score\": 1}}",
    "{\"score\": 1",
    "{\"score\": 1}}",
    "{\"score\": 0x10}",
    "{\"score\": 01}",
    "{\"score\": +1}",
    "{score: 1}",
    "[1, 2]",
    "\"score\"",
    "{}",
    "{\"score\": 1}\\000",
    "\\377\\376{\"score\": 1}",
    "{\"a\\033[31m\": \"\\033]0;owned\\007\"}",
];

fn logs(server: &Server, job: &str) -> Vec<u8> {
    server
        .api()
        .get(&format!("/api/v1/jobs/{job}/logs"))
        .expect(200)
        .body
}

#[test]
fn output_bytes_are_stored_unchanged() {
    let server = Server::start();
    let script = "printf '\\033[31mred\\033]0;title\\007\\r\\342\\200\\256bidi\\000\\377\\376end'";
    let job = server.submit(&json!({"job": "bytes", "command": ["sh", "-c", script]}));
    server.finished(&job);
    let expected = b"\x1b[31mred\x1b]0;title\x07\r\xe2\x80\xaebidi\x00\xff\xfeend";
    assert_eq!(logs(&server, &job), expected);
    server.place.assert_no_panic();
}

#[test]
fn output_of_failed_tasks_is_escaped_for_display() {
    let server = Server::start();
    let script = "printf '\\033[31mred\\033]0;owned\\007\\r\\342\\200\\256over' >&2; exit 3";
    let job = server.submit(
        &json!({"job": "says", "command": ["sh", "-c", script], "labels": {"a": "\u{202e}b"}}),
    );
    server.finished(&job);
    for args in [
        &["job", "get", &job][..],
        &["job", "ls"],
        &["job", "results", &job],
        &["job", "tasks", &job],
        &["explain", &job],
        &["explain", &format!("{job}.0")],
        &["events"],
    ] {
        let out = server.ctl(args);
        for text in [&out.stdout, &out.stderr] {
            let is_unsafe =
                |c: char| (c.is_control() && c != '\n') || ('\u{202a}'..='\u{202e}').contains(&c);
            assert!(!text.contains(is_unsafe), "{args:?}: {text:?}");
        }
    }
    server.place.assert_no_panic();
}

#[test]
fn an_invalid_result_line_affects_only_its_beam() {
    let server = Server::start();
    let lines: Vec<Value> = LAST_LINES.iter().map(|l| json!(l)).collect();
    let deep = format!("{}1{}", "[".repeat(2_000), "]".repeat(2_000));
    let wide = format!("{{\"score\": 1, \"x\": [{}1]}}", "1,".repeat(1_500));
    let choices: Vec<Value> = lines
        .into_iter()
        .chain([json!(deep), json!(wide)])
        .collect();
    let count = choices.len();
    let spec = json!({
        "sweep": "odd", "command": ["sh", "-c", "printf \"$PRISM_PARAM_LINE\\n\""],
        "space": {"line": {"choice": choices}}, "search": "grid",
        "objective": {"maximize": "score"},
    });
    let view = server
        .api()
        .post("/api/v1/sweeps", &spec)
        .expect(201)
        .json();
    let id = view["id"].as_str().expect("a sweep has an id").to_owned();
    server.finished(&id);
    let view = server
        .api()
        .get(&format!("/api/v1/sweeps/{id}"))
        .expect(200)
        .json();
    assert_eq!(
        view["completed"].as_array().map(Vec::len),
        Some(count),
        "{view}"
    );
    server
        .api()
        .get(&format!("/api/v1/sweeps/{id}/results?format=csv"))
        .expect(200);
    let table = server.ctl(&["sweep", "results", &id]);
    let is_unsafe = |c: char| c.is_control() && c != '\n';
    assert!(!table.stdout.contains(is_unsafe), "{:?}", table.stdout);
    server.place.assert_no_panic();
}

#[test]
fn a_huge_line_and_an_output_flood_are_bounded_and_isolated() {
    let server = Server::start();
    let long = server.submit(
        &json!({"job": "long", "command": ["sh", "-c", "head -c 5000000 /dev/zero | tr '\\0' x"]}),
    );
    let flood = server
        .submit(&json!({"job": "flood", "command": ["sh", "-c", "yes flood | head -c 30000000"]}));
    server.finished(&long);
    server.finished(&flood);
    let head = logs(&server, &long);
    assert!(!head.is_empty() && head.iter().all(|b| *b == b'x'));
    // The start of the output may have been dropped to retain the end.
    let retained = logs(&server, &flood);
    assert!(
        retained.len() <= 30_000_000 && retained.ends_with(b"flood\n"),
        "{} bytes",
        retained.len()
    );
    until("the next job", || {
        let job = server.submit(&json!({"job": "next", "command": ["true"]}));
        (server.finished(&job)["status"] == "COMPLETED").then_some(())
    });
    server.place.assert_no_panic();
}
