//! Changes to the records of other clusters, and their encoding.

use prism_types::{Name, WorkloadId};

use super::records::{ClusterRecord, CopyKey, CopyRecord};
use super::{FederationTable, SentService};
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A write to a cluster or copy record.
#[derive(Clone, Debug, PartialEq)]
pub enum FederationChange {
    /// `clusters/NAME`.
    Cluster(Box<ClusterRecord>),
    /// Removes it.
    ClusterRemoved(Name),
    /// `remote-jobs/JOB.SERIAL`.
    Copy(CopyRecord),
    /// Removes it.
    CopyRemoved(CopyKey),
    /// `sent-services/ID`.
    Service(Box<SentService>),
    /// Removes it.
    ServiceRemoved(WorkloadId),
}

impl AreaChange for FederationChange {
    fn apply(&self, state: &mut State) {
        let FederationTable {
            clusters,
            copies,
            services,
        } = &mut state.federation;
        match self {
            Self::Cluster(it) => _ = clusters.insert(it.name.clone(), (**it).clone()),
            Self::ClusterRemoved(name) => _ = clusters.remove(name),
            Self::Copy(it) => _ = copies.insert(it.key, it.clone()),
            Self::CopyRemoved(key) => _ = copies.remove(key),
            Self::Service(it) => _ = services.insert(it.id, (**it).clone()),
            Self::ServiceRemoved(id) => _ = services.remove(id),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Cluster(it) => put(format!("clusters/{}", it.name), encode_named(it)),
            Self::ClusterRemoved(name) => delete(format!("clusters/{name}")),
            Self::Copy(it) => put(format!("remote-jobs/{}", it.key), encode_named(it)),
            Self::CopyRemoved(key) => delete(format!("remote-jobs/{key}")),
            Self::Service(it) => put(format!("sent-services/{}", it.id), encode_named(it)),
            Self::ServiceRemoved(id) => delete(format!("sent-services/{id}")),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
