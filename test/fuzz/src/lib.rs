//! Fuzzes every parser with mutated input. No input may cause a panic.
//!
//! An input that produces a new kind of result (a new error or shape of success) joins the corpus. This is a weaker guide than
//! coverage counters, which stable Rust cannot cheaply read in-process. `cargo xtask fuzz` does long runs; `tests/quick.rs` uses
//! fixed seeds.

#![forbid(unsafe_code)]

mod mutate;
mod parsers;
mod rng;
mod run;

pub use mutate::mutated;
pub use parsers::{PARSERS, Parser};
pub use rng::Rng;
pub use run::{Failure, Report, StopCondition, run};
