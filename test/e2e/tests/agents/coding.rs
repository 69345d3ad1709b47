//! Runs the coding example with Codex and a mock model, in a network namespace without a route out.

use prism_e2e::TestEnv;
use prism_test_kit::every_test;

use crate::attachments::{AS_ROOT, on_machine_as};

every_test!(long, needs(root, tun, frameworks, acp_agent));

/// Runs a function of `coding/cases.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let example = TestEnv::repo("examples/agents/coding");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,agents/coding/*.*}} .
        cp '{example}'/{{*.py,coding.yaml}} .; mkdir codex; cp '{example}/codex/start.sh' codex"
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
fn the_conversation_survives_kills_and_no_approval_is_used_twice() {
    run("kills");
}

#[test]
fn a_crash_of_the_coding_agent_fails_only_its_turn() {
    run("failed_process");
}

#[test]
fn a_fork_has_the_earlier_files_and_conversation() {
    run("fork");
}

#[test]
fn the_patch_applies_after_a_commit_a_nested_repository_and_text_that_is_not_utf8() {
    run("patch_of_any_files");
}

#[test]
fn the_patch_has_the_files_of_a_nested_repository_that_was_committed() {
    run("patch_of_committed_repository");
}
