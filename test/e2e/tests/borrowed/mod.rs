//! Borrowed workers. The tests start each worker themselves, with the token that its pool issued.
//! The shutdown command only creates a file.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod leaving;
mod results;
mod startup;

use std::fs;

use prism_e2e::cluster::{self, Worker};
use prism_e2e::{Output, Server, TIMEOUT, until};
use prism_test_kit::every_test;
use serde_json::{Value, json};

every_test!(group(cluster));

/// More CPUs than the server has, so that tasks need the pool.
const CPUS: u32 = 1024;

struct Cluster {
    server: Server,
    started: Vec<String>,
}

impl Cluster {
    fn new(idle_timeout: &str) -> Self {
        let server = cluster::bootstrap_server("home", &["--serf=127.0.0.1:0", "--allow-plain"]);
        let provider = server
            .place
            .write("provider.py", include_str!("provider.py"));
        let pool = json!({
            "pool": "burst",
            "provider": "command",
            "command": {"run": ["python3", provider, server.place.work().join("machines")]},
            "machine": {"cpu": CPUS, "memory": "1Gi"},
            "max": 1,
            "idle_timeout": idle_timeout,
            "listing_delay": "1s",
            "worker": {"shutdown": "true"},
        });
        let file = server.place.write("pool.yaml", pool.to_string());
        server.ctl(&["pool", "apply", &file]).expect(0);
        Self {
            server,
            started: Vec::new(),
        }
    }

    fn submit(&self, tasks: u32, script: &str) -> String {
        self.server.submit(&json!({
            "job": "offloaded",
            "array": tasks,
            "command": ["sh", "-c", script],
            "resources": {"cpu": CPUS, "memory": "64Mi"},
            "outputs": ["out"],
            "retries": 0,
            "pools": ["burst"],
        }))
    }

    /// Waits for the pool to request another machine. Returns its name, server address and token.
    fn next_request(&mut self) -> [String; 3] {
        let request = until("a request for a machine", || {
            let files = fs::read_dir(self.server.place.work().join("machines")).ok()?;
            files
                .filter_map(|file| fs::read(file.ok()?.path()).ok())
                .filter_map(|bytes| serde_json::from_slice::<Value>(&bytes).ok())
                .find(|request| !self.started.iter().any(|name| request["machine"] == *name))
        });
        let fields = [
            &request["machine"],
            &request["servers"][0],
            &request["token"],
        ];
        let fields = fields.map(|field| field.as_str().unwrap().to_owned());
        self.started.push(fields[0].clone());
        fields
    }

    fn start_machine(&mut self, flags: &[&str]) -> Worker {
        let [name, address, token] = self.next_request();
        let cpu = format!("--cpu={CPUS}");
        launch(&name, &address, &token, &[&[&*cpu], flags].concat())
    }

    /// Starts a machine whose task prints a line and then waits. It exits with 0 on SIGTERM.
    fn start_busy_machine(&mut self, flags: &[&str]) -> (String, Worker) {
        let script = "trap 'echo stopped; exit 0' TERM; echo attempt $PRISM_TASK_ATTEMPT
            if [ $PRISM_TASK_ATTEMPT = 1 ]; then sleep 600 & wait; sleep 600; fi";
        let job = self.submit(1, script);
        let worker = self.start_machine(flags);
        until("the task's first line", || {
            let logs = self.server.api().get(&format!("/api/v1/jobs/{job}/logs"));
            (logs.text() == "attempt 1\n").then_some(())
        });
        (job, worker)
    }

    fn logs(&self, job: &str, query: &str) -> String {
        let path = format!("/api/v1/jobs/{job}/logs?{query}");
        self.server.api().get(&path).expect(200).text()
    }
}

fn launch(name: &str, address: &str, token: &str, flags: &[&str]) -> Worker {
    let mut worker = Worker::new(name);
    let command = worker.place.command("prismd");
    launch_by(&mut worker, command, (address, token), flags);
    worker
}

fn launch_by(
    worker: &mut Worker,
    command: std::process::Command,
    (address, token): (&str, &str),
    flags: &[&str],
) {
    let shutdown = format!(
        "--shutdown-command=touch {}/off",
        worker.place.work().display()
    );
    let flags = [
        &["--borrowed", "--pressure-threshold=0.99", &shutdown],
        flags,
    ]
    .concat();
    worker.launch_with(command, address, Some(token), &flags);
}

/// Waits for the worker to exit, checks that it shut down completely, and deletes its files.
#[track_caller]
fn exit_of(mut worker: Worker, code: i32) -> Output {
    let output = worker.take().wait(TIMEOUT).expect(code);
    assert!(
        worker.place.work().join("off").exists(),
        "{}",
        output.stderr
    );
    until("the worker's processes to exit", || {
        worker.place.processes().is_empty().then_some(())
    });
    output
}
