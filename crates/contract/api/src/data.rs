//! Contents, outputs, secrets, volumes and pulls on the wire.

use prism_types::{Bytes, TimeMs};

wire! {
    /// Contents that a client has.
    #[request]
    pub struct ContentsOffer {
        /// The SHA-256 of each, in hexadecimal.
        pub sha256: Vec<String>,
    }

    /// One that the server lacks.
    pub struct MissingContent {
        /// Which.
        pub sha256: String,
        /// From which byte on.
        pub offset: u64,
    }

    /// A file that a task has left.
    pub struct OutputFile {
        /// From its working directory.
        pub path: String,
        /// In bytes.
        pub size: u64,
        /// Of its content.
        pub sha256: String,
        /// Whether it may be run.
        pub executable: bool,
    }

    /// The outputs of a task that is over.
    pub struct TaskFiles {
        /// Its index.
        pub task: u32,
        /// By path.
        pub files: Vec<OutputFile>,
        /// Entries of `outputs` for which it wrote nothing.
        pub missing: Vec<String>,
        /// Why files that it wrote are not among them.
        pub problem: Option<String>,
        /// `true` when that is only because its node is away.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retryable: Option<bool>,
    }

    /// A secret, without its value.
    pub struct SecretView {
        /// Its name.
        pub name: String,
        /// Whose it is.
        pub namespace: String,
        /// When it was set last.
        pub updated: TimeMs,
    }

    /// A managed volume to make, or to give another size.
    #[request]
    pub struct VolumeCreate {
        /// What it may hold.
        pub size: Bytes,
        /// Name or id of its node; the one with most room unless said.
        pub node: Option<String>,
    }

    /// A volume on one node.
    pub struct VolumeView {
        /// Its name.
        pub name: String,
        /// Name of that node.
        pub node: String,
        /// Whose a managed one is; a folder of the operator is everybody's.
        pub namespace: Option<String>,
        /// The job or sandbox with which it is removed.
        pub owner: Option<String>,
        /// What a managed one may hold.
        pub size: Option<Bytes>,
        /// The bytes that it holds, if its node has said so in time.
        pub used: Option<u64>,
        /// Whether nothing can be changed in it.
        pub read_only: bool,
    }

    /// An image to get from its registry.
    #[request]
    pub struct ImagePull {
        /// Such as `python:3.12-slim`.
        pub name: String,
        /// Only to this node; to all unless said.
        pub node: Option<String>,
    }

    /// An image that a node is getting.
    pub struct PullView {
        /// Which.
        pub name: String,
        /// Name of the node.
        pub node: String,
        /// Bytes that it has.
        pub done: u64,
        /// Bytes in all; 0 until that is known.
        pub total: u64,
    }
}
