//! The disks of a VM, and the image that its root disk starts from.

use std::fmt;
use std::str::FromStr;

use prism_types::{Bytes, DiskOrigin, Name, is_default};
use serde::{Deserialize, Serialize};

use crate::error::quoted;

/// One virtio disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VmDisk {
    /// Identifies the disk's data across revisions.
    pub name: Name,
    /// The device in the guest, from `vda` to `vdz`.
    pub device: String,
    /// The location of the disk's file.
    pub source: DiskLocation,
    /// The size that the guest sees. Only a disk with a path can omit it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size: Option<Bytes>,
    /// The format of the disk's file. It is never probed, because a guest can forge a header.
    pub format: DiskFormat,
    /// Whether the guest can only read the disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub read_only: bool,
}

impl VmDisk {
    /// The name of the disk that is created from the image.
    pub const ROOT: &str = "root";
    /// The storage pool that every node has.
    pub const DEFAULT_POOL: &str = "default";

    /// The storage pool, unless the disk has a path.
    pub fn pool(&self) -> Option<&Name> {
        match &self.source {
            DiskLocation::Pool(pool) => Some(pool),
            DiskLocation::Path(_) => None,
        }
    }

    /// The path on the node, unless the disk is in a pool.
    pub fn path(&self) -> Option<&str> {
        match &self.source {
            DiskLocation::Path(path) => Some(path),
            DiskLocation::Pool(_) => None,
        }
    }
}

/// The location of a disk's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskLocation {
    /// A storage pool. The disk is deleted with its workload.
    Pool(Name),
    /// An absolute path on the node. Prism never deletes the file.
    Path(String),
}

/// The format of a disk or image file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskFormat {
    /// QEMU's copy-on-write format.
    Qcow2,
    /// The disk's bytes.
    Raw,
}

impl DiskFormat {
    /// The origin of a disk that is created in this format.
    pub fn origin(self, image: Option<&ImageDigest>) -> DiskOrigin {
        DiskOrigin {
            format: self.as_str().to_owned(),
            image: image.map(ToString::to_string),
        }
    }

    /// The format's name in spec files and for QEMU.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Qcow2 => "qcow2",
            Self::Raw => "raw",
        }
    }
}

/// A cloud image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VmImage {
    /// An `https://`, `http://` or `file://` URL.
    pub url: String,
    /// The digest of the file.
    pub digest: ImageDigest,
    /// `None` detects the format once the digest is verified.
    #[serde(default, skip_serializing_if = "is_default")]
    pub format: Option<DiskFormat>,
}

impl VmImage {
    /// The absolute path of a `file://` URL.
    pub fn file_path(&self) -> Option<&str> {
        self.url.strip_prefix("file://")
    }
}

/// A digest in lower-case hexadecimal, written `sha256:HEX` or `sha512:HEX`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageDigest {
    /// 64 digits.
    Sha256(String),
    /// 128 digits.
    Sha512(String),
}

impl ImageDigest {
    /// `sha256` or `sha512`.
    pub fn algorithm(&self) -> &'static str {
        match self {
            Self::Sha256(_) => "sha256",
            Self::Sha512(_) => "sha512",
        }
    }

    /// The digits.
    pub fn hex(&self) -> &str {
        let (Self::Sha256(hex) | Self::Sha512(hex)) = self;
        hex
    }
}

impl FromStr for ImageDigest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (algorithm, hex) = text.split_once(':').unwrap_or_default();
        let is_hex = hex.bytes().all(|b| b.is_ascii_hexdigit());
        match (algorithm, hex.len()) {
            ("sha256", 64) if is_hex => Ok(Self::Sha256(hex.to_ascii_lowercase())),
            ("sha512", 128) if is_hex => Ok(Self::Sha512(hex.to_ascii_lowercase())),
            _ => Err(format!(
                "expected sha256: and 64 hexadecimal digits, or sha512: and 128, found {}",
                quoted(text)
            )),
        }
    }
}

impl fmt::Display for ImageDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.algorithm(), self.hex())
    }
}
