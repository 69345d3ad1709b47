//! Blocking content-addressed storage, with transfers involving other nodes, registries and
//! buckets. Each user of an object holds a hard link, so reference counts survive crashes and work
//! across processes.

#![forbid(unsafe_code)]

mod bucket;
mod error;
mod files;
mod host_paths;
mod images;
mod registry;
mod store;
mod trees;

pub use bucket::{Bucket, BucketObject, BucketOptions, DownloadSummary};
pub use error::DigestMismatch;
pub use files::{entries, private_dir, replace, sha256_of};
pub use host_paths::{open_unused_directory, path_identity};
pub use images::{DEFAULT_MAX_IMAGE_SIZE, IMAGES_SCOPE, ImageCache, Progress};
pub use prism_http::roots_pem;
pub use registry::{Reference, Registries};
pub use store::{Peers, Scope, Store};
pub use trees::Tree;
