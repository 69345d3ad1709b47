//! Integration tests of `prism-sandbox`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

#[macro_use]
mod harness;
mod directories;
mod probes;
mod support;

mod escape;
mod exhaustion;
mod files;
mod runtime;
mod starts;

/// Tests that need cgroup files or user IDs which most hosts do not delegate to ordinary users.
const ROOT_ONLY: &[&str] = &[
    "exhaustion::memory_by_files",
    "runtime::any_oom_kill_fails_a_build_step",
    "runtime::a_directory_renamed_by_a_build_step_is_copied_to_its_layer",
    "runtime::a_run_that_saturates_its_limit_is_pinned",
    "runtime::the_user_of_an_exec_has_no_capabilities",
    "runtime::the_stop_signal_arrives_without_the_kill_capability",
    "runtime::affinity_is_restored_when_the_supervisor_dies",
];

fn main() -> std::process::ExitCode {
    runtime::maybe_run_helper();
    prism_sandbox::maybe_supervise();
    let modules = [
        ("escape", escape::CASES),
        ("exhaustion", exhaustion::CASES),
        ("files", files::CASES),
        ("starts", starts::CASES),
        ("runtime", &runtime::cases()),
    ];
    harness::run(&modules, ROOT_ONLY)
}
