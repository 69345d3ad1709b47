//! Store backend for an external etcd cluster.
//!
//! [`EtcdStore`] batches commits into transactions conditional on the `leader` and `head` keys, so
//! retries apply at most once. Followers receive them through a watch. Reads use a local
//! mirror, which is checked against etcd before reading the latest state.

#![forbid(unsafe_code)]

mod client;
mod config;
mod database;
mod engine;
mod error;
mod feed;
mod group;
mod health;
mod http;
#[doc(hidden)]
pub mod internals;
mod json;
mod large;
mod layout;
mod lead;
mod load;
mod mirror;
mod pages;
mod propose;
mod queue;
mod store;

pub use config::{Config, Login, Tls};
pub use engine::LeaderRecord;
pub use error::OpenError;
pub use health::Health;
pub use store::{EtcdStore, open};
