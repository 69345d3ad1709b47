//! Tests that a worker functions behind NAT and that traffic between nodes is encrypted. The server, worker and NAT router run in
//! network namespaces, with packets captured on the router.

use std::fs;

use prism_e2e::cluster::{nodes, state, token};
use prism_e2e::net::{Machine, connect_machines, run_in_netns};
use prism_e2e::{Running, Server, TestEnv, until};
use prism_test_kit::{every_test, needs};
use serde_json::json;

every_test!(group(networks));

/// Python script that writes all packets on a network device to a file. Prints `listening` once it is ready.
const SNIFFER: &str = r#"
import socket, sys
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(3))
sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 20)
sock.bind((sys.argv[1], 0))
print("listening", flush=True)
with open(sys.argv[2], "wb", buffering=0) as out:
    while True:
        out.write(sock.recv(65535))
"#;

/// Marker placed in every kind of user data. It must never appear in the capture.
const CANARY: &str = "canary-f3a91c";

#[test]
#[needs(iptables)]
fn a_worker_behind_nat_works_and_its_traffic_is_encrypted() {
    let name = "capture::a_worker_behind_nat_works_and_its_traffic_is_encrypted";
    run_in_netns(name, capture_and_check);
}

/// Topology: server 10.71.0.1 — 10.71.0.2 router 192.168.71.1 — 192.168.71.2 worker. The server has
/// no route to the worker.
const NETWORK_SETUP: &str = "
ip link set lo up
ip link add tor type veth peer name tos netns $r
ip addr add 10.71.0.1/24 dev tor
ip link set tor up
in_r() { nsenter -t $r -n \"$@\"; }
in_w() { nsenter -t $w -n \"$@\"; }
in_r ip link set lo up
in_r ip addr add 10.71.0.2/24 dev tos
in_r ip link set tos up
in_r ip link add tow type veth peer name out netns $w
in_r ip addr add 192.168.71.1/24 dev tow
in_r ip link set tow up
nsenter -t $r -n sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'
in_r iptables -t nat -A POSTROUTING -o tos -j MASQUERADE
in_w ip link set lo up
in_w ip addr add 192.168.71.2/24 dev out
in_w ip link set out up
in_w ip route add default via 192.168.71.1";

fn capture_and_check() -> String {
    let place = TestEnv::new();
    let (router, worker) = (Machine::new(&place), Machine::new(&place));
    connect_machines(&[("r", &router), ("w", &worker)], NETWORK_SETUP).expect("a network");
    let server = Server::start_with(&["--serf=10.71.0.1:4200"]);
    let sniffer = place.write("sniff.py", SNIFFER);
    let capture = place.work().join("seen");
    let mut command = router.command("python3");
    command
        .args([&sniffer, "tow"])
        .arg(&capture)
        .env("PLACE", place.path());
    let sniffing = place.launch(command);
    until("the sniffer", || {
        sniffing.stdout().contains("listening").then_some(())
    });
    run_workload(&server, &place, &worker, &router);
    let capture = fs::read(&capture).expect("the sniffer wrote it");
    // A 300 KiB file crossed the router in both directions.
    assert!(
        capture.len() > 600 << 10,
        "{} bytes were seen",
        capture.len()
    );
    for secret in [
        CANARY,
        "Bearer",
        "SPIFFE",
        "spiffe://",
        "/bin/sh",
        "node.json",
    ] {
        let offset = capture
            .windows(secret.len())
            .position(|w| w == secret.as_bytes());
        assert_eq!(offset, None, "{secret} was seen on the way");
    }
    // Positive control: IP addresses are not encrypted, so the search must find them.
    let addresses = [192, 168, 71, 2];
    assert!(capture.windows(4).any(|w| w == addresses));
    server.place.assert_no_panic();
    place.assert_no_panic();
    format!("nothing of ours was seen in {} bytes", capture.len())
}

/// Joins a worker from behind the router, and cordons the server so that all new work runs on the worker.
fn join(server: &Server, place: &TestEnv, worker: &Machine) -> Running {
    let (token, _) = token(server, &[]);
    let file = place.write("token", token);
    let mut command = worker.prism(place, "prismd");
    command
        .args(["--role=worker", "--join=10.71.0.1:4200", "--name=far"])
        .args(["--token-file", &file, "--data-dir"])
        .arg(place.data());
    let running = place.launch(command);
    until("the worker to come", || {
        is_worker_healthy(server).then_some(())
    });
    let all = nodes(server);
    let own = all
        .iter()
        .find(|n| n["name"] != "far")
        .expect("the server's own");
    let own = own["name"].as_str().expect("a name");
    server.ctl(&["node", "cordon", own]).expect(0);
    running
}

fn is_worker_healthy(server: &Server) -> bool {
    state(server, "far").as_deref() == Some("HEALTHY")
}

/// Runs work that contains the canary on the worker behind the router.
fn run_workload(server: &Server, place: &TestEnv, worker: &Machine, router: &Machine) {
    let running = join(server, place, worker);
    let small = json!({"cpu": "100m", "memory": "32Mi"});
    let body = json!({"name": "box", "resources": small, "env": {"SECRET": CANARY}});
    server.api().post("/api/v1/sandboxes", &body).expect(201);
    let line = format!("echo {CANARY}; echo {CANARY} >&2; echo {CANARY} > /work/{CANARY}");
    let output = server
        .ctl(&["sandbox", "exec", "box", "--", "/bin/sh", "-c", &line])
        .expect(0);
    assert_eq!(output.stdout.trim(), CANARY);
    let big = server.place.write("big", CANARY.repeat(25_000));
    server
        .ctl(&["sandbox", "cp", &big, "box:/work/big"])
        .expect(0);
    let downloaded = server.place.work().join("back");
    let downloaded = downloaded.to_string_lossy();
    server
        .ctl(&["sandbox", "cp", "box:/work/big", &downloaded])
        .expect(0);
    let copied = fs::read_to_string(&*downloaded).expect("it came back");
    assert_eq!(copied.len(), CANARY.len() * 25_000);
    let submit = |name: &str| {
        server.submit(&json!({
            "job": name, "resources": small, "env": {"SECRET": CANARY}, "retries": 3,
            "command": ["/bin/sh", "-c", format!("echo '{{\"secret\": \"{CANARY}\"}}'")],
        }))
    };
    let job = submit("before");
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
    assert_eq!(server.results(&job)[0]["result"]["secret"], CANARY);
    // Drop the NAT mappings, as a router restart does. The worker must reconnect on its own.
    let restart_script = "ip link set tos down
         ip addr flush dev tos
         ip addr add 10.71.0.3/24 dev tos
         ip link set tos up";
    router
        .shell(restart_script)
        .expect("a router that starts again");
    let job = submit("after");
    assert_eq!(server.finished(&job)["status"], "COMPLETED");
    assert!(is_worker_healthy(server));
    running.signal(rustix::process::Signal::TERM);
    running.wait(std::time::Duration::from_secs(60)).expect(0);
}
