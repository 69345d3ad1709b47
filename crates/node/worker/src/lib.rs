//! The worker runs what the control plane assigns to this node. The session loop ([`Worker::run`])
//! owns the queue and receives runtime events; file I/O uses blocking threads. [`Worker::service`]
//! serves the gateway and shares the instance table. Instances run through drivers, on a thread
//! that needs no session.

#![forbid(unsafe_code)]

mod blobs;
mod borrowed;
mod builds;
mod channels;
mod config;
mod cpu_time;
mod data_confirmation;
mod data_guards;
mod data_tasks;
mod disk;
mod entered_tasks;
mod facts;
mod held_starts;
mod host_programs;
mod inherited_env;
mod inputs;
mod instances;
#[doc(hidden)]
pub mod internals;
mod journal;
mod launch;
mod lease;
mod log_budget;
mod log_history;
mod membership;
mod metering;
mod metrics;
mod metrics_store;
mod offers;
mod outcome;
mod outputs;
mod own_cgroups;
mod queue;
mod redact;
mod replaced_links;
mod retention;
mod service;
mod session;
mod staging;
mod storage;
mod version_files;

use prism_logs::segments as logs;

pub use borrowed::{BorrowedConfig, Departure, DepartureState, LeaveNotice};
pub use builds::maybe_download;
pub use config::{Config, UnsandboxedFallback};
pub use disk::Disk;
pub use facts::{Meter, capacity, facts, memory, unsandboxable_tasks};
pub use held_starts::HeldStart;
pub use instances::table::saved_instances;
pub use offers::OfferConfig;
pub use prism_agent_files::maybe_directory_helper;
pub use prism_logs::LogLimits;
pub use session::{Worker, WorkerError};
pub use staging::volume_setup::maybe_prepare_volume;
pub use storage::owner::other_disk_owner;
pub use storage::remove_all_disks;
