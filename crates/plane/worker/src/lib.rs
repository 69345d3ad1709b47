//! The node: one session with the control plane, a queue, a runtime, logs and readings. It never decides where things run.
//!
//! Threads and tasks: the session loop ([`Worker::run`]) owns the queue; the runtime tells its events on a thread of its own
//! through a bounded channel; files are read and written on blocking threads. [`Worker::service`] answers what the gateway
//! asks about execs, output, files and snapshots, and shares only the tables of sandboxes and execs with the loop.

#![forbid(unsafe_code)]

mod caller;
mod channels;
mod config;
mod cpu_time;
mod disk;
mod facts;
mod inputs;
mod journal;
mod launch;
mod lease;
mod log_budget;
mod logs;
mod metrics;
mod offers;
mod outcome;
mod outputs;
mod own_cgroups;
mod queue;
mod redact;
mod replaced;
mod retention;
mod sandboxes;
mod scratch;
mod service;
mod session;
mod spread;
mod staging;
mod version_files;

pub use config::{Config, PlainInstead};
pub use disk::Disk;
pub use facts::{Meter, capacity, facts, lacking, memory};
pub use offers::Offers;
pub use scratch::make_own;
pub use session::{Worker, WorkerError};
