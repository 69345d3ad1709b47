//! Records which Compose project a stack (a deployed Compose file) came from, and where its
//! relative bind mounts, such as `./data:/data`, are stored.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::NodeId;
use serde::{Deserialize, Serialize};

/// Prefix of the annotation `bind:<mount point>`, which marks a host path as a relative bind mount.
/// For a read-only source the value is its digest, so that an edit creates a new revision.
pub const BIND_ANNOTATION: &str = "bind:";

const LOCATIONS_MAX: usize = 8;

/// A stack's project and binds. Empty before data format 4.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackFiles {
    /// The project that the stack belongs to, if a client has described it.
    pub origin: Option<StackOrigin>,
    /// Where the relative binds are stored.
    pub storage: BindStorage,
    /// The last upload of each copied source.
    pub copies: BTreeMap<String, CopiedSource>,
    /// Warnings about the changes that the last deploy did not copy.
    pub unapplied: Vec<String>,
}

/// Where a stack's relative binds are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindStorage {
    /// Copied to the cluster, as uploads and managed volumes.
    #[default]
    Copy,
    /// The stack has had no relative bind yet.
    Undecided,
    /// Mounted directly from the project's directory on a node.
    Host(HostDirectory),
}

/// A project's directory on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostDirectory {
    /// The node.
    pub node: NodeId,
    /// The absolute path, without symbolic links.
    pub path: String,
    /// The bind sources, including those that still hold data but were removed from the Compose file.
    pub sources: BTreeMap<String, HostSource>,
}

impl HostDirectory {
    /// The same sources after the directory was renamed to `path`.
    #[must_use]
    pub fn moved_to(&self, path: &str) -> Self {
        let mut moved = self.clone();
        path.clone_into(&mut moved.path);
        for source in moved.sources.values_mut() {
            if let Some(rest) = source.path.strip_prefix(self.path.as_str())
                && (rest.is_empty() || rest.starts_with('/'))
            {
                source.path = format!("{path}{rest}");
            }
        }
        moved
    }
}

/// A bind source that is mounted from a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostSource {
    /// The absolute path, without symbolic links.
    pub path: String,
    /// Whether a service has had write access to it.
    pub written: bool,
    /// A digest of a read-only source, unless it is too large or unreadable.
    pub version: Option<String>,
    /// A directory's inode mixed with its birth time, which reveals a move or a replacement.
    pub inode: Option<u64>,
}

/// An uploaded bind source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopiedSource {
    /// The digest of its manifest without times, modes and owners.
    pub content: String,
    /// The digest of the manifest that services use.
    pub digest: String,
    /// If the source is a file, its name in the tree.
    pub file: Option<String>,
    /// The location of the project that it came from.
    pub location: Option<String>,
}

/// Identifies a Compose project across its checkouts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackOrigin {
    /// `HOST:PATH` or the Git URL of recent deploys, latest first.
    pub locations: Vec<String>,
    /// Opaque identifiers. Checkouts of the same Git project share at least one.
    pub repositories: Vec<String>,
    /// Each service's image without its tag, or an empty string if it has none.
    pub images: BTreeMap<String, String>,
}

impl crate::InstanceSpec {
    /// The host paths behind a service's writable relative binds.
    pub fn writable_binds(&self) -> Vec<&str> {
        let writable = self.relative_binds().into_iter().filter(|it| !it.read_only);
        writable.map(|it| it.path.as_str()).collect()
    }

    /// The mount points whose sources another service could replace with a symbolic link.
    pub fn replaceable_mounts(&self) -> Vec<&str> {
        let binds = self.relative_binds().into_iter().map(|it| it.at.as_str());
        self.attached
            .volumes
            .iter()
            .filter(|it| it.subpath.as_ref().is_some_and(|path| !path.is_empty()))
            .map(|it| it.at.as_str())
            .chain(binds)
            .collect()
    }

    /// A service's relative binds that are mounted from its node.
    pub fn relative_binds(&self) -> Vec<&crate::VolumeSpec> {
        let is_relative = |at: &str| {
            self.service.stack.is_some()
                && self
                    .annotations
                    .contains_key(&format!("{BIND_ANNOTATION}{at}"))
        };
        let paths = self.attached.paths.iter();
        paths.filter(|it| is_relative(&it.at)).collect()
    }
}

impl StackFiles {
    /// The directory that the binds are mounted from.
    pub fn host(&self) -> Option<&HostDirectory> {
        match &self.storage {
            BindStorage::Host(host) => Some(host),
            BindStorage::Copy | BindStorage::Undecided => None,
        }
    }

    /// Whether services may have written to the project's directory.
    pub fn has_host_data(&self) -> bool {
        self.host()
            .is_some_and(|host| host.sources.values().any(|source| source.written))
    }
}

impl StackOrigin {
    /// Whether this project owns a stack that has the origin `stored` and these services.
    pub fn owns(&self, stored: Option<&Self>, services: &[&str]) -> bool {
        let Some(stored) = stored else {
            return services.is_empty() || services.iter().any(|it| self.images.contains_key(*it));
        };
        let overlap = |a: &[String], b: &[String]| {
            !BTreeSet::from_iter(a).is_disjoint(&BTreeSet::from_iter(b))
        };
        if overlap(&self.locations, &stored.locations) {
            true
        } else if self.repositories.is_empty() || stored.repositories.is_empty() {
            let mut images = stored.images.iter();
            images.all(|(service, image)| self.images.get(service) == Some(image))
        } else {
            overlap(&self.repositories, &stored.repositories)
        }
    }

    /// Returns where `stored` was last deployed from, if neither a location nor a Git repository
    /// can confirm that it is this project. [`Self::owns`] then relies on service names and images
    /// alone.
    pub fn unconfirmed_location<'a>(&self, stored: &'a Self) -> Option<&'a String> {
        let is_known = self
            .locations
            .iter()
            .any(|it| stored.locations.contains(it));
        let lacks_git = self.repositories.is_empty() || stored.repositories.is_empty();
        stored.locations.first().filter(|_| lacks_git && !is_known)
    }

    /// Merges in the locations and repository identifiers of the project's earlier deploys.
    pub fn inherit(&mut self, earlier: &Self) {
        for location in &earlier.locations {
            if !self.locations.contains(location) {
                self.locations.push(location.clone());
            }
        }
        self.locations.truncate(LOCATIONS_MAX);
        if self
            .repositories
            .iter()
            .any(|id| earlier.repositories.contains(id))
            || self.repositories.is_empty()
        {
            // A shallow clone may yield fewer identifiers than the first checkout, so keep the older ones.
            let added = std::mem::replace(&mut self.repositories, earlier.repositories.clone());
            self.repositories.extend(
                added
                    .into_iter()
                    .filter(|id| !earlier.repositories.contains(id)),
            );
            self.repositories.truncate(Self::REPOSITORIES_MAX);
        }
    }

    /// Maximum number of entries in [`Self::repositories`].
    pub const REPOSITORIES_MAX: usize = 32;
}
