//! Fuzz targets for text: specs, bodies, quantities, metric lines, queries, tokens and contexts.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use prism_api::ROUTES;
use prism_spec::{
    BeamRow, Columns, Document, MetricScanner, TrailingObject, WireKind, last_object, parse_file,
    parse_sandbox_wire, parse_wire, parse_workload_request,
};

use super::{Harness, Parser, outcome, texts};

const JOB_YAML: &str = "job: a\ncommand: [sh, -c, 'echo {index}']\narray: 3\nenv: {A: b, C: 1}\nresources: {cpu: 500m, memory: 1Gi}\nretries: {max: 2, initial: 1s, factor: 2}\ntimeout: 5m\nlabels: {a/b: c}\nafter: [x]\nfiles: [a.txt, {path: b, content: \"x\"}]\n";
const SWEEP_YAML: &str = "sweep: s\nscript: train.py\nspace:\n  lr: {log_uniform: [1e-4, 1], steps: 3}\n  n: {range: [1, 9, 2]}\n  k: {choice: [a, 1, true]}\nsearch: {random: 5, seed: 7}\nobjective: {maximize: acc}\nearly_stop: {halving: {metric: acc, rounds: 3}}\naggregate: {command: [x]}\n";
const TRICKS_YAML: &str = "a: &a {x: 1}\njob: &n a\n<<: *a\ncommand: |\n  a\n  b\nenv: !!map {\"A\\u0041\": >-\n  folded\n}\n? b\n: c\n";
const JOB_JSON: &str = r#"{"job": "a", "command": ["x", "\u0041\ud83d\ude00"], "map": {"lines": ["a", 1, true]}, "env": {"A": "b"}, "timeout": "5m", "retries": 2}"#;
const TASKS_JSON: &str = r#"{"job": "a", "tasks": [{"name": "t", "command": ["x"], "env": {"A": 1}}, {"command": "y"}], "resources": {"cpu": 0.5, "memory": "1Gi"}}"#;
const FILES_JSON: &str = r#"{"job": "a", "script": {"path": "x.py", "content": "print()"}, "files": [{"path": "a/b", "content_base64": "AAEC", "mode": "0755"}]}"#;
const SWEEP_JSON: &str = r#"{"sweep": "s", "command": ["x", "{lr}"], "space": {"lr": {"uniform": [0, 1], "steps": 4}, "k": {"choice": [1, "a"]}}, "search": "grid", "runners": {"r": {"command": ["y"]}}}"#;
const SANDBOX_JSON: &str = r#"{"name": "s", "image": "debian:13", "resources": {"memory": "64Mi"}, "pids": 9, "env": {"A": "b"}, "timeout": "1h", "labels": {"a": "b"}}"#;
pub(super) const WORKLOAD_JSON: &str = r#"{"workload": "w", "kind": "process", "command": ["x"], "replicas": 2, "restart": {"policy": "on-failure", "max_retries": 3}, "grace": "5s", "env": {"A": "b"}}"#;
const DOCKER_JSON: &str = r#"{"workload": "w", "kind": "docker", "image": "a:1", "entrypoint": ["x"], "args": ["y"], "user": "1:2", "stop_signal": "SIGRTMIN+3", "publish": ["53/udp"], "replicas": "per_node", "health": "none", "constraints": {"a": ["b", 1], "c": {"not": "d"}}}"#;
const SCALED_JSON: &str = r#"{"workload": "w", "image": "a", "spread": "zone", "revision_id": "r1", "update": {"before": "x", "max_unavailable": 1, "order": "stop-first", "deadline": "1m"}, "scale": {"min": 0, "max": 5, "cpu": 70, "queue": {"job": "j", "per_replica": 2}}}"#;

fn file(name: &'static str) -> Harness {
    Box::new(move |input| match parse_file(name, input) {
        Ok(document) => resolve_files(document),
        Err(e) => e.to_string(),
    })
}

fn resolve_files(document: Document) -> String {
    let wanted = document.required_files();
    let contents: BTreeMap<_, _> = wanted
        .into_iter()
        .map(|w| (w.path, (0o644, b"a\nb\n".to_vec())))
        .collect();
    match document.resolve(contents) {
        Ok(submission) => {
            assert_round_trip(&submission);
            "ok".to_owned()
        }
        Err(e) => e.to_string(),
    }
}

/// Asserts that an accepted spec round-trips through the wire format and can produce its first, middle and last tasks.
fn assert_round_trip(submission: &prism_spec::Submission) {
    let wire = submission.to_wire().to_string();
    let reparsed = parse_wire(submission.wire_kind(), &wire);
    assert_eq!(
        reparsed.as_ref().ok(),
        Some(submission),
        "{wire}: {:?}",
        reparsed.as_ref().err()
    );
    let spec = &submission.spec;
    let count = spec.task_count();
    for index in [0, count / 2, count.saturating_sub(1), count] {
        let task = spec.command_of(index, prism_types::JobId::new(1, 1), 1);
        assert_eq!(task.is_some(), index < count, "task {index} of {count}");
    }
}

