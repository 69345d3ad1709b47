//! Integration tests of `prism-sandbox`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

#[macro_use]
mod harness;
mod kit;
mod probes;
mod support;

mod damage;
mod escape;
mod exhaustion;
mod files;
mod images;
mod images_hostile;
mod images_implied;
mod runtime;
mod snapshots;
mod starts;

/// Tests that write cgroup files which most hosts do not delegate to ordinary users.
const ROOT_ONLY: &[&str] = &[
    "exhaustion::memory_by_files",
    "runtime::who_crowds_is_held",
    "runtime::nobody_keeps_off_for_the_dead",
];

fn main() -> std::process::ExitCode {
    runtime::maybe_run_helper();
    prism_sandbox::maybe_supervise();
    let modules = [
        ("damage", damage::CASES),
        ("escape", escape::CASES),
        ("exhaustion", exhaustion::CASES),
        ("files", files::CASES),
        ("images", images::CASES),
        ("images_hostile::archives", images_hostile::archives::CASES),
        (
            "images_hostile::documents",
            images_hostile::documents::CASES,
        ),
        ("images_hostile::layers", images_hostile::layers::CASES),
        ("images_implied", images_implied::CASES),
        ("snapshots", snapshots::CASES),
        ("starts", starts::CASES),
        ("runtime", &runtime::cases()),
    ];
    harness::run(&modules, ROOT_ONLY)
}
