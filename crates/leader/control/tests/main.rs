//! Integration tests of `prism-control`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod borrowed;
mod conditions;
mod fake_worker;
mod handshakes;
mod instances;
mod lead;
mod model_calls;
mod object_sources;
mod read_modes;
mod services;
mod templates;
mod unit;
mod workloads;
