//! The inputs of a translation besides the Compose project.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::StackEngine;
use prism_types::{Name, NodeId};
use serde::{Deserialize, Serialize};

/// The request's settings, and the results of preparing the [`crate::StackInputs`].
#[derive(Clone, Debug)]
pub struct TranslateOptions {
    /// The stack's name; see [`crate::stack_name`].
    pub name: Name,
    /// The stack's namespace.
    pub namespace: Name,
    /// The requested engine, which overrides `x-prism.engine`.
    pub engine: Option<StackEngine>,
    /// The engine of the stack's last deployment.
    pub previous_engine: Option<StackEngine>,
    /// Pins every service to this node.
    pub node: Option<NodeId>,
    /// The caller's rights, which decide whether services get private networks and the node's time zone.
    pub rights: prism_types::Rights,
    /// Uploaded trees by [`crate::BindInput::source`]. A source that does not exist has no entry.
    pub trees: BTreeMap<String, SourceTree>,
    /// The contents of [`crate::StackInputs::secret_files`].
    pub secret_files: BTreeMap<String, SecretBytes>,
    /// References of built images, by service.
    pub built_images: BTreeMap<String, String>,
    /// The namespace's managed volumes. They keep a bind on its data when overlapping binds change.
    pub existing_volumes: BTreeSet<Name>,
    /// The relative binds that are mounted from a node instead of being copied.
    pub host_binds: crate::HostBinds,
}

impl TranslateOptions {
    /// Options without uploads or permissions.
    pub fn new(name: Name, namespace: Name) -> Self {
        Self {
            name,
            namespace,
            engine: None,
            previous_engine: None,
            node: None,
            rights: prism_types::Rights::NONE,
            trees: BTreeMap::new(),
            secret_files: BTreeMap::new(),
            built_images: BTreeMap::new(),
            existing_volumes: BTreeSet::new(),
            host_binds: crate::HostBinds::default(),
        }
    }
}

/// The uploaded content of one bind source or config file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceTree {
    /// The digest of a manifest with fixed file times.
    pub digest: String,
    /// If the source is a file, its name in the tree. Otherwise the tree is the directory's content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// A secret's value, which `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretBytes(pub Vec<u8>);

prism_types::opaque_debug!(SecretBytes);
