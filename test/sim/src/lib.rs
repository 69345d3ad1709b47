//! Deterministic simulation of the control plane. The real core, leader steps and store table run inside models of their I/O layers, with
//! network, disk, clock and process faults. It uses one thread and no real clock or I/O, so a seed determines the run.
//!
//! See `docs/internals/testing.md` for which parts are real and which are modelled.

#![forbid(unsafe_code)]

pub mod agents;
pub mod bugs;
pub mod client;
pub mod control;
pub mod disk;
pub mod faults;
pub mod instances;
pub mod invariants;
pub mod log;
pub mod message;
pub mod net;
pub mod pools;
pub mod queue;
pub mod raft;
pub mod rng;
pub mod runner;
pub mod server;
pub mod setup;
pub mod sim;
pub mod supervisor;
pub mod trace;
pub mod work;
pub mod worker;
pub mod world;
pub mod year;
