//! Tests commands, files, snapshots and lifetimes through the HTTP API.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use prism_e2e::{Server, SharedServer, until};
use prism_test_kit::{long, quick};
use serde_json::{Value, json};

use super::ISOLATION;

fn shared_server() -> Arc<Server> {
    static SERVER: SharedServer = SharedServer::new();
    SERVER.get_with(ISOLATION.server_flags)
}

/// A sandbox that is removed at the end of its test.
struct TestSandbox<'s> {
    server: &'s Server,
    id: String,
}

impl<'s> TestSandbox<'s> {
    fn new(server: &'s Server, mut spec: Value) -> Self {
        spec["isolation"] = json!(ISOLATION.name);
        spec["resources"] = json!({"cpu": ISOLATION.small_cpu, "memory": ISOLATION.small_memory});
        let created = server.api().post("/api/v1/sandboxes", &spec);
        let mut view = created.json();
        let id = view["id"].as_str().expect("a sandbox has an id").to_owned();
        // An emulated boot can take longer than the server waits.
        if ISOLATION.name == "microvm" && view["status"] == "STARTING" {
            view = until("the boot", || {
                let view = server.api().get(&format!("/api/v1/sandboxes/{id}")).json();
                (view["status"] != "STARTING").then_some(view)
            });
        } else {
            created.expect(201);
        }
        assert_eq!(view["status"], "RUNNING", "{view}");
        Self { server, id }
    }

    fn path(&self, rest: &str) -> String {
        format!("/api/v1/sandboxes/{}{rest}", self.id)
    }

    /// Runs a shell command and returns its exit code, stdout and stderr.
    fn sh(&self, line: &str) -> (i64, String, String) {
        let body = json!({"argv": ["sh", "-c", line], "timeout": "60s"});
        let response = self
            .server
            .api()
            .post(&self.path("/exec?stream=true"), &body)
            .expect(200);
        let mut text: BTreeMap<String, String> = BTreeMap::new();
        let mut code = None;
        for line in response.text().lines() {
            let event: Value = serde_json::from_str(line).expect("each line is JSON");
            assert!(event["error"].is_null(), "{event}");
            if let Some(stream) = event["stream"].as_str() {
                text.entry(stream.to_owned())
                    .or_default()
                    .push_str(event["text"].as_str().unwrap_or_default());
            }
            code = event["exit"]["code"].as_i64().or(code);
        }
        let mut take = |stream: &str| text.remove(stream).unwrap_or_default();
        (code.unwrap_or(-1), take("stdout"), take("stderr"))
    }
}

impl Drop for TestSandbox<'_> {
    fn drop(&mut self) {
        // The test may have deleted the sandbox already.
        let _ = self
            .server
            .api()
            .try_send("DELETE", &self.path(""), &[], b"");
    }
}

#[test]
#[long]
fn a_command_streams_its_output_and_ends_with_its_code() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let (code, out, err) = sandbox.sh("echo one; echo two >&2; exit 7");
    assert_eq!((code, out.as_str(), err.as_str()), (7, "one\n", "two\n"));
}

#[test]
#[quick]
fn cli_exec_forwards_stdin_and_the_exit_code() {
    let server = shared_server();
    let id = server
        .ctl(&[
            "sandbox",
            "create",
            "--name=cli-box",
            "--isolation",
            ISOLATION.name,
            "-ojson",
        ])
        .expect(0)
        .json()["id"]
        .clone();
    assert!(id.is_string());
    let out = server
        .ctl(&[
            "sandbox",
            "exec",
            "cli-box",
            "--",
            "sh",
            "-c",
            "echo $((6*7)); exit 5",
        ])
        .expect(5);
    assert_eq!(out.stdout, "42\n");
    let out = server
        .place
        .ctl_with(
            b"some\ninput\n",
            &["sandbox", "exec", "-i", "cli-box", "--", "wc", "-l"],
        )
        .expect(0);
    assert_eq!(out.stdout.trim(), "2");
    let listed = server.ctl(&["sandbox", "ls"]).expect(0).stdout;
    assert!(listed.contains("cli-box"), "{listed}");
    server.ctl(&["sandbox", "rm", "cli-box"]).expect(0);
    server
        .ctl(&["sandbox", "exec", "cli-box", "--", "true"])
        .expect(1);
}