fn wire(kind: WireKind) -> Harness {
    Box::new(move |input| match parse_wire(kind, input) {
        Ok(submission) => {
            assert_round_trip(&submission);
            "ok".to_owned()
        }
        Err(e) => e.to_string(),
    })
}

pub(super) const YAML: Parser = Parser {
    name: "yaml",
    seeds: || texts(&[JOB_YAML, SWEEP_YAML, TRICKS_YAML, JOB_JSON]),
    harness: || file("fuzz.yaml"),
    quick_inputs: 6_000,
};
pub(super) const JSON: Parser = Parser {
    name: "json",
    seeds: || texts(&[JOB_JSON, TASKS_JSON, SWEEP_JSON, SANDBOX_JSON]),
    harness: || file("fuzz.json"),
    quick_inputs: 8_000,
};
pub(super) const TOML: Parser = Parser {
    name: "toml",
    seeds: || {
        texts(&[
            "job = \"a\"\ncommand = [\"x\"]\narray = 0x10\n[env]\nA = \"b\"\n[resources]\ncpu = 0.5\n",
            "sweep = 's'\ncommand = '''\nx'''\nsearch = \"grid\"\nspace.n = {choice = [1, 2]}\n[[files]]\npath = \"a\"\n",
        ])
    },
    harness: || file("fuzz.toml"),
    quick_inputs: 4_000,
};
pub(super) const JOB: Parser = Parser {
    name: "job-request",
    seeds: || texts(&[JOB_JSON, TASKS_JSON, FILES_JSON]),
    harness: || wire(WireKind::Job),
    quick_inputs: 8_000,
};
pub(super) const SWEEP: Parser = Parser {
    name: "sweep-request",
    seeds: || texts(&[SWEEP_JSON]),
    harness: || wire(WireKind::Sweep),
    quick_inputs: 8_000,
};
pub(super) const SANDBOX: Parser = Parser {
    name: "sandbox-request",
    seeds: || texts(&[SANDBOX_JSON, "{}"]),
    harness: || Box::new(|input| outcome(parse_sandbox_wire(input))),
    quick_inputs: 8_000,
};
pub(super) const WORKLOAD: Parser = Parser {
    name: "workload-request",
    seeds: || texts(&[WORKLOAD_JSON, DOCKER_JSON, SCALED_JSON]),
    harness: || Box::new(|input| outcome(parse_workload_request(input, &Default::default()))),
    quick_inputs: 8_000,
};
pub(super) const BODIES: Parser = Parser {
    name: "other-requests",
    seeds: || {
        texts(&[
            r#"{"argv": ["ls"], "env": {"A": "b"}, "tty": {"rows": 1, "columns": 2}, "timeout": "5s"}"#,
            r#"{"name": "x", "role": "viewer", "expires_in": "5d"}"#,
            r#"{"path": "/x.tar", "node": "n"}"#,
            r#"{"signal": "TERM"}"#,
            r#"{"timeout": "5m"}"#,
        ])
    },
    harness: || {
        Box::new(|input| {
            [
                outcome(serde_json::from_slice::<prism_api::ExecBody>(input)),
                outcome(serde_json::from_slice::<prism_api::TokenCreate>(input)),
                outcome(serde_json::from_slice::<prism_api::ImageLoad>(input)),
                outcome(serde_json::from_slice::<prism_api::SignalBody>(input)),
                outcome(serde_json::from_slice::<prism_api::TimeoutBody>(input)),
            ]
            .concat()
        })
    },
    quick_inputs: 8_000,
};
pub(super) const WORDS: Parser = Parser {
    name: "names-and-quantities",
    seeds: || {
        texts(&[
            "a-b",
            "500m",
            "1.5",
            "64Mi",
            "4096",
            "1G",
            "1h30m",
            "90s",
            "01k8z3v6m0000000000000000a",
            "debian:13",
            "r.io/a/b@sha256:0000",
            "1e3",
            "0.0001",
        ])
    },
    harness: || {
        Box::new(|input| {
            let text = String::from_utf8_lossy(input);
            let cpu = text.parse::<prism_types::MilliCpu>();
            let bytes = text.parse::<prism_types::Bytes>();
            // Formatting and parsing must round-trip.
            if let Ok(cpu) = &cpu {
                assert_eq!(cpu.to_string().parse().ok(), Some(*cpu));
            }
            if let Ok(bytes) = &bytes {
                assert_eq!(bytes.to_string().parse().ok(), Some(*bytes));
            }
            let suggestion = prism_types::nearest(&text, ["command", "array", "retries"]);
            [
                outcome(text.parse::<prism_types::Name>()),
                outcome(text.parse::<prism_types::JobId>()),
                outcome(cpu),
                outcome(bytes),
                outcome(prism_types::parse_duration(&text)),
                outcome(prism_image::ImageName::parse(&text)),
                suggestion.unwrap_or_default().to_owned(),
            ]
            .join("|")
        })
    },
    quick_inputs: 20_000,
};
pub(super) const METRICS: Parser = Parser {
    name: "metric-lines",
    seeds: || {
        texts(&[
            "{\"acc\": 0.5}\n",
            "text\n{\"acc\": 1, \"acc\": 2}\n{\"acc\": NaN}\n",
            "{\"acc\": 1e999}\r\n{\"a\": {\"acc\": 1}}\n[1]\n",
            "{\"acc\": \"0.5\"}\n{\"acc\": null}\n",
        ])
    },
    harness: || {
        Box::new(|input| {
            let mut whole = MetricScanner::new("acc");
            let mut found = whole.feed(input);
            found.extend(whole.finish());
            // The result must not depend on chunk boundaries.
            let mut pieces = MetricScanner::new("acc");
            let mut chunked = Vec::new();
            for chunk in input.chunks(7) {
                chunked.extend(pieces.feed(chunk));
            }
            chunked.extend(pieces.finish());
            // Compare as text, because a diverged beam reports NaN, which is not equal to itself.
            assert_eq!(format!("{found:?}"), format!("{chunked:?}"));
            format!(
                "{} {}",
                "x".repeat(found.len().min(5)),
                matches!(last_object(input), TrailingObject::Object(_))
            )
        })
    },
    quick_inputs: 8_000,
};
pub(super) const TABLE: Parser = Parser {
    name: "results-table",
    seeds: || {
        texts(&[
            "{\"a\": 1, \"b\": \"x,y\"}\n{\"a\": [1, {}], \"status\": \"\\r\\n\\\"\"}\n{\"index\": null}",
        ])
    },
    harness: || {
        Box::new(|input| {
            // The worker only stores results that are JSON objects.
            let object = |line: &[u8]| {
                let text = std::str::from_utf8(line).ok()?;
                let value: serde_json::Value = serde_json::from_str(text).ok()?;
                value.is_object().then(|| Arc::from(text))
            };
            let rows: Vec<BeamRow> = input
                .split(|b| *b == b'\n')
                .take(50)
                .zip(0..)
                .map(|(line, index)| BeamRow {
                    index,
                    runner: "main".to_owned(),
                    point: format!("{{\"n\":{index}}}"),
                    status: "done".to_owned(),
                    reason: None,
                    result: object(line),
                })
                .collect();
            let mut columns = Columns::new(["n".to_owned()], None);
            let wide = rows.iter().any(|row| columns.scan_row(row).is_err());
            let lines: String = rows.iter().map(|row| columns.row(row)).collect();
            format!("{wide} {} {}", lines.contains('"'), columns.header().len())
        })
    },
    quick_inputs: 4_000,
};
pub(super) const QUERY: Parser = Parser {
    name: "query",
    seeds: || {
        texts(&[
            "limit=5&cursor=j.01k8z3v6m0000000000000000a",
            "label=a=b&label=c%3dd",
            "follow&offset=7&stream=stderr",
            "path=%2fa%20b+c&mode=755&mkdir=1",
            "state=QUEUED&name=a",
            "since=5&subject=x",
        ])
    },
    harness: || {
        Box::new(|input| {
            let text = String::from_utf8_lossy(input);
            ROUTES
                .iter()
                .filter(|r| !r.query.is_empty())
                .step_by(3)
                .map(|r| outcome(prism_gateway::check_query(r, &text)))
                .collect()
        })
    },
    quick_inputs: 4_000,
};
pub(super) const TOKEN: Parser = Parser {
    name: "token",
    seeds: || vec![format!("pt_01k8z3v6m0000000000000000a_{}", "0".repeat(64)).into_bytes()],
    harness: || {
        Box::new(|input| {
            let text = String::from_utf8_lossy(input);
            prism_gateway::read_token(&text).is_some().to_string()
        })
    },
    quick_inputs: 20_000,
};
pub(super) const CONTEXTS: Parser = Parser {
    name: "contexts-file",
    seeds: || {
        texts(&[
            "current = \"dev\"\n\n[contexts.dev]\napi = \"http://127.0.0.1:1\"\ntoken = \"pt_x\"\n",
        ])
    },
    harness: || {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        Box::new(move |input| {
            let path = directory.path().join("contexts.toml");
            fs::write(&path, input).expect("our own directory can be written");
            fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("it is ours");
            outcome(prism_cli::context::load(&path)).replace(&*path.to_string_lossy(), "")
        })
    },
    quick_inputs: 3_000,
};
