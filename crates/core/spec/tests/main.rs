//! Integration tests of `prism-spec`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod agents;
mod build_steps;
mod builds;
mod cache;
mod gpus_and_memory;
mod hostile_files;
mod inputs;
mod instances;
mod large;
mod map_columns;
mod microvms;
mod model_apis;
mod pipelines;
mod placement;
mod pools;
mod properties;
mod requests;
mod revisions;
mod schedules;
mod shell_lines;
mod start_settings;
mod sweep_text;
mod sweeps;
mod unit;
mod vms;
mod workload_images;
mod workloads;
