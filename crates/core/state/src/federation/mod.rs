//! Federation state: remote clusters, and the work that was sent to run on them.
//!
//! A job is always sent with all of its tasks. Its local record remains and holds a [`RemoteRun`],
//! which prevents local scheduling. A [`CopyRecord`] tracks what must eventually be deleted on the
//! remote cluster.

pub(crate) mod area;
pub(crate) mod change;
mod command;
pub(crate) mod decide;
mod records;
mod rules;
mod sent;
mod steps;

use std::collections::BTreeMap;

use prism_types::{Name, Rejection, WorkloadId};

use crate::{Change, FederationChange, State};

pub use command::{FederationCommand, RemoteReport};
pub use records::{
    ClusterRecord, CopyKey, CopyRecord, HOME_LABEL, MoveFailure, MoveHistory, RemoteRun,
};
pub(crate) use rules::{secret_obstacle, travel_obstacle};
pub use sent::{
    HOME_SERVICE_LABEL, SentClaims, SentCommand, SentKind, SentPhase, SentService, SentStatus,
};
pub use steps::{CopyStep, Reachability};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FederationTable {
    clusters: BTreeMap<Name, ClusterRecord>,
    copies: BTreeMap<CopyKey, CopyRecord>,
    services: BTreeMap<WorkloadId, SentService>,
}

impl FederationTable {
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> + '_ {
        let clusters = self.clusters.values().cloned().map(Box::new);
        let copies = self.copies.values().cloned().map(FederationChange::Copy);
        let all = clusters.map(FederationChange::Cluster).chain(copies);
        let services = self.services.values().cloned().map(Box::new);
        all.chain(services.map(FederationChange::Service))
            .map(Change::Federation)
    }
}

impl State {
    /// The remote clusters, sorted by name.
    pub fn clusters(&self) -> impl Iterator<Item = &ClusterRecord> {
        self.federation.clusters.values()
    }

    /// Looks up a remote cluster by name.
    pub fn remote_cluster(&self, name: &Name) -> Option<&ClusterRecord> {
        self.federation.clusters.get(name)
    }

    /// Looks up a remote cluster by a user-supplied name.
    ///
    /// # Errors
    /// Fails if no cluster has that name.
    pub fn find_cluster(&self, text: &str) -> Result<&ClusterRecord, Rejection> {
        let found = text
            .parse()
            .ok()
            .and_then(|name| self.remote_cluster(&name));
        let known = self.clusters().map(|cluster| cluster.name.as_str());
        found.ok_or_else(|| crate::view::not_found("cluster", text, known))
    }

    /// The records of job copies that may exist on remote clusters.
    pub fn copies(&self) -> impl Iterator<Item = &CopyRecord> {
        self.federation.copies.values()
    }

    /// Looks up the record of one remote job copy.
    pub fn copy(&self, key: CopyKey) -> Option<&CopyRecord> {
        self.federation.copies.get(&key)
    }
}
