//! The subcommands. Each module holds the arguments, requests and output of one.

pub mod backup;
pub mod ca;
pub mod completion;
pub mod context;
pub mod doctor;
pub mod events;
pub mod example;
pub mod explain;
pub mod image;
pub mod info;
pub mod issue;
pub mod job;
pub mod namespace;
pub mod node;
pub mod peer;
pub mod peer_key;
pub mod recover;
mod repin;
pub mod run;
pub mod sandbox;
pub mod secret;
pub mod server;
pub mod sweep;
pub mod token;
pub mod volume;
pub mod webhook;
pub mod workload;
