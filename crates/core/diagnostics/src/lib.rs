//! Heuristics that explain a failure from the output of a program. The crate does no I/O.

#![forbid(unsafe_code)]

pub mod error_summary;
