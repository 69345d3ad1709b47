//! Runtime tests against the real kernel, as root and as a non-root user.

mod bounds;
mod build_steps;
mod container_settings;
mod containers;
mod everyday;
mod file_rights;
mod freezing;
mod lives;
mod neighbours;
mod reservations;
mod reuse;
mod runs;
mod scarce;
mod service_network;
mod workloads;
use prism_sandbox_kit::{Case, cases};

use crate::support;

/// Runs as a helper process if a test started this program as one.
pub fn maybe_run_helper() {
    let mut args = std::env::args().skip(1);
    match args.next().as_deref() {
        Some("daemon") => lives::daemon(&args.next().unwrap()),
        Some("private-files") => file_rights::with_planted_files(&args.next().unwrap()),
        Some("probe") => scarce::probe(&args.next().unwrap()),
        Some(prism_runtime::RELAY) => workloads::mock_relay(),
        _ => {}
    }
}

const BY_SUBJECT: [&[Case]; 13] = [
    file_rights::CASES,
    freezing::CASES,
    reservations::CASES,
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

pub fn cases() -> Vec<Case> {
    [GENERAL, &BY_SUBJECT.concat()].concat()
}

const GENERAL: &[Case] = cases![
    runs::exit_statuses_are_reported,
    runs::start_failures_report_their_cause,
    bounds::every_byte_of_output_is_kept,
    bounds::output_is_bounded_on_disk,
    bounds::each_limit_reports_its_own_stop_cause,
    #[long]
    bounds::limits_hold,
    #[needs(root)]
    bounds::cpu_time_includes_children_that_nobody_waits_for,
    bounds::figures_are_plausible,
    runs::standard_input_is_fed,
    runs::terminals_work,
    runs::polled_tasks_report_start_and_exit,
    runs::tasks_behind_a_long_one_are_returned,
    runs::sandboxes_run_programs,
    lives::stopping_allows_a_grace_period,
    runs::many_run_at_once,
    runs::files_layers_and_scratch,
    runs::scratch_directories_are_reused,
    runs::common_tools_work_in_a_sandbox,
    lives::killed_daemons_lose_nothing,
    lives::a_lease_ends_a_run_that_is_not_renewed,
    #[needs(root)]
    lives::cgroups_of_dead_supervisors_are_removed,
    lives::killing_the_supervisor_kills_all_runs,
    lives::forgotten_runs_are_gone,
    #[long]
    lives::nothing_leaks,
    runs::host_capabilities_are_reported,
];
