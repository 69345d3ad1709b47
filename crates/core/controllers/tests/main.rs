//! Integration tests of `prism-controllers`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod cluster;
mod drains;
mod queue;
mod replicas;
mod rollouts;
