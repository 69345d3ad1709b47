//! Tests traces with a receiver that decodes them with OpenTelemetry's Python package.

use std::net::TcpListener;
use std::process::Command;

use prism_e2e::cluster::{
    IGNORE_PRESSURE, LOOPBACK, Worker, bootstrap_server, joined, wait_healthy,
};
use prism_e2e::{Response, Running, Server, TestEnv, until};
use prism_test_kit::needs;
use serde_json::{Value, json};

const CALLER_SPAN: &str = "00000000000000aa";

struct Receiver(Running);

impl Receiver {
    /// Also returns the flag that sends traces to the receiver.
    fn start(place: &TestEnv) -> (Self, String) {
        let mut command = Command::new("/opt/prism-test/clients/bin/python");
        command.arg(TestEnv::repo(
            "test/e2e/tests/observability/otlp_receiver.py",
        ));
        let running = place.launch(command);
        let port = until("the receiver's port", || {
            running.stdout().trim().parse::<u16>().ok()
        });
        let flag = format!("--otlp-endpoint=http://127.0.0.1:{port}");
        (Self(running), flag)
    }

    fn spans_with(&self, key: &str, value: &str) -> Vec<Value> {
        let output = self.0.stdout();
        let spans = output
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        spans.filter(|span| span[key] == value).collect()
    }

    fn spans(&self, trace: &str) -> Vec<Value> {
        self.spans_with("trace", trace)
    }

    /// Waits for a chain from the caller to a span of this name, and returns each link as `NODE NAME`.
    fn path_to(&self, trace: &str, name: &str) -> Vec<String> {
        until(&format!("{name} in trace {trace}"), || {
            let spans = self.spans(trace);
            let mut span = spans.iter().find(|span| span["name"] == name)?;
            let mut path = Vec::new();
            for _ in 0..spans.len() {
                let node = span["service.instance.id"].as_str()?;
                path.insert(0, format!("{node} {}", span["name"].as_str()?));
                if span["parent"] == CALLER_SPAN {
                    return Some(path);
                }
                span = spans.iter().find(|other| other["id"] == span["parent"])?;
            }
            None
        })
    }
}

fn send(server: &Server, method: &str, path: &str, traceparent: &str, spec: &Value) -> Response {
    let headers = [
        ("traceparent", traceparent),
        ("content-type", "application/json"),
    ];
    let (path, body) = (format!("/api/v1/{path}"), spec.to_string());
    let answer = server.api().send(method, &path, &headers, body.as_bytes());
    assert!(answer.status < 300, "{}", answer.text());
    answer
}

#[test]
#[needs(api_clients)]
fn a_trace_leads_through_a_follower_to_each_kind_of_work_on_a_worker() {
    let place = TestEnv::new();
    let (receiver, endpoint) = Receiver::start(&place);
    let flags = [LOOPBACK, endpoint.as_str()];
    let leader = bootstrap_server("s1", &flags);
    let follower = joined(&leader, "s2", &flags);
    let mut worker = Worker::joined(&leader, "w1", &[IGNORE_PRESSURE, endpoint.as_str()]);
    for server in ["s1", "s2"] {
        wait_healthy(&leader, server);
        leader.ctl(&["node", "cordon", server]).expect(0);
    }
    let job = json!({"job": "quick", "command": ["true"]});
    let workload =
        json!({"workload": "web", "command": ["sleep", "600"], "resources": {"cpu": "100m"}});
    for (digit, method, route, spec, start) in [
        ("1", "POST", "jobs", job, "task.start"),
        ("2", "PUT", "workloads/{name}", workload, "instance.start"),
        ("3", "POST", "sandboxes", json!({}), "instance.start"),
    ] {
        let (trace, path) = (digit.repeat(32), route.replace("{name}", "web"));
        let traceparent = format!("00-{trace}-{CALLER_SPAN}-01");
        send(&follower, method, &path, &traceparent, &spec);
        let expected = [
            format!("s2 {method} /api/v1/{route}"),
            format!("s1 {method} /api/v1/{route}"),
            "s1 schedule".to_owned(),
            format!("w1 {start}"),
        ];
        assert_eq!(receiver.path_to(&trace, start), expected);
        assert_eq!(receiver.path_to(&trace, "commit")[2], "s1 commit");
        for log in [leader.log(), worker.running().stderr()] {
            assert!(log.contains(&format!("trace_id={trace}")), "{log}");
        }
    }
}

