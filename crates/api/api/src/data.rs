//! API types for uploads, outputs, secrets, volumes and image pulls.

use prism_types::{Bytes, TimeMs};

words! {
    /// State of a managed volume.
    pub enum VolumeStatus {
        /// Work can mount the volume.
        Available = "AVAILABLE",
        /// The volume's node is offline.
        Offline = "OFFLINE",
        /// The node was removed or no longer has the files. The volume's users wait.
        Lost = "LOST",
        /// An old copy that came back after the volume was replaced. It is never mounted.
        Replaced = "REPLACED",
    }
}

wire! {
    /// File contents that a client wants to upload.
    #[request]
    pub struct ContentsOffer {
        /// SHA-256 of each file, in hex.
        pub sha256: Vec<String>,
    }

    /// File content that the server does not fully have.
    pub struct MissingContent {
        /// SHA-256 of the content.
        pub sha256: String,
        /// Byte offset at which to resume the upload.
        pub offset: u64,
    }

    /// An output file of a task.
    pub struct OutputFile {
        /// Path relative to the task's working directory.
        pub path: String,
        /// Size in bytes.
        pub size: u64,
        /// SHA-256 of the content.
        pub sha256: String,
        /// Whether the file is executable.
        pub executable: bool,
    }

    /// The outputs of a finished task.
    pub struct TaskFiles {
        /// Task index.
        pub task: u32,
        /// Files, sorted by path.
        pub files: Vec<OutputFile>,
        /// Entries of `outputs` that matched no written file.
        pub missing: Vec<String>,
        /// Why some output files are not listed.
        pub problem: Option<String>,
        /// `true` if the only problem is that the node is unreachable.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retryable: Option<bool>,
    }

    /// A secret, without its value.
    pub struct SecretView {
        /// Secret name.
        pub name: String,
        /// Owning namespace.
        pub namespace: String,
        /// Time of the last update.
        pub updated: TimeMs,
        /// Source in Vault, as `MOUNT/PATH#FIELD`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub vault: Option<String>,
        /// Why the latest refresh from Vault failed. The last value stays in use.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
        /// Work that needs the secret whenever it starts, such as `workload shop`. Only with `users=true`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub users: Option<Vec<String>>,
        /// Whether a workload or agent keeps the secret from being deleted. Only with `users=true`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub in_use: Option<bool>,
    }

    /// Request to copy a secret from Vault's KV store.
    #[request]
    pub struct VaultSecretBody {
        /// Source, as `MOUNT/PATH#FIELD`.
        pub vault: String,
    }

    /// Request to create or resize a managed volume.
    #[request]
    pub struct VolumeCreate {
        /// Size limit.
        pub size: Bytes,
        /// Node name or ID. Default: the node with the most free space.
        pub node: Option<String>,
    }

    /// A volume on one node.
    pub struct VolumeView {
        /// Volume name.
        pub name: String,
        /// Node name.
        pub node: String,
        /// Namespace of a managed volume. Directories offered by a node are available to all
        /// namespaces.
        pub namespace: Option<String>,
        /// Job or sandbox whose removal also deletes the volume.
        pub owner: Option<String>,
        /// Size limit of a managed volume.
        pub size: Option<Bytes>,
        /// Bytes used, if the node responded in time.
        pub used: Option<u64>,
        /// Whether the volume is read-only.
        pub read_only: bool,
        /// State of a managed volume.
        pub state: Option<VolumeStatus>,
        /// Time when this copy of a managed volume was created, or last changed its state.
        pub since: Option<prism_types::TimeMs>,
        /// ID of the node, which may have been removed.
        pub node_id: Option<prism_types::NodeId>,
        /// Work that mounts a managed volume, such as `workload db`.
        pub users: Option<Vec<String>>,
        /// Backups of a managed volume.
        pub backup: Option<crate::BackupHealth>,
        /// Whether a lost volume's node still has older files, as after a return to a disk snapshot.
        pub rolled_back: Option<bool>,
        /// Why the volume is lost or replaced, and what to do.
        pub message: Option<String>,
    }

    /// Request to pull an image from its registry.
    #[request]
    pub struct ImagePull {
        /// Image name, such as `python:3.12-slim`.
        pub name: String,
        /// Node to pull to. Default: all nodes.
        pub node: Option<String>,
    }

    /// Progress of an image pull on one node.
    pub struct PullView {
        /// Image name.
        pub name: String,
        /// Name of the node.
        pub node: String,
        /// Bytes downloaded.
        pub done: u64,
        /// Total bytes; 0 until known.
        pub total: u64,
    }
}
