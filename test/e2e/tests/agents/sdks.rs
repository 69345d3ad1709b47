//! Runs `test/scenarios` in both SDKs, and tests the TypeScript SDK as `npm pack` delivers it.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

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
fn a_sample_scenario_passes_in_python() {
    run("scenarios python race");
}

#[test]
#[needs(typescript)]
fn a_sample_scenario_passes_in_typescript() {
    run("scenarios typescript race");
}

#[test]
#[long]
#[needs(root)]
fn all_scenarios_pass_in_python() {
    run("scenarios python");
}

#[test]
#[long]
#[needs(root, typescript)]
fn all_scenarios_pass_in_typescript() {
    run("scenarios typescript");
}

#[test]
#[long]
#[needs(root, typescript)]
fn the_typescript_example_runs_as_a_type() {
    run("example");
}

#[test]
#[long]
#[needs(root, typescript)]
fn a_typescript_agent_outlasts_a_daemon_restart() {
    run("daemon_restart");
}

#[test]
#[long]
#[needs(root, typescript)]
fn typescript_commands_jobs_and_timers_survive_idle_stops() {
    run("actions");
}

#[test]
#[long]
#[needs(root, typescript)]
fn an_external_typescript_agent_is_fenced_by_its_successor() {
    run("external");
}

#[test]
#[long]
#[needs(root, frameworks, typescript, older_frameworks)]
fn the_adapters_support_older_framework_versions() {
    let script = TestEnv::repo("test/adapters/versions.sh");
    let lines = format!("'{script}' test /opt/prism-test/older-frameworks");
    on_machine_as(AS_ROOT, "true", &lines);
}

#[test]
#[long]
#[needs(root, typescript)]
fn a_typescript_replay_prints_only_new_lines() {
    run("replayed_output");
}

#[test]
#[long]
#[needs(root, typescript)]
fn a_typescript_actor_adopts_its_best_fork_and_both_clients_fork_it() {
    run("forks");
}
