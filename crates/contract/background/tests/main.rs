//! Tests of the runner, its conditions and its retries.

mod conditions;
mod runner;
