//! Integration tests of `prism-gateway`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod access;
mod agents;
mod audit;
mod auth;
mod builds;
mod cold;
mod hostile;
mod jobs;
mod local_runs;
mod matrix;
mod models;
mod orphans;
mod outcome;
mod overview;
mod pipelines;
mod pools;
mod read_modes;
mod repeated;
mod rights;
mod sandboxes;
mod schedules;
mod slow;
mod tls;
mod unit;
mod users;
mod vault_secrets;
mod volume_data;
mod workloads;
