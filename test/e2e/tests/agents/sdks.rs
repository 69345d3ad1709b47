//! Runs `test/scenarios` in both SDKs, and tests the TypeScript SDK as `npm pack` delivers it.

use prism_e2e::TestEnv;

use crate::attachments::{AS_ROOT, on_machine_as};

/// Runs a function of `sdks.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare =
        format!("cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,agents/sdks.sh}} .");
    let lines = format!(
        "repo='{tests}/../../..'; . ./machines.sh; . ./helpers.sh; . ./sdks.sh; {case}; shut_down"
    );
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
fn sample_scenarios_pass_in_both_languages() {
    run("sample");
}

#[test]
fn all_scenarios_pass_in_python() {
    run("scenarios python");
}

#[test]
fn all_scenarios_pass_in_typescript() {
    run("scenarios typescript");
}

#[test]
fn the_typescript_example_runs_as_a_type() {
    run("example");
}

#[test]
fn a_typescript_agent_outlasts_a_daemon_restart() {
    run("daemon_restart");
}

#[test]
fn typescript_commands_jobs_and_timers_survive_idle_stops() {
    run("actions");
}

#[test]
fn an_external_typescript_agent_is_fenced_by_its_successor() {
    run("external");
}
