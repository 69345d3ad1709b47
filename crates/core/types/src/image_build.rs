//! The intermediate results of an image build, which pass between the leader and the build's node.

use serde::{Deserialize, Serialize};

/// An image layer as an OCI blob. Digests are SHA-256 in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerBlob {
    /// The digest of the uncompressed tar archive.
    pub diff: String,
    /// The digest of the blob.
    pub digest: String,
    /// The size of the blob in bytes.
    pub size: u64,
}

/// The file system of a stage after some of its steps. The default is `FROM scratch`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageRoot {
    /// A digest of the steps so far, including those that added no layer.
    pub history: String,
    /// With `FROM host`, the node's layer that holds the host image's files outside `/usr`.
    pub host_skeleton: Option<String>,
    /// The layers, lowest first.
    pub layers: Vec<LayerBlob>,
    /// The names of the unpacked layers to mount, topmost first, without the host skeleton.
    pub unpacked: Vec<String>,
}

/// An image that a build starts from or copies from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildBase {
    /// The image's files.
    pub root: StageRoot,
    /// The OCI configuration as JSON. The host image has none.
    pub config: Option<String>,
}

/// The result of applying a step on the build's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepOutcome {
    /// The cache had the result.
    Cached(StageRoot),
    /// The node carried out the step.
    Built(StageRoot),
    /// The step needs a sandbox. Holds the key to commit its result under, and the files of the
    /// context that it mounts.
    NeedsRun(String, StageRoot),
}

/// A finished image on the build's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildOutput {
    /// The manifest's digest in hexadecimal.
    pub manifest: String,
    /// Limits of the node that may have affected the image.
    pub warnings: Vec<String>,
}
