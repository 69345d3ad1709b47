//! Chaos tests: injects a seeded sequence of faults into a real cluster in network namespaces and checks the history that clients
//! recorded. Run by `cargo xtask chaos`.
//!
//! Uses only Prism's command line and public API client.

#![forbid(unsafe_code)]

mod counts;
mod delay;
mod desk;
mod etcd;
mod fault;
mod jobs;
pub mod linear;
mod load;
mod member;
mod program;
pub mod register;
mod run;
mod site;
mod ways;

pub use run::run;
pub use site::Keeper;
