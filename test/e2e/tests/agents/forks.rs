//! Tests forks of past turns, and programs that fork themselves.

use prism_e2e::TestEnv;
use prism_test_kit::long;

use crate::attachments::{AS_ROOT, on_machine_as};

/// Runs a function of `forks/cases.sh`.
fn run(case: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,agents/forks/*.*}} ."
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
fn a_fork_has_the_files_of_its_turn_and_repeats_effects_only_with_consent() {
    run("past_turn");
}

#[test]
fn a_program_continues_from_the_best_of_its_forks() {
    run("best_of_three");
}

#[test]
#[long]
fn a_killed_program_finds_the_forks_that_it_had_created() {
    run("killed_parent");
}

#[test]
#[long]
fn the_forks_of_a_program_spend_its_budget() {
    run("shared_budget");
}

#[test]
#[long]
fn a_fork_asks_for_an_approval_again() {
    run("approval");
}

#[test]
#[long]
fn forks_read_masked_values_that_viewers_cannot() {
    run("secrets");
}

#[test]
#[long]
fn a_cold_agent_of_a_type_is_forked_across_a_restart() {
    run("cold_type");
}

#[test]
#[long]
fn a_fork_keeps_its_files_after_the_original_is_collected() {
    run("deleted_original");
}

#[test]
#[long]
fn forks_share_their_chunks_and_count_against_the_disk_quota() {
    run("disk_quota");
}
