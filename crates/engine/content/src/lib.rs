//! Files by their SHA-256 on a node's disk, and the ways in and out: other nodes, image registries, a bucket. All of it blocks.
//!
//! Whoever needs a content has a hard link to it, so the file system counts the references, across crashes and processes.

#![forbid(unsafe_code)]

mod bucket;
mod files;
mod images;
mod registry;
mod store;
mod trees;

pub use bucket::Bucket;
pub use files::{entries, private_dir, replace, sha256_of};
pub use images::{IMAGES_SCOPE, ImageCache, Progress};
pub use prism_http::roots_pem;
pub use registry::{Reference, Registries};
pub use store::{Peers, Scope, Store};
pub use trees::Tree;
