//! Rights: the kinds of access outside a sandbox that a token or node can allow.

use serde::{Deserialize, Serialize};

crate::named_enum! {
    /// Access that no role implies. The order is part of the stored format of [`Rights`].
    Right {
        /// HTTP routes for host names that no namespace was granted.
        Routes = "routes",
        /// Published ports that no namespace was granted.
        Publish = "publish",
        /// Connections to private, node and metadata addresses.
        PrivateNetwork = "private-network",
        /// Files and directories of a node.
        HostPaths = "host-paths",
        /// Processes without a sandbox.
        Unsandboxed = "unsandboxed",
        /// Docker containers, and Docker builds on a server.
        Docker = "docker",
        /// Docker settings that give root on the host.
        Privileged = "privileged",
        /// Checkouts on a server.
        Git = "git",
        /// Libvirt networks other than `default`.
        VmNetworks = "vm-networks",
    }
}

impl std::str::FromStr for Right {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|right| right.as_str() == text);
        found
            .copied()
            .ok_or_else(|| format!("unknown right {text:?}; expected one of {}", Rights::ALL))
    }
}

/// A set of rights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Rights(u32);

impl Rights {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// Every right, as given by `--allow-plain`.
    pub const ALL: Self = Self((1 << Right::ALL.len()) - 1);
    /// The rights that a node must also allow with `prismd --allow`.
    pub const NODE: Self = Self::NONE
        .with(Right::HostPaths)
        .with(Right::Unsandboxed)
        .with(Right::VmNetworks);

    /// Adds a right.
    #[must_use]
    pub const fn with(self, right: Right) -> Self {
        Self(self.0 | (1 << right as u32))
    }

    /// Every right if `all` is true, otherwise this set.
    #[must_use]
    pub const fn or_all(self, all: bool) -> Self {
        if all { Self::ALL } else { self }
    }

    /// The rights in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The rights in both sets.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The rights that `other` lacks.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether the set has `right`.
    pub const fn contains(self, right: Right) -> bool {
        self.covers(Self::NONE.with(right))
    }

    /// Whether the set has every right of `other`.
    pub const fn covers(self, other: Self) -> bool {
        other.without(self).is_empty()
    }

    /// Whether the set has no rights.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set has every right.
    pub const fn is_all(self) -> bool {
        self.covers(Self::ALL)
    }

    /// The rights in order.
    pub fn iter(self) -> impl Iterator<Item = Right> {
        Right::ALL
            .iter()
            .copied()
            .filter(move |right| self.contains(*right))
    }
}

impl From<Right> for Rights {
    fn from(right: Right) -> Self {
        Self::NONE.with(right)
    }
}

impl FromIterator<Right> for Rights {
    fn from_iter<I: IntoIterator<Item = Right>>(rights: I) -> Self {
        rights.into_iter().fold(Self::NONE, Self::with)
    }
}

/// The syntax of `--allow`.
impl std::fmt::Display for Rights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&self.iter().map(Right::as_str).collect::<Vec<_>>().join(","))
    }
}
