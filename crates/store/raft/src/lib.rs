//! Embedded store backend built on openraft, with resident keys in memory, and the log, snapshots
//! and a database of disk keys on disk.
//!
//! [`RaftStore`] batches commits into one log entry to share a sync, then applies each under its
//! own fencing token. A single server is a cluster with one voter. A failed write or sync exits the
//! process. No openraft type is exposed.

mod cluster;
mod command;
mod config;
mod database;
mod disk;
mod error;
mod exchange;
mod idle_streams;
#[doc(hidden)]
pub mod internals;
mod log;
mod machine;
mod messages;
mod network;
mod offline_store;
mod peers;
mod queue;
mod raft;
mod rebuild;
mod revert_guard;
mod serve;
mod snapshot;
mod storage;
mod store;

pub use config::Config;
pub use disk::StoreDamage;
pub use error::OpenError;
pub use exchange::check_messages;
pub use offline_store::{OfflineStore, open_offline};
pub use peers::{Dial, PeerStream, Progress, RaftStatus, Server};
pub use prism_store_disk::DiskLimits;
pub use store::{RaftStore, open};
