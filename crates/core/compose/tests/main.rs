//! Integration tests of `prism-compose`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod conformance;
