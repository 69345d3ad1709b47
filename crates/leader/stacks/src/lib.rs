//! Deploys Compose stacks and apps, from uploaded files, from Git, or on a push.
//!
//! Both are sets of workloads. Each workload passes the gateway's admission, and one command then
//! commits all of them. The modules beside `stacks` and `apps` hold the steps that both use.

#![forbid(unsafe_code)]

mod apps;
mod background;
mod cluster_build;
mod edits;
mod error;
mod git;
mod push;
mod secrets;
mod service;
mod stacks;
mod trees;

#[cfg(test)]
mod tests;

pub use service::StackService;
