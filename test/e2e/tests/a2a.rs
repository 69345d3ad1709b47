//! Calls agents over A2A, in a network namespace without a route out.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, on_machine_as};

every_test!(group(agents), needs(namespaces));

/// Runs a function of `a2a/cases.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare =
        format!("cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,a2a/*.*}} .");
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
fn a_chat_agent_serves_a2a_unchanged() {
    run("plain_http");
}

#[test]
#[long]
#[needs(a2a_sdks)]
fn the_python_client_uses_every_operation() {
    run("operations python_client");
}

#[test]
#[long]
#[needs(a2a_sdks)]
fn the_javascript_client_uses_every_operation() {
    run("operations javascript_client");
}

#[test]
#[long]
#[needs(root, a2a_sdks)]
fn the_python_client_outlasts_a_worker_a_leader_and_a_restart() {
    run("failures python_client");
}

#[test]
#[long]
#[needs(root, a2a_sdks)]
fn the_javascript_client_outlasts_a_worker_a_leader_and_a_restart() {
    run("failures javascript_client");
}
