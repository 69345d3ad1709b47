//! Saves and restores agents' directories, and keeps a server's share of the saved data on disk.
//! Every call blocks. [`prism_agent_blobs`] has the formats and the replication.

#![forbid(unsafe_code)]

mod capture;
mod client;
mod directory;
mod error;
mod helper;
mod index;
mod listing;
mod paging;
mod restore;
mod scan;
mod selection;
mod shards;
mod store;
mod unsaved;
mod update;
mod watch;
mod workdir;

pub use capture::Capture;
pub use client::BlobClient;
pub use directory::{AgentDirectory, DirectoryOptions};
pub use error::CheckpointError;
pub use helper::maybe_directory_helper;
pub use prism_agent_blobs::{
    BlobAnswer, BlobCall, BlobError, BlobRef, BlobRequest, Object, ObjectId,
};
pub use shards::ObjectPage;
pub use store::ObjectStore;
pub use workdir::RootLayout;
