//! Blocking content-addressed storage, with transfers involving other nodes, registries and
//! buckets.

#![forbid(unsafe_code)]

mod bucket;
mod error;
mod host_paths;
mod images;
mod registry;
mod store;
mod trees;

pub use bucket::{
    Bucket, BucketConfig, BucketObject, BucketOptions, BucketSettingsError, DownloadSummary,
    ProfileError,
};
pub use host_paths::open_unused_directory;
pub use images::{
    ArchivePart, DEFAULT_MAX_IMAGE_SIZE, IMAGES_SCOPE, ImageCache, Progress, archive_parts,
};
pub use prism_http::OutageRetry;
pub use prism_http::roots_pem;
pub use prism_image::usable_space;
pub use registry::{Reference, Registries};
pub use store::{Peers, Scope, Store};
pub use trees::Tree;
