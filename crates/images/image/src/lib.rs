//! Loads OCI images from archives or layout directories into overlay layers. All input is
//! untrusted, and each layer is unpacked once and published atomically. Calls block.
//! [`snapshot`] saves and restores a sandbox's upper layer. [`ImageStore::build`] builds images.

#![deny(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "they panic when the write fails, such as on a full disk"
)]

mod build;
mod disk;
mod entry;
mod error;
mod implied;
mod incoming;
mod layer;
mod limits;
mod manifest;
mod metadata;
mod name;
mod path;
mod source;
mod step_owners;
mod store;
mod stream;
mod unpack;

pub mod ext4;
pub mod snapshot;

pub use build::HostImage;
pub use disk::usable_space;
pub use error::{ArchiveError, ArchiveViolation, ImageError};
pub use incoming::PendingDownload;
pub use limits::Limits;
pub use manifest::StartConfig;
pub use name::ImageName;
pub use store::{ImageStore, LoadedImage, RemovedLayers};

pub(crate) use limits::Budget;
pub(crate) use metadata::OwnerMapping;
pub(crate) use path::{DEPTH_MAX, NAME_MAX, PATH_MAX};
pub(crate) use stream::decompress;
pub(crate) use unpack::{DIRECTORY_MODE_MASK, UnpackRules, Unpacker};