#[test]
#[needs(api_clients)]
fn a_large_job_exports_few_spans_and_an_unsampled_job_none() {
    let place = TestEnv::new();
    let (receiver, endpoint) = Receiver::start(&place);
    let mut server = Server::start_with(&[IGNORE_PRESSURE, endpoint.as_str()]);
    let run = |traceparent: &str, count: u32| {
        let spec = json!({"job": "quick", "command": ["true"], "array": count});
        let answer = send(&server, "POST", "jobs", traceparent, &spec);
        server.finished(answer.json()["id"].as_str().expect("a job id"));
        answer.header("x-trace-id").expect("a trace id").to_owned()
    };
    let unsampled = run(&format!("00-{}-{CALLER_SPAN}-00", "4".repeat(32)), 1);
    let large = run("invalid, so a new trace starts", 50);
    let last = run("", 1);
    until("the last job's spans", || receiver.spans(&last).pop());
    // The request, its commit, one node and 16 tasks.
    assert_eq!(receiver.spans(&large).len(), 19);
    assert!(receiver.spans(&unsampled).is_empty());
    server.stop().expect(0);
}

#[test]
#[needs(api_clients)]
fn a_dashboard_action_returns_its_trace_id() {
    let place = TestEnv::new();
    let (receiver, endpoint) = Receiver::start(&place);
    let mut server = Server::start_with(&[IGNORE_PRESSURE, endpoint.as_str()]);
    let visitor = prism_e2e::dashboard::Visitor::log_in(server.api());
    let answer = visitor
        .post("/ui/submit/command", "command=true")
        .expect(303);
    let trace = answer.header("x-trace-id").expect("a trace id");
    until("the action's spans", || receiver.spans(trace).pop());
    server.stop().expect(0);
}

#[test]
fn a_collector_that_never_responds_blocks_neither_work_nor_shutdown() {
    let collector = TcpListener::bind("127.0.0.1:0").expect("a free port");
    collector.set_nonblocking(true).expect("an open socket");
    let address = collector.local_addr().expect("an open socket");
    let mut server = Server::start_with(&[
        IGNORE_PRESSURE,
        &format!("--otlp-endpoint=http://{address}"),
    ]);
    let spec = json!({"job": "quick", "command": ["true"]});
    server.finished(&server.submit(&spec));
    let _stalled = until("an export", || collector.accept().ok());
    let job = server.finished(&server.submit(&spec));
    assert_eq!(job["status"], "COMPLETED");
    server.stop().expect(0);
}

#[test]
#[needs(api_clients)]
fn a_turn_that_crashes_has_each_span_and_log_line_once() {
    let place = TestEnv::new();
    let (receiver, endpoint) = Receiver::start(&place);
    let mut server = Server::start_with(&[IGNORE_PRESSURE, endpoint.as_str()]);
    let program = TestEnv::repo("test/e2e/tests/observability/traced_shop.py");
    place.write("shop.py", std::fs::read(program).expect("the program"));
    let spec = "{agent: shop, command: [python3, shop.py], files: [shop.py], python: none}";
    let spec = place.write("shop.yaml", spec);
    let agent = |args: &[&str]| server.ctl(&[&["agent"], args].concat()).expect(0);
    agent(&["deploy", &spec]);
    agent(&["call", "shop/ada", "handle", "\"private question\""]);

    let turn = until("the turn's span", || {
        receiver.spans_with("name", "invoke_agent shop").pop()
    });
    assert_eq!(turn["gen_ai.conversation.id"], "shop/ada");
    let spans = receiver.spans_with("gen_ai.agent.name", "shop");
    let outline = spans.iter().map(|span| {
        assert_eq!(span["trace"], turn["trace"]);
        assert!(!span.to_string().contains("private"), "{span}");
        json!([
            span["name"],
            span["error.type"],
            span["parent"] == turn["id"]
        ])
    });
    let expected = json!([
        ["step model", null, true],
        ["execute_tool refund", "lost", true],
        ["execute_tool refund", null, true],
        ["invoke_agent shop", null, false],
    ]);
    assert_eq!(Value::from_iter(outline), expected);
    assert_eq!(spans[2]["gen_ai.tool.name"], "refund");
    assert_ne!(spans[1]["id"], spans[2]["id"]);

    let logs = until("the turn's last line", || {
        let output = agent(&["logs", "shop/ada"]);
        Some([output.stdout, output.stderr].concat()).filter(|it| it.contains("done"))
    });
    let counts = ["asking", "answered", "refunding", "done"].map(|it| logs.matches(it).count());
    assert_eq!(counts, [1, 1, 2, 1], "{logs}");
    server.stop().expect(0);
}
