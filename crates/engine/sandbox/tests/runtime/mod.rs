//! Runtime tests against the real kernel, as root and as a non-root user.

mod bounds;
mod build_steps;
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

const BY_SUBJECT: [&[support::Case]; 11] = [
    freezing::CASES,
    reuse::CASES,
    bounds::CASES,
    build_steps::CASES,
    containers::CASES,
    container_settings::CASES,
    service_network::CASES,
    everyday::CASES,
    neighbours::CASES,
    scarce::CASES,
    workloads::CASES,
];

pub fn cases() -> Vec<support::Case> {
    [GENERAL, &BY_SUBJECT.concat()].concat()
}

const GENERAL: &[support::Case] = &[
    (
        "exit_statuses_are_reported",
        runs::exit_statuses_are_reported,
    ),
    (
        "start_failures_report_their_cause",
        runs::start_failures_report_their_cause,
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
        "each_limit_reports_its_own_stop_cause",
        bounds::each_limit_reports_its_own_stop_cause,
    ),
    ("limits_hold", bounds::limits_hold),
    (
        "cpu_time_includes_children_that_nobody_waits_for",
        bounds::cpu_time_includes_children_that_nobody_waits_for,
    ),
    ("figures_are_plausible", bounds::figures_are_plausible),
    ("standard_input_is_fed", runs::standard_input_is_fed),
    ("terminals_work", runs::terminals_work),
    (
        "polled_tasks_report_start_and_exit",
        runs::polled_tasks_report_start_and_exit,
    ),
    (
        "tasks_behind_a_long_one_are_returned",
        runs::tasks_behind_a_long_one_are_returned,
    ),
    ("sandboxes_run_programs", runs::sandboxes_run_programs),
    (
        "stopping_allows_a_grace_period",
        lives::stopping_allows_a_grace_period,
    ),
    ("many_run_at_once", runs::many_run_at_once),
    ("files_layers_and_scratch", runs::files_layers_and_scratch),
    (
        "scratch_directories_are_reused",
        runs::scratch_directories_are_reused,
    ),
    (
        "common_tools_work_in_a_sandbox",
        runs::common_tools_work_in_a_sandbox,
    ),
    (
        "killed_daemons_lose_nothing",
        lives::killed_daemons_lose_nothing,
    ),
    (
        "a_lease_ends_a_run_that_is_not_renewed",
        lives::a_lease_ends_a_run_that_is_not_renewed,
    ),
    (
        "cgroups_of_dead_supervisors_are_removed",
        lives::cgroups_of_dead_supervisors_are_removed,
    ),
    (
        "killing_the_supervisor_kills_all_runs",
        lives::killing_the_supervisor_kills_all_runs,
    ),
    ("forgotten_runs_are_gone", lives::forgotten_runs_are_gone),
    ("nothing_leaks", lives::nothing_leaks),
    (
        "host_capabilities_are_reported",
        runs::host_capabilities_are_reported,
    ),
];
