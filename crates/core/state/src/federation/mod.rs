//! Other clusters, and the jobs that run on them.
//!
//! A job moves whole. Its record stays here and holds a [`RemoteRun`], which keeps it from being
//! scheduled. A [`CopyRecord`] tracks what must eventually be deleted on the other cluster.

pub(crate) mod area;
pub(crate) mod change;
mod command;
pub(crate) mod decide;
mod records;
mod rules;
mod steps;

use std::collections::BTreeMap;

use prism_types::{Name, Rejection};

use crate::{Change, FederationChange, State};

pub use command::{FederationCommand, RemoteReport};
pub use records::{
    ClusterRecord, CopyKey, CopyRecord, HOME_LABEL, MoveFailure, MoveHistory, RemoteRun,
};
pub(crate) use rules::{secret_obstacle, travel_obstacle};
pub use steps::{CopyStep, Reachability};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FederationTable {
    clusters: BTreeMap<Name, ClusterRecord>,
    copies: BTreeMap<CopyKey, CopyRecord>,
}

impl FederationTable {
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> + '_ {
        let clusters = self.clusters.values().cloned().map(Box::new);
        let copies = self.copies.values().cloned().map(FederationChange::Copy);
        let all = clusters.map(FederationChange::Cluster).chain(copies);
        all.map(Change::Federation)
    }
}

impl State {
    /// The other clusters, by name.
    pub fn clusters(&self) -> impl Iterator<Item = &ClusterRecord> {
        self.federation.clusters.values()
    }

    /// Another cluster.
    pub fn remote_cluster(&self, name: &Name) -> Option<&ClusterRecord> {
        self.federation.clusters.get(name)
    }

    /// Looks up another cluster by a name that a user gave.
    ///
    /// # Errors
    /// If there is none.
    pub fn find_cluster(&self, text: &str) -> Result<&ClusterRecord, Rejection> {
        let found = text
            .parse()
            .ok()
            .and_then(|name| self.remote_cluster(&name));
        let known = self.clusters().map(|cluster| cluster.name.as_str());
        found.ok_or_else(|| crate::view::not_found("cluster", text, known))
    }

    /// The copies that may exist on other clusters.
    pub fn copies(&self) -> impl Iterator<Item = &CopyRecord> {
        self.federation.copies.values()
    }

    /// One of them.
    pub fn copy(&self, key: CopyKey) -> Option<&CopyRecord> {
        self.federation.copies.get(&key)
    }
}
