//! Tests the meter of model calls with whole programs and a mock model server, in a network namespace without a route out.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};

every_test!(group(networks), needs(namespaces, tun));

/// Runs a function of `model_calls/cases.sh`.
fn run_as(account: &str, case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,model_calls/*.*}} ."
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down");
    on_machine_as(account, &prepare, &lines);
}

fn run(case: &str) {
    run_as(AS_ROOT, case);
}

#[test]
fn an_ordinary_accounts_task_is_metered_and_never_sees_the_key() {
    run_as(AS_USER, "local_run");
}

#[test]
#[needs(root, frameworks, iproute2, openssl)]
fn the_stock_clients_run_unchanged_and_get_the_servers_token_counts() {
    run("stock_clients");
}

#[test]
fn a_hundred_parallel_calls_stop_at_the_budget() {
    run("parallel_calls");
}

#[test]
fn a_call_gets_the_servers_token_counts_after_its_program_disconnects() {
    run("early_disconnect");
}

#[test]
fn a_cost_limit_refuses_calls_whose_cost_is_unknown() {
    run("unknown_costs");
}

#[test]
fn an_agent_pauses_at_its_budget_and_its_calls_name_their_turns() {
    run("paused_agent");
}

#[test]
fn an_agents_job_can_use_its_key_but_cannot_read_it() {
    run("agents_job");
}

#[test]
fn a_sweep_can_minimise_its_cost() {
    run("cost_objective");
}

#[test]
fn calls_to_a_workload_are_metered() {
    run("server_in_cluster");
}

#[test]
fn only_the_meter_reaches_a_workload_that_serves_an_api() {
    run_as(AS_USER, "server_only_through_the_meter");
}

#[test]
fn a_limit_is_refused_if_a_server_without_a_key_is_granted_too() {
    run("server_that_is_granted_too");
}

#[test]
fn a_call_to_a_server_that_is_down_is_recorded() {
    run("server_that_is_down");
}

#[test]
fn a_sandbox_reports_how_its_compatible_server_is_reached() {
    run("other_clients");
}

#[test]
#[needs(openssl)]
fn calls_through_the_nodes_egress_proxy_are_metered() {
    run("egress_proxy");
}

#[test]
#[long]
fn totals_survive_a_failover_and_a_restart_of_the_worker() {
    run("failover");
}

#[test]
#[long]
#[needs(root, frameworks, iproute2, openssl, coding_agent)]
fn a_coding_agent_stops_at_its_cost_limit_without_finding_the_key() {
    run("coding_agent");
}
