//! End-to-end test harness: runs the real `prismd` and `prismctl` in separate directories and cleans up their processes by PID.
//!
//! Uses only Prism's external interfaces: the command line, HTTP and files.

#![forbid(unsafe_code)]

pub mod chaos;
pub mod cluster;
pub mod dashboard;
mod hostile;
mod http;
mod leftovers;
pub mod net;
mod oracle;
mod procs;
mod program;
mod server;
mod shell;
mod test_env;
mod tools;
mod wait;

pub use hostile::{RejectionChecker, check_rejection};
pub use http::{Api, Lines, Response};
pub use leftovers::Leftovers;
pub use oracle::{Acknowledged, ExpectedSandboxes, Oracle};
pub use procs::{Process, alive, descendants, kill, kill_group, supervisor};
pub use program::{Output, Running};
pub use server::{Server, SharedServer};
pub use shell::SHELL_PRELUDE;
pub use test_env::TestEnv;
pub use wait::{TIMEOUT, until, until_within};

/// Whether tests run at full size, as `cargo xtask test --long` asks.
pub fn is_long() -> bool {
    std::env::var_os("PRISM_TEST_LONG").is_some_and(|value| value == "1")
}
