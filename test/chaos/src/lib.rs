//! Chaos tests: injects a seeded sequence of faults into a real cluster in network namespaces and checks the history that clients
//! recorded. Run by `cargo xtask chaos`.
//!
//! Drives Prism only through its command line and public API client.

#![forbid(unsafe_code)]

pub mod agents;
pub mod archive;
mod backups;
pub mod bucket;
mod clock;
mod cluster_client;
mod cold_records;
mod counts;
pub mod database;
mod delay;
mod etcd;
mod fault;
pub mod health;
mod jobs;
pub mod ledger;
pub mod linear;
mod links;
mod load;
mod member;
mod operator;
mod plan;
mod program;
pub mod register;
mod revert;
mod run;
mod sandbox;
mod site;
mod soak;
mod stateful;
pub mod trend;
mod usage;
mod usage_tables;

pub use plan::FaultPlan;
pub use run::run;
pub use site::StoreBackend;
