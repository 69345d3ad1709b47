//! Tests that small requests cannot expand in memory and that large valid requests work.

use prism_spec::{WireKind, Work, parse_wire};
use prism_test_kit::{assert_contains, every_test};

every_test!(long);

fn error_message(body: &str) -> String {
    parse_wire(WireKind::Job, body).unwrap_err().to_string()
}

fn tasks(head: &str, task: &str, count: usize) -> String {
    let tasks = vec![task; count].join(",");
    format!("{{\"job\": \"a\"{head}, \"tasks\": [{tasks}]}}")
}

#[test]
fn an_inherited_command_counts_towards_each_tasks_size() {
    let long = format!(", \"command\": [\"{}\"]", "x".repeat(100_000));
    let message = error_message(&tasks(&long, "{}", 1_000));
    assert_contains!(message, "tasks[167]", "16 MiB");
    let many = error_message(&tasks("", "{\"command\": [\"x\"]}", 900_000));
    assert_contains!(many, "use array or map");
}

#[test]
fn long_task_lists_are_streamed() {
    let body = tasks(
        "",
        "{\"command\": [\"x\", \"\\u0041\"], \"env\": {}}",
        70_000,
    );
    let submission = parse_wire(WireKind::Job, &body).unwrap();
    let Work::List { tasks } = &submission.spec.work else {
        panic!("a list");
    };
    assert_eq!(tasks.len(), 70_000);
    assert!(tasks.iter().all(|t| t.command == ["x", "A"]));
    let truncated = submission.spec.truncated(3);
    assert_eq!(
        (truncated.task_count(), truncated.name),
        (3, submission.spec.name)
    );
}

#[test]
fn errors_deep_in_a_long_list_report_their_position() {
    let good = vec!["\"l\""; 50_000].join(",\n");
    let lines = |rest: &str| {
        format!(
            "{{\"job\": \"a\", \"command\": [\"x\"], \"map\": {{\"lines\": [{good},\n{rest}]}}}}"
        )
    };
    let message = error_message(&lines("[]"));
    assert!(
        message.starts_with("request:50001:1: map.lines[50000]:"),
        "{message}"
    );
    let message = error_message(&lines("\"open"));
    assert!(message.starts_with("request:50001:"), "{message}");
    let message = error_message(&lines("{\"a\": 1, \"a\": 2}"));
    assert_contains!(message, "given twice");
}

#[test]
fn long_lists_are_rejected_in_other_fields() {
    let ones = vec!["1"; 20_000].join(",");
    for (field, word) in [
        ("command", "20000 entries; the limit is 1024"),
        ("after", "20000 entries"),
        ("files", "20000 entries"),
        ("env", "a list"),
        ("labels", "a list"),
        ("timeout", "a list"),
    ] {
        let command = if field == "command" {
            ""
        } else {
            "\"command\": [\"x\"], "
        };
        let message = error_message(&format!(
            "{{\"job\": \"a\", {command}\"{field}\": [{ones}]}}"
        ));
        assert!(
            message.contains(field) && message.contains(word),
            "{field}: {message}"
        );
    }
    let nested = format!(
        "{}{}",
        format!("[{}", "[1],".repeat(5_000)).repeat(30),
        "]".repeat(30)
    );
    let message = error_message(&format!("{{\"job\": \"a\", \"command\": {nested}}}"));
    assert!(
        message.contains("more than 100000 values") || message.contains("JSON value"),
        "{message}"
    );
}

#[test]
fn placeholders_do_not_multiply_a_long_line() {
    let body = |line: usize| {
        format!(
            "{{\"job\": \"a\", \"command\": [\"{}\"], \"map\": {{\"lines\": [\"{}\"]}}}}",
            "{item}".repeat(1_000),
            "x".repeat(line)
        )
    };
    assert!(parse_wire(WireKind::Job, body(100)).is_ok());
    let message = error_message(&body(60_000));
    assert_contains!(message, "60000001 bytes of arguments");
    let sweep = format!(
        "{{\"sweep\": \"a\", \"command\": [\"{}\"], \"space\": {{\"n\": {{\"choice\": [\"{}\"]}}}}, \"search\": \"grid\"}}",
        "{n}".repeat(1_000),
        "x".repeat(4_000)
    );
    let message = parse_wire(WireKind::Sweep, &sweep).unwrap_err().to_string();
    assert_contains!(message, "bytes of arguments");
}

#[test]
fn long_escaped_strings_are_accepted_only_as_file_contents() {
    let text = "line\\n\\u00e4".repeat(100_000);
    let file = format!(
        r#"{{"job": "a", "command": ["x"], "files": [{{"path": "a", "content": "{text}"}}]}}"#
    );
    let submission = parse_wire(WireKind::Job, &file).unwrap();
    let content = submission.blobs.values().next().unwrap();
    assert_eq!(content.len(), 700_000);
    assert!(content.starts_with("line\nä".as_bytes()) && content.ends_with("ä".as_bytes()));
    let encoded = format!(
        r#"{{"job": "a", "command": ["x"], "files": [{{"path": "a", "content_base64": "{}"}}]}}"#,
        "AA\\/A".repeat(100_000)
    );
    let submission = parse_wire(WireKind::Job, &encoded).unwrap();
    assert_eq!(submission.blobs.values().next().unwrap().len(), 300_000);
    for field in ["job", "task", "timeout", "script", "image"] {
        let name = if field == "job" {
            ""
        } else {
            r#""job": "a", "#
        };
        let message = error_message(&format!(
            r#"{{{name}"{field}": "{text}", "command": ["x"]}}"#
        ));
        assert!(message.contains(field), "{field}: {message}");
    }
    let message = error_message(&format!(r#"{{"job": "a", "command": ["{text}"]}}"#));
    assert_contains!(message, "700000 bytes long; the limit is");
}
