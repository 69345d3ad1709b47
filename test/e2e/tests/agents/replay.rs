//! Tests that a replay follows its journal, for generated programs and for journals of an earlier release.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

use crate::attachments::{AS_ROOT, on_machine_as};

/// Runs shell commands among the files of `replay/`.
fn run(commands: &str) {
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/{{shell/helpers.sh,python/outside_world.py,replay/*.*}}}} ."
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; {commands}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

/// `PRISM_AGENT_REPLAY` overrides the size: the first seed, the number of seeds and the stops per agent.
#[test]
fn small_programs_survive_a_stop_at_every_point() {
    let size = std::env::var("PRISM_AGENT_REPLAY").unwrap_or_else(|_| "0 10 20".to_owned());
    run(&format!(". ./property.sh {size}"));
}

#[test]
#[long]
#[needs(root)]
fn small_programs_survive_each_stop_alone() {
    run(". ./property.sh 0 11 1");
}

#[test]
#[long]
#[needs(root)]
fn nested_programs_survive_a_stop_at_every_point() {
    run(". ./property.sh 11 33 10");
}

/// Replays the journals of the release whose binaries `variable` names.
fn replay_released(variable: &str) {
    let released = std::env::var_os(variable)
        .and_then(|directory| std::fs::canonicalize(directory).ok())
        .unwrap_or_else(|| panic!("{variable} must name a directory; `cargo xtask test` sets it"));
    run(&format!(
        "ln -s '{}' released; . ./released.sh",
        released.display()
    ));
}

#[test]
#[long]
#[needs(root, frameworks, release_3)]
fn journals_of_format_3_keep_their_step_names_and_effect_keys() {
    replay_released("PRISM_AGENTS_RELEASED_BIN_DIR");
}

#[test]
#[long]
#[needs(root, frameworks, release_4)]
fn journals_of_format_4_keep_their_step_names_and_effect_keys() {
    replay_released("PRISM_FORMAT_4_BIN_DIR");
}
