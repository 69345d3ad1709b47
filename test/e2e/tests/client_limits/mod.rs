//! Tests clients at their documented limits. `e2b::limits` covers the remaining Python clients.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, needs};

every_test!(long, needs(root, iproute2));

fn run(client: &str) {
    let script = TestEnv::repo("test/e2e/tests/client_limits/run");
    TestEnv::new().bash(&format!("'{script}' {client}"));
}

#[test]
#[needs(api_clients)]
fn the_agents_sdk_reaches_its_limits() {
    run("agents");
}

#[test]
#[needs(api_clients)]
fn a_grpc_client_reaches_its_limits() {
    run("grpc");
}

#[test]
#[needs(e2b, sandbox_python)]
fn the_e2b_javascript_sdk_reaches_its_limits() {
    run("javascript");
}

#[test]
#[needs(api_clients)]
fn prismctl_reaches_its_limits() {
    run("prismctl");
}
