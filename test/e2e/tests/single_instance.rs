//! Tests that runs of a `single_instance: true` job never overlap and have increasing numbers, even if a node is partitioned or
//! its `prismd` is frozen. Nodes run in network namespaces.

use std::fs;

use prism_e2e::cluster::{Worker, nodes, token, wait_healthy};
use prism_e2e::net::{self, connect_machines, run_in_netns};
use prism_e2e::{Server, TestEnv, until};
use prism_test_kit::{every_test, needs};
use rustix::process::Signal;
use serde_json::{Value, json};

every_test!(group(networks));

/// Task script that repeatedly prints its fencing token and the time.
const STAMP_SCRIPT: &str = "while :; do echo \"$PRISM_FENCE $(date +%s%N)\"; sleep 0.05; done";

/// A duration longer than a lease, in nanoseconds.
const BEYOND_LEASE_NANOS: u64 = 18_000_000_000;

#[test]
#[needs(root, iproute2)]
fn attempts_never_overlap_and_fencing_tokens_increase() {
    let name = "single_instance::attempts_never_overlap_and_fencing_tokens_increase";
    run_in_netns(name, check_failovers);
}

const NETWORK_SETUP: &str = "
ip link set lo up
ip link add tow type veth peer name out netns $w
ip addr add 10.73.0.1/24 dev tow
ip link set tow up
nsenter -t $w -n ip link set lo up
nsenter -t $w -n ip addr add 10.73.0.2/24 dev out
nsenter -t $w -n ip link set out up";

/// A worker, optionally in its own network namespace.
struct Machine {
    name: &'static str,
    worker: Worker,
    namespace: Option<net::Machine>,
}

impl Machine {
    fn new(name: &'static str, namespace: Option<net::Machine>) -> Self {
        let worker = Worker::new(name);
        Self {
            name,
            worker,
            namespace,
        }
    }

    fn start(&mut self, server: &Server) {
        let (token, _) = token(server, &[]);
        let place = &self.worker.place;
        let prismd = match &self.namespace {
            Some(machine) => machine.prism(place, "prismd"),
            None => place.command("prismd"),
        };
        let address = "10.73.0.1:4200";
        self.worker.launch_with(prismd, address, Some(&token), &[]);
        self.wait_healthy(server);
    }

    fn wait_healthy(&self, server: &Server) {
        wait_healthy(server, self.name);
    }

    /// The fencing tokens and timestamps that an attempt has printed so far.
    fn stamps(&self, job: &str, attempt: u32) -> Vec<(u64, u64)> {
        let dir = self
            .worker
            .place
            .data()
            .join(format!("worker/logs/{job}/0.{attempt}"));
        let mut files: Vec<_> = fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|f| f.path())
            .filter(|p| p.to_string_lossy().contains("stdout."))
            .collect();
        files.sort();
        let bytes = files.iter().flat_map(|f| fs::read(f).unwrap_or_default());
        let bytes: Vec<u8> = bytes.collect();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        // The last line may be cut short.
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        whole
            .lines()
            .map(|line| {
                let (fence, time) = line.split_once(' ').expect("two words");
                (
                    fence.parse().expect("a number"),
                    time.parse().expect("a time"),
                )
            })
            .collect()
    }

    fn last_stamp(&self, job: &str, attempt: u32) -> u64 {
        self.stamps(job, attempt)
            .last()
            .map_or(0, |(_, time)| *time)
    }

    /// Waits until the attempt produces output on this node.
    fn wait_running(&self, job: &str, attempt: u32) {
        until(&format!("attempt {attempt} on {}", self.name), || {
            (self.stamps(job, attempt).len() > 5).then_some(())
        });
    }
}

