//! Integration tests of `prism-state`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod after;
mod attempts;
mod audit;
mod backups;
mod builds;
mod built_images;
mod cold;
mod conditions;
mod data_format;
mod drain;
mod federation;
mod generations;
mod gossip;
mod guest_features;
mod health;
mod job_messages;
mod jobs;
mod ledger;
mod logins;
mod members;
mod microvms;
mod model_apis;
mod models;
mod namespaces;
mod offers;
mod pause_and_fork;
mod preemption;
mod random;
mod restore;
mod retention;
mod rotation;
mod sandbox_lifetimes;
mod sandboxes;
mod schedules;
mod secrets;
mod single;
mod sweeps;
mod templates;
mod unit;
mod users;
mod verification;
mod volumes;
mod workloads;
