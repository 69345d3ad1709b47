//! Tests clients at their documented limits. `e2b::limits` covers the remaining Python clients.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, needs};

every_test!(
    long,
    needs(root, api_clients, e2b, iproute2, node, python_venv)
);

fn run(client: &str) {
    let script = TestEnv::repo("test/e2e/tests/client_limits/run");
    TestEnv::new().bash(&format!("'{script}' {client}"));
}

#[test]
fn the_agents_sdk_reaches_its_limits() {
    run("agents");
}

#[test]
#[needs(python_venv)]
fn a_grpc_client_reaches_its_limits() {
    run("grpc");
}

#[test]
#[needs(node)]
fn the_e2b_javascript_sdk_reaches_its_limits() {
    run("javascript");
}

#[test]
fn prismctl_reaches_its_limits() {
    run("prismctl");
}