/// Asserts that `attempt` stopped on `old` before the next attempt started on `new`. Returns the gap in milliseconds.
fn assert_handover(job: &str, old: &Machine, new: &Machine, attempt: u32) -> u64 {
    new.wait_running(job, attempt + 1);
    let (before, after) = (old.stamps(job, attempt), new.stamps(job, attempt + 1));
    let (last, first) = (before.last().expect("it ran").1, after[0].1);
    assert!(
        last < first,
        "attempt {attempt} was there at {last}, the next began at {first}"
    );
    let fence = before[0].0;
    let fenced = |stamps: &[(u64, u64)], fence| stamps.iter().all(|(f, _)| *f == fence);
    assert!(fenced(&before, fence) && fenced(&after, fence + 1));
    (first - last) / 1_000_000
}

fn task(server: &Server, job: &str) -> Value {
    let page = server.api().get(&format!("/api/v1/jobs/{job}/tasks"));
    page.expect(200).json()["items"][0].clone()
}

fn check_failovers() -> String {
    let place = TestEnv::new();
    let namespace = net::Machine::new(&place);
    connect_machines(&[("w", &namespace)], NETWORK_SETUP).expect("a network");
    let server = Server::start_with(&["--serf=10.73.0.1:4200"]);
    let own = nodes(&server)[0]["name"].clone();
    let own = own.as_str().expect("a name");
    server.ctl(&["node", "cordon", own]).expect(0);
    let mut far = Machine::new("far", Some(namespace));
    let mut near = Machine::new("near", None);
    far.start(&server);
    let job = server.submit(&json!({
        "job": "only", "single_instance": true, "command": ["sh", "-c", STAMP_SCRIPT],
        "resources": {"cpu": "100m", "memory": "32Mi"},
    }));
    far.wait_running(&job, 1);
    near.start(&server);
    assert_bounds_shown(&server, &job);

    // Partition the worker. Its prismd keeps running but receives no messages.
    connect_machines(&[], "ip link set tow down").expect("it goes down");
    let gap = assert_handover(&job, &far, &near, 1);
    println!("cut off: nothing ran for {gap} ms");
    let ended = far.last_stamp(&job, 1);
    connect_machines(&[], "ip link set tow up").expect("it comes up");
    far.wait_healthy(&server);
    assert_eq!(
        far.last_stamp(&job, 1),
        ended,
        "it does not come back to life"
    );

    // Freeze prismd. Its supervisor must still stop the attempt.
    near.worker.running().signal(Signal::STOP);
    let gap = assert_handover(&job, &near, &far, 2);
    println!("stopped: nothing ran for {gap} ms");
    let ended = near.last_stamp(&job, 2);
    near.worker.running().signal(Signal::CONT);
    near.wait_healthy(&server);
    assert_eq!(
        near.last_stamp(&job, 2),
        ended,
        "it does not come back to life"
    );

    // Kill and restart prismd within the lease. The attempt continues and the lease is renewed.
    let killed = far.last_stamp(&job, 3);
    far.worker.kill();
    far.start(&server);
    until("it to run beyond its lease", || {
        (far.last_stamp(&job, 3) > killed + BEYOND_LEASE_NANOS).then_some(())
    });
    let view = task(&server, &job);
    let fence = far.stamps(&job, 3)[0].0;
    assert_eq!(
        (&view["attempt"], &view["fence"]),
        (&json!(3), &json!(fence)),
        "{view}"
    );

    server.ctl(&["job", "cancel", &job]).expect(0);
    assert_eq!(server.finished(&job)["status"], "CANCELLED");
    for place in [&server.place, &far.worker.place, &near.worker.place] {
        place.assert_no_panic();
    }
    "no two at once".to_owned()
}

/// Checks that `job get` and `explain` show the time bounds of the single-instance guarantee.
fn assert_bounds_shown(server: &Server, job: &str) {
    let (get, explain) = (["job", "get", job], ["explain", job]);
    for args in [&get[..], &explain[..]] {
        let stdout = server.ctl(args).expect(0).stdout;
        let flat = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        for word in ["single instance", "12s", "17s"] {
            assert!(flat.contains(word), "{word}: {stdout}");
        }
    }
}
