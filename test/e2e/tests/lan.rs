//! Tests that nodes discover servers on the LAN only when discovery is enabled. Runs in a network namespace, so no traffic
//! reaches the host's network.

use prism_e2e::cluster::{bootstrap_server, token, voters, wait_healthy};
use prism_e2e::net::{connect_machines, run_in_netns};
use prism_e2e::{Server, TestEnv, until};
use prism_test_kit::{assert_contains, every_test, needs};

every_test!(group(networks));

/// Creates one unconnected multicast interface. Kernels without the dummy driver use a veth pair,
/// whose ends must both be up.
const NETWORK_SETUP: &str = "
ip link set lo up
if ! ip link add lan0 type dummy; then
    ip link add lan0 type veth peer name lan1
    ip link set lan1 up
fi
ip addr add 10.213.7.1/24 dev lan0
ip link set lan0 up multicast on
ip route add 224.0.0.0/4 dev lan0";

#[test]
#[needs(root, iproute2)]
fn machines_find_their_servers_by_mdns() {
    run_in_netns("lan::machines_find_their_servers_by_mdns", check_discovery);
}

fn check_discovery() -> String {
    connect_machines(&[], NETWORK_SETUP).expect("a network");
    let mut first = bootstrap_server("s1", &["--serf=0.0.0.0:4200"]);
    let worker = TestEnv::new();
    let (secret, _) = token(&first, &[]);
    let file = format!("--token-file={}", worker.write("token", secret));
    let data = format!("--data-dir={}", worker.data().display());
    let args = ["--role=worker", "--name=w1", "--join=mdns", &file, &data];
    // Servers do not announce themselves by default.
    let output = worker.start("prismd", &args).wait(prism_e2e::TIMEOUT);
    assert_eq!(output.code, Some(1), "{}", output.stderr);
    assert_contains!(output.stderr, "--announce-mdns");
    first.stop();
    let announce_args = ["--announce-mdns"];
    assert!(first.try_start(&announce_args, &[]).is_ok());
    let _worker = worker.start("prismd", &args);
    wait_healthy(&first, "w1");
    let mut second = Server::with_args(&["--name=s2", "--join=mdns", "--serf=0.0.0.0:4201"]);
    let (secret, _) = token(&first, &["--role=server"]);
    let file = format!("--token-file={}", second.place.write("token", secret));
    let started = second.try_start(&[&file], &[]);
    assert!(started.is_ok(), "{started:?}");
    until("both to vote", || (voters(&first) == 2).then_some(()));
    "all were found".to_owned()
}
