//! Integration tests of `prism-scheduler`, linked into one program.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod rounds;
mod workloads;

mod agents;
mod allowances;
mod borrowed;
mod colocation;
mod gpus;
mod instances;
mod node_choice;
mod plan;
mod preemption;
mod preview;
mod promises;
mod sampled;
mod sandbox_memory;
mod sharing;
mod storage_pools;
mod verification;
