//! Assembles a node's store, leader, worker and gateway from its configuration. Used by `prismd` and
//! `prismctl run`.

#![forbid(unsafe_code)]

mod advertise;
mod api;
mod autopilot;
mod bootstrap;
mod borrowed;
mod config;
mod credentials;
mod disk;
mod drivers;
mod embed;
mod engines;
mod error;
mod extension;
mod format;
mod format_upgrade;
mod gossip;
mod grpc;
mod guests;
mod handover;
mod host_files;
mod identity;
#[doc(hidden)]
pub mod internals;
mod introduction;
mod join_check;
mod joining;
mod lan;
mod leadership;
mod members;
mod mount_check;
mod node;
mod node_pruning;
mod object_port;
mod on_etcd;
mod open_files;
mod own_token;
mod peer_dialer;
mod permissions;
mod recover;
mod removed_server;
mod retention;
mod saved_addresses;
mod server_events;
mod servers;
mod services;
mod session;
mod store_backend;
mod store_damage;
mod timeouts;
mod unused_cluster;
mod upgrade_check;
mod worker_dialer;
mod worker_node;
mod worker_status;

pub use advertise::replacement_address;
pub use api::TlsFiles;
pub use bootstrap::ExpectConfig;
pub use borrowed::{Allocation, BorrowedExit, BorrowedSettings, SpotNoticeUrl, run_borrowed};
pub use config::NodeConfig;
pub use credentials::Credentials;
pub use drivers::DriverSettings;
pub use embed::{
    EmbedConfig, EmbeddedNode, embed, has_running_work, remove_scratch, take_survivors,
};
pub use error::{NodeError, REJOIN_ADVICE};
pub use extension::{DriverContext, NodeExtension, ServiceTask};
pub use guests::{GuestSettings, LIBVIRT_URI_FILE, VM_DIR, libvirt_backend, storage_roots};
pub use host_files::EngineFiles;
pub use identity::stored_node_id;
pub use joining::JoinConfig;
pub use node::{Node, start};
pub use prism_control::{ControlError, ScoreWeights};
pub use prism_etcd::{Config as EtcdConfig, Login as EtcdLogin, Tls as EtcdTls};
pub use prism_gateway::CorsOrigin;
pub use prism_membership::grpc::{GrpcCall, RelayService, RelayedClient};
pub use prism_pki::{BootstrapToken, ClusterId, JoinToken};
pub use prism_state::Retention;
pub use prism_vault::Config as VaultConfig;
pub use prism_worker::{Disk, OfferConfig, UnsandboxedFallback, capacity, memory, saved_instances};
pub use prism_worker::{HeldStart, other_disk_owner, remove_all_disks};
pub use recover::{SurvivingServer, survey};
pub use saved_addresses::{SavedRole, saved_role};
pub use services::{PROXY_DIR, ServiceSettings, end_proxy};
pub use timeouts::ClusterTimeouts;
pub use worker_node::{WorkerNode, start_worker};
pub use worker_status::{held_starts, is_running, worker_capabilities, worker_without_session};

/// Runs one of the worker's helpers and never returns, if a node started this program as one.
/// A program that embeds a node must call this in `main` before it starts threads.
pub fn maybe_helper_process() {
    prism_worker::maybe_prepare_volume();
    prism_worker::maybe_directory_helper();
    prism_worker::maybe_download();
}
