//! Runtime tests against the real kernel, as root and as a non-root user.

mod bounds;
mod container_settings;
mod containers;
mod everyday;
mod freezing;
mod lives;
mod neighbours;
mod reuse;
mod runs;
mod scarce;
mod service_network;
mod workloads;
use crate::support;

/// Runs as a helper process if a test started this program as one.
pub fn maybe_run_helper() {
    let mut args = std::env::args().skip(1);
    match args.next().as_deref() {
        Some("daemon") => lives::daemon(&args.next().unwrap()),
        Some("probe") => scarce::probe(&args.next().unwrap()),
        Some(prism_runtime::RELAY) => workloads::mock_relay(),
        _ => {}
    }
}

const BY_SUBJECT: [&[support::Case]; 10] = [
    freezing::CASES,
    reuse::CASES,
    bounds::CASES,
    containers::CASES,
    container_settings::CASES,
    service_network::CASES,
    everyday::CASES,
    neighbours::CASES,
    scarce::CASES,
    workloads::CASES,
];

pub fn cases() -> Vec<support::Case> {
    let others: &[support::Case] = &[
        ("exits_are_told", runs::exits_are_told),
        (
            "what_cannot_start_says_why",
            runs::what_cannot_start_says_why,
        ),
        (
            "every_byte_of_output_is_kept",
            bounds::every_byte_of_output_is_kept,
        ),
        (
            "output_is_bounded_on_disk",
            bounds::output_is_bounded_on_disk,
        ),
        (
            "limits_end_runs_for_their_own_reasons",
            bounds::limits_end_runs_for_their_own_reasons,
        ),
        ("limits_hold", bounds::limits_hold),
        ("figures_are_plausible", bounds::figures_are_plausible),
        ("standard_input_is_fed", runs::standard_input_is_fed),
        ("terminals_work", runs::terminals_work),
        (
            "tasks_of_many_are_heard_of",
            runs::tasks_of_many_are_heard_of,
        ),
        (
            "tasks_behind_a_long_one_are_returned",
            runs::tasks_behind_a_long_one_are_returned,
        ),
        ("sandboxes_run_programs", runs::sandboxes_run_programs),
        ("stopping_has_grace", lives::stopping_has_grace),
        ("many_run_at_once", runs::many_run_at_once),
        ("files_layers_and_scratch", runs::files_layers_and_scratch),
        (
            "scratch_directories_are_used_again",
            runs::scratch_directories_are_used_again,
        ),
        ("the_inside_is_usable", runs::the_inside_is_usable),
        (
            "killed_daemons_lose_nothing",
            lives::killed_daemons_lose_nothing,
        ),
        (
            "a_lease_ends_a_run_that_is_not_renewed",
            lives::a_lease_ends_a_run_that_is_not_renewed,
        ),
        (
            "groups_of_the_dead_are_removed",
            lives::groups_of_the_dead_are_removed,
        ),
        (
            "a_killed_supervisor_takes_all_with_it",
            lives::a_killed_supervisor_takes_all_with_it,
        ),
        ("forgotten_runs_are_gone", lives::forgotten_runs_are_gone),
        ("nothing_leaks", lives::nothing_leaks),
        ("the_host_is_described", runs::the_host_is_described),
    ];
    [others, &BY_SUBJECT.concat()].concat()
}
