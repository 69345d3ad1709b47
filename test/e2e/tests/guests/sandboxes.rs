//! Runs the tests of `crate::sandboxes` with `--isolation microvm`.

#![allow(clippy::duplicate_mod, reason = "each copy tests another isolation")]

#[path = "../sandboxes/api.rs"]
mod api;
#[path = "../sandboxes/commands.rs"]
mod commands;
#[path = "../sandboxes/copies.rs"]
mod copies;
#[path = "../sandboxes/kept.rs"]
mod kept;
#[path = "../sandboxes/pauses.rs"]
mod pauses;
#[path = "../sandboxes/ports.rs"]
mod ports;

use prism_test_kit::every_test;

use super::MICROVM as ISOLATION;

every_test!(long);

fn with_box(lines: &str) -> prism_e2e::Server {
    ISOLATION.with_box(lines)
}
