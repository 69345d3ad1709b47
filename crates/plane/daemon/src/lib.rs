//! Assembles a node's store, leader, worker and gateway from its configuration. Used by `prismd` and
//! `prismctl run`.

#![forbid(unsafe_code)]

mod advertise;
mod api;
mod autopilot;
mod cohort;
mod config;
mod credentials;
mod disk;
mod embed;
mod error;
mod forget;
mod format;
mod gossip;
mod host_files;
mod identity;
mod introduction;
mod joining;
mod keeper;
mod lan;
mod members;
mod node;
mod on_etcd;
mod open_files;
mod outcast;
mod own_token;
mod permissions;
mod recover;
mod remembered;
mod retention;
mod seat;
mod server_events;
mod servers;
mod session;
mod strict;
mod timeouts;
mod unused;
mod way;
mod worker_dialer;
mod worker_node;
mod worker_status;

pub use advertise::moved_from;
pub use api::TlsFiles;
pub use cohort::ExpectConfig;
pub use config::NodeConfig;
pub use credentials::Credentials;
pub use embed::{EmbedConfig, Embedded, embed, remove_scratch, still_runs, take_survivors};
pub use error::{JOIN_ANEW, NodeError};
pub use host_files::EngineFiles;
pub use joining::JoinConfig;
pub use node::{Node, start};
pub use prism_control::ControlError;
pub use prism_etcd::{Config as EtcdConfig, Login as EtcdLogin, Tls as EtcdTls};
pub use prism_gateway::CorsOrigin;
pub use prism_pki::{ClusterId, CommonToken, JoinToken};
pub use prism_state::Retention;
pub use prism_vault::Config as VaultConfig;
pub use prism_worker::{Disk, Offers, PlainInstead, capacity, memory};
pub use recover::{LeftBehind, Survey, Survivor, survey};
pub use remembered::{StartedAs, started_as};
pub use timeouts::ClusterTimeouts;
pub use worker_node::{WorkerNode, start_worker};
pub use worker_status::{is_running, worker_capabilities, worker_without_session};
