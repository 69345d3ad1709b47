//! The results of a translation.

use std::collections::BTreeMap;
use std::fmt;

use prism_compose::SourceLocation;
use prism_spec::StackSpec;
use prism_types::Name;

use crate::{SecretBytes, ServiceKeys};

/// A translated project. Lists are ordered by file and line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// The validated stack. Images, secret versions and volumes are not resolved yet.
    pub spec: StackSpec,
    /// Values to store before applying, by the names in `spec.secrets`.
    pub secrets: BTreeMap<String, SecretBytes>,
    /// The Compose volume or bind source behind each managed volume that the stack owns.
    pub volumes: BTreeMap<Name, String>,
    /// How to resolve each service's image.
    pub pull_policies: BTreeMap<String, PullPolicy>,
    /// The keys of each service, for errors that are found after the translation.
    pub service_keys: BTreeMap<String, ServiceKeys>,
    /// The keys that need the Docker engine.
    pub docker_reasons: Vec<KeyNote>,
    /// The permissions that the stack needs. The caller enforces them.
    pub permissions: Vec<PermissionNeed>,
    /// Keys whose effect differs from Compose. The loader's warnings are not repeated.
    pub warnings: Vec<KeyNote>,
}

/// A message about one key. Displays as `FILE:LINE: KEY: MESSAGE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyNote {
    /// The key's position.
    pub location: SourceLocation,
    /// The key's path, such as `services.web.ports`.
    pub key: String,
    /// The message, without the position and the key.
    pub message: String,
}

/// A key that Prism cannot honour, and the reason.
pub type KeyRefusal = KeyNote;

impl fmt::Display for KeyNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.location, self.key, self.message)
    }
}

/// A key that needs a permission.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PermissionNeed {
    /// The key and its effect, such as `publishes a port on the nodes`.
    pub note: KeyNote,
    /// The permission.
    pub permission: StackPermission,
}

/// A permission of the caller or of the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StackPermission {
    /// The caller's token has this right, or a grant replaces it.
    Token(prism_types::Right),
    /// The node's operator allows privileged containers.
    Privileged,
    /// The node's operator allows mounting this path.
    HostPath {
        /// An absolute path of the node.
        path: String,
        /// Whether read access is enough.
        read_only: bool,
    },
    /// The node's daemon may listen on this port below 1024.
    LowPort(u16),
}

/// When an apply asks the registry for an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// Resolves the tag at every apply, as for any workload.
    #[default]
    Always,
    /// Keeps the digest of the current revision, or uses an image that a node has.
    Missing,
    /// Like `Missing`, but fails instead of pulling.
    Never,
}