#[test]
fn files_round_trip_unchanged() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let content: Vec<u8> = (0..=255u8).cycle().take(300_000).collect();
    let file = sandbox.path("/files?path=/work/in/data.bin");
    server.api().send(
        "PUT",
        &sandbox.path("/files?path=/work/in&mkdir=true"),
        &[],
        b"",
    );
    let put = server.api().send("PUT", &file, &[], &content);
    assert!(put.status < 300, "{}", put.text());
    assert_eq!(sandbox.sh("wc -c </work/in/data.bin").1.trim(), "300000");
    assert_eq!(server.api().get(&file).expect(200).body, content);
    let list = server
        .api()
        .get(&sandbox.path("/files?path=/work/in&list=true"))
        .expect(200)
        .json();
    assert_eq!(list["entries"][0]["name"], "data.bin", "{list}");
    assert!(server.api().delete(&file).status < 300);
    assert_eq!(server.api().get(&file).status, 404);
}

#[test]
fn files_are_copied_both_ways_by_the_command_line() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let local = server.place.write("to-copy.txt", "as it is\n");
    server
        .ctl(&[
            "sandbox",
            "cp",
            &local,
            &format!("{}:/work/there.txt", sandbox.id),
        ])
        .expect(0);
    assert_eq!(sandbox.sh("cat /work/there.txt").1, "as it is\n");
    let relative = format!("{}:beneath.txt", sandbox.id);
    server.ctl(&["sandbox", "cp", &local, &relative]).expect(0);
    let content = sandbox.sh("cat /work/beneath.txt").1;
    assert_eq!(content, "as it is\n", "relative paths are beneath /work");
    let downloaded = server.place.work().join("back.txt");
    let from = format!("{}:/work/there.txt", sandbox.id);
    server
        .ctl(&["sandbox", "cp", &from, &downloaded.to_string_lossy()])
        .expect(0);
    assert_eq!(
        fs::read_to_string(downloaded).expect("it was copied"),
        "as it is\n"
    );
}

#[test]
fn paths_cannot_escape_a_sandbox() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let secret = server.place.write("secret.txt", "of the host\n");
    sandbox.sh(&format!("mkdir -p /work; ln -s {secret} /work/link; ln -s / /work/root; ln -s /proc/1/root /work/proc"));
    for path in [
        secret.clone(),
        format!("/work/../..{secret}"),
        "/work/link".to_owned(),
        format!("/work/root{secret}"),
        format!("/work/proc{secret}"),
        format!("/proc/self/root{secret}"),
    ] {
        let response = server
            .api()
            .get(&sandbox.path(&format!("/files?path={path}")));
        assert!(
            (400..500).contains(&response.status),
            "{path}: {} {}",
            response.status,
            response.text()
        );
        assert!(!response.text().contains("of the host"), "{path}");
    }
    let (code, out, _) = sandbox.sh(&format!("cat {secret}"));
    assert!(code != 0 && out.is_empty(), "{out}");
}

#[test]
#[long]
fn a_sandbox_sees_no_network_and_no_other_process() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let (_, out, _) = sandbox.sh("cut -d: -f1 /proc/net/dev | tail -n +3 | tr -d ' '");
    assert_eq!(out.trim(), "lo");
    // A guest also lists its kernel's threads, which have no memory of their own.
    let (_, out, _) = sandbox.sh("grep -ls VmSize /proc/[0-9]*/status | wc -l");
    assert!(out.trim().parse::<u32>().expect("a number") < 12, "{out}");
    if ISOLATION.name == "microvm" {
        // Root is unrestricted on the guest's own kernel.
        return;
    }
    let (_, out, _) = sandbox.sh("grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status");
    // Only the capabilities that root needs for the sandbox's own files and processes.
    assert!(out.contains("CapEff:\t00000000000000fb"), "{out}");
    assert!(out.contains("NoNewPrivs:\t1"), "{out}");
    assert!(out.contains("Seccomp:\t2"), "{out}");
}

