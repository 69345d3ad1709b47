//! Integration tests of `prism-sim`, linked into one program.

#[path = "../../../crates/core/state/tests/common/mod.rs"]
mod common;

mod thirty_days;
mod two_teams;
