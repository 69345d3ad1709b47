//! Loads OCI images from archives or layout directories into overlay layers. All input is
//! untrusted, and each layer is unpacked once and published atomically. Calls block.

mod error;
mod implied;
mod layer;
mod limits;
mod manifest;
mod metadata;
mod name;
mod path;
pub(crate) mod pax;
mod source;
pub(crate) mod sparse;
mod store;
mod stream;
mod tar;
mod unpack;

pub use error::{ArchiveError, ImageError, Refusal};
pub use limits::Limits;
pub use manifest::Start as ImageConfig;
pub use name::ImageName;
pub use store::{ImageStore, LoadedImage, Removed};

pub(crate) use error::printable;
pub(crate) use limits::Budget;
pub(crate) use metadata::Owners;
pub(crate) use path::{DEPTH_MAX, NAME_MAX, PATH_MAX};
pub(crate) use pax::{LITERAL_KEY, XATTR_PREFIX};
pub(crate) use stream::{hex, plain};
pub(crate) use unpack::{DIRECTORY_MODE_KEPT, Rules, Unpacker};
