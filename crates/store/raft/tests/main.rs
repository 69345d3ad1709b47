//! Integration tests of `prism-raft`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod conformance;
mod crash;
mod damage;
mod disk_keys;
mod failpoints;
mod open;
mod rebuild;
mod reverted_disk;
mod servers;
mod unit;