#[test]
#[long]
fn sandboxes_restored_from_a_snapshot_are_independent_copies() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    assert_eq!(sandbox.sh("echo before > /work/state").0, 0);
    let snapshot = server
        .api()
        .post(&sandbox.path("/snapshots"), &json!({}))
        .expect(201)
        .json();
    assert_eq!(sandbox.sh("echo after > /work/state").0, 0);
    let forks: Vec<TestSandbox<'_>> = (0..2)
        .map(|_| TestSandbox::new(&server, json!({"snapshot": snapshot["id"]})))
        .collect();
    for fork in &forks {
        assert_eq!(fork.sh("cat /work/state").1, "before\n");
    }
    forks[0].sh("echo mine > /work/state");
    assert_eq!(forks[1].sh("cat /work/state").1, "before\n");
    assert_eq!(sandbox.sh("cat /work/state").1, "after\n");
    let listed = server
        .api()
        .get(&sandbox.path("/snapshots"))
        .expect(200)
        .json();
    assert_eq!(
        listed["items"].as_array().map(Vec::len),
        Some(1),
        "{listed}"
    );
}

#[test]
#[long]
fn a_sandbox_expires_after_its_timeout() {
    let server = shared_server();
    // A microVM can expire before it has booted.
    let resources = json!({"cpu": ISOLATION.small_cpu, "memory": ISOLATION.small_memory});
    let spec = json!({"timeout": "1s", "isolation": ISOLATION.name, "resources": resources});
    let created = server.api().post("/api/v1/sandboxes", &spec).json();
    let path = format!("/api/v1/sandboxes/{}", created["id"].as_str().unwrap());
    let view = until("its end", || {
        let view = server.api().get(&path).expect(200).json();
        (view["status"] == "STOPPED").then_some(view)
    });
    assert_eq!(view["reason"], "expired", "{view}");
}

#[test]
#[long]
fn an_exec_accepts_input_and_signals() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({}));
    let body = json!({"id": "feeder", "argv": ["cat"], "stdin": true});
    server.api().post(&sandbox.path("/exec"), &body);
    let input = |path: &str, bytes: &[u8]| {
        let response = server.api().send("POST", &sandbox.path(path), &[], bytes);
        assert!(response.status < 300, "{}", response.text());
    };
    input("/execs/feeder/input", b"fed ");
    input("/execs/feeder/input?eof=true", b"twice");
    let view = server
        .api()
        .get(&sandbox.path("/execs/feeder?wait=60"))
        .expect(200)
        .json();
    assert_eq!(view["exit"]["code"], 0, "{view}");
    assert_eq!(
        server
            .api()
            .get(&sandbox.path("/execs/feeder/output"))
            .expect(200)
            .text(),
        "fed twice"
    );
    server.api().post(
        &sandbox.path("/exec"),
        &json!({"id": "sleeper", "argv": ["sleep", "600"]}),
    );
    let signal = server.api().post(
        &sandbox.path("/execs/sleeper/signal"),
        &json!({"signal": "KILL"}),
    );
    assert!(signal.status < 300, "{}", signal.text());
    let view = server
        .api()
        .get(&sandbox.path("/execs/sleeper?wait=60"))
        .expect(200)
        .json();
    assert_eq!(view["exit"]["signal"], 9, "{view}");
}

#[test]
fn more_processes_than_allowed_cannot_be_started() {
    let server = shared_server();
    let sandbox = TestSandbox::new(&server, json!({"pids": 8}));
    let (_, out, err) =
        sandbox.sh("for i in 1 2 3 4 5 6 7 8 9 10 11 12; do sleep 5 & done; echo made");
    assert!(!err.is_empty() || !out.contains("made"), "{out} {err}");
}
