//! Tests agents that call other agents over A2A, in a network namespace without a route out.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

use crate::attachments::{AS_ROOT, on_machine_as};

/// Runs a function of `a2a_calls/cases.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,agents/a2a_calls/*.*}} ."
    );
    let lines = format!(
        "repo='{tests}/../../..'; . ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down"
    );
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
#[needs(tun)]
fn an_agent_calls_another_namespace_only_within_its_network_rules() {
    run("other_namespace");
}

#[test]
#[long]
#[needs(tun)]
fn cancelling_a_python_turn_cancels_its_remote_task() {
    run("cancelled_turn python");
}

#[test]
#[long]
#[needs(root, tun, typescript)]
fn cancelling_a_typescript_turn_cancels_its_remote_task() {
    run("cancelled_turn typescript");
}

#[test]
#[long]
#[needs(root, tun, iproute2)]
fn agents_on_two_clusters_complete_an_exchange_while_one_restarts() {
    run("two_clusters");
}

#[test]
#[long]
#[needs(root, tun, iproute2)]
fn the_node_adds_a_token_that_the_calling_agent_never_sees() {
    run("hidden_token");
}

#[test]
#[long]
#[needs(root, tun, a2a_sdks)]
fn a_python_agent_calls_a_server_of_the_official_sdk() {
    run("official_server python");
}

#[test]
#[long]
#[needs(root, tun, a2a_sdks, typescript)]
fn a_typescript_agent_calls_a_server_of_the_official_sdk() {
    run("official_server typescript");
}
