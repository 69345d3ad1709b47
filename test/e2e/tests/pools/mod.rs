//! Pools with each provider. Every pool here replaces the shutdown command.

mod command;
mod ec2;
mod slurm;

use std::fs;

use prism_e2e::{Server, cluster, net, until};
use prism_test_kit::every_test;
use serde_json::{Value, json};

every_test!(group(pools));

const POOL: &str = "/api/v1/pools/burst";
const MAX: usize = 2;
const TASKS: usize = 4;

/// More CPUs than the server has.
fn machine_cpus() -> usize {
    let listed = fs::read_to_string("/proc/cpuinfo").expect("a CPU list");
    listed
        .lines()
        .filter(|l| l.starts_with("processor"))
        .count()
        + 1
}

fn start_server() -> Server {
    cluster::bootstrap_server("home", &["--serf=127.0.0.1:0", "--allow-pool-programs"])
}

/// Runs a test in a network namespace that has only a loopback device.
fn offline(name: &str, test: impl FnOnce()) {
    net::run_in_netns(&format!("pools::{name}"), || {
        // Without a second address, `getaddrinfo` assumes that the host has no IPv4.
        net::connect_machines(&[], "ip link set lo up; ip addr add 192.0.2.1/32 dev lo")
            .expect("a loopback");
        test();
        String::new()
    });
}

fn pool_spec(server: &Server, provider: &str, settings: Value) -> Value {
    let place = &server.place;
    json!({
        "pool": "burst",
        "provider": provider,
        provider: settings,
        "machine": {"cpu": machine_cpus(), "memory": "1Gi"},
        "max": MAX,
        "idle_timeout": "1s",
        "listing_delay": "1s",
        "worker": {
            "program": place.command("prismd").get_program().to_str(),
            "args": ["--pressure-threshold=0.99"],
            "directory": place.path().join("m"),
            "shutdown": format!("echo off >> {}/shutdowns", place.work().display()),
        },
    })
}

fn apply(server: &Server, spec: &Value) {
    let file = server.place.write("pool.yaml", spec.to_string());
    server.ctl(&["pool", "apply", &file]).expect(0);
}

fn set_secret(server: &Server, name: &str, value: &str) {
    let args = ["secret", "set", name, "--pool=burst"];
    server.place.ctl_with(value.as_bytes(), &args).expect(0);
}

#[test]
fn setting_a_secret_mentions_a_missing_pool() {
    let server = start_server();
    let args = ["secret", "set", "cloud", "--pool=typo"];
    let output = server.place.ctl_with(b"value", &args);
    assert!(output.expect(0).stderr.contains("no pool typo yet"));
}

fn pool(server: &Server) -> Value {
    server.api().get(POOL).expect(200).json()
}

fn machines(server: &Server) -> Vec<Value> {
    let machines = pool(server)["machines"].as_array().expect("a list").clone();
    assert!(machines.len() <= MAX, "{machines:?}");
    machines
}

/// Submits tasks that each need a whole machine of the pool.
fn submit(server: &Server, tasks: usize, script: &str) -> String {
    server.submit(&json!({
        "job": "large",
        "array": tasks,
        "command": ["sh", "-c", script],
        "resources": {"cpu": machine_cpus(), "memory": "64Mi"},
        "outputs": ["out.txt"],
        "retries": 0,
        "pools": ["burst"],
    }))
}

fn submit_large_job(server: &Server) -> String {
    let script = "echo log $PRISM_TASK_INDEX; echo output $PRISM_TASK_INDEX > out.txt";
    submit(server, TASKS, script)
}

/// Waits for the job and for an empty pool, then reads what the removed machines produced.
fn finishes_and_shrinks(server: &Server, job: &str) {
    let view = server.finished(job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    until("an empty pool", || {
        machines(server).is_empty().then_some(())
    });
    assert_eq!(pool(server)["state"], "active");
    assert_eq!(cluster::nodes(server).len(), 1);
    server.ctl(&["job", "files", job, "-d", "files"]).expect(0);
    for task in 0..TASKS {
        let logs = server.ctl(&["job", "logs", job, "--task", &task.to_string()]);
        assert_eq!(logs.expect(0).stdout, format!("log {task}\n"));
        let file = server.place.work().join(format!("files/{task}/out.txt"));
        assert_eq!(
            fs::read_to_string(file).expect("an output"),
            format!("output {task}\n")
        );
    }
    directories_are_deleted(server);
}

fn directories_are_deleted(server: &Server) {
    until("the machines' directories to be deleted", || {
        let mut left = fs::read_dir(server.place.path().join("m")).expect("a directory");
        left.next().is_none().then_some(())
    });
}

/// Waits until the pool is paused and returns its error.
fn pause_message(server: &Server) -> String {
    until("a paused pool", || {
        let view = pool(server);
        (view["state"] == "paused").then(|| view["error"].as_str().expect("an error").to_owned())
    })
}
