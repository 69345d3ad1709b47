//! Tests what a node adds to the outcomes of metered tasks, and how long it keeps their records.

use prism_e2e::TestEnv;
use prism_test_kit::every_test;

use crate::attachments::{AS_ROOT, on_machine_as};

every_test!(group(networks), needs(namespaces, tun));

/// Runs a function of `model_calls/records.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,model_calls/*.*}} ."
    );
    let lines =
        format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; . ./records.sh; {case}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
fn a_failed_task_names_its_refused_call_and_is_deleted_with_its_records() {
    run("refused_task");
}

#[test]
fn a_beam_that_finishes_without_a_daemon_is_counted_once() {
    run("beam_outlives_daemon");
}

#[test]
fn a_run_that_is_repeated_with_a_higher_budget_pays_only_for_its_remaining_tasks() {
    run("higher_budget");
}

#[test]
fn a_limit_flag_of_a_deploy_replaces_an_override() {
    run("deploy_after_override");
}

#[test]
fn applying_a_file_warns_that_its_budget_is_overridden() {
    run("apply_after_override");
}
