//! Integration tests of `prism-spec`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod agents;
mod build_steps;
mod builds;
mod hostile_files;
mod inputs;
mod instances;
mod large;
mod microvms;
mod model_apis;
mod placement;
mod pools;
mod properties;
mod requests;
mod revisions;
mod schedules;
mod shell_lines;
mod start_settings;
mod sweeps;
mod unit;
mod vms;
mod workload_images;
mod workloads;
