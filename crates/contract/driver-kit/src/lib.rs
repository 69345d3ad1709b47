//! Test support for drivers: a deterministic fake, and the conformance suite that every driver passes.

#![forbid(unsafe_code)]

pub mod conformance;
mod fake;
mod program;

pub use fake::{DriverCall, FakeDriver, FakeHost, poll_once};
pub use program::{TestProgram, test_spec};
