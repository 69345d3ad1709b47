//! Identifies the data that is backed up or moved, and finds its node and users.

use std::collections::BTreeSet;
use std::fmt;

use prism_types::{InstanceId, Name, NodeId, Reason, Rejection};
use serde::{Deserialize, Serialize};

use crate::volumes::image_volume_keys;
use crate::{InstanceRecord, State};

/// A unit of data. Volumes and replicas are identified by name, because backups outlive them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataSubject {
    /// The managed volume with this key.
    Volume(String),
    /// All disks of one replica of a VM workload.
    Replica {
        /// The workload's namespace.
        namespace: Name,
        /// The workload's name.
        workload: Name,
        /// The replica number.
        slot: u32,
    },
    /// The files of a stopped or paused sandbox.
    Sandbox {
        /// The sandbox's namespace.
        namespace: Name,
        /// The sandbox.
        id: InstanceId,
    },
    /// The cluster's state, keys and uploaded files.
    Cluster,
}

impl DataSubject {
    /// The namespace that owns the data.
    pub fn namespace(&self) -> Option<Name> {
        match self {
            Self::Volume(key) => key.split('.').next()?.parse().ok(),
            Self::Replica { namespace, .. } | Self::Sandbox { namespace, .. } => {
                Some(namespace.clone())
            }
            Self::Cluster => None,
        }
    }

    /// The name within the namespace, such as `db` for a volume or `web/0` for a replica.
    pub fn name(&self) -> String {
        match self {
            Self::Volume(key) => key.split('.').nth(1).unwrap_or(key).to_owned(),
            Self::Replica { workload, slot, .. } => format!("{workload}/{slot}"),
            Self::Sandbox { id, .. } => id.to_string(),
            Self::Cluster => "cluster".to_owned(),
        }
    }

    /// A unique string without slashes, for store keys and snapshot tags.
    pub fn key(&self) -> String {
        match self {
            Self::Volume(key) => format!("volume.{key}"),
            Self::Replica {
                namespace,
                workload,
                slot,
            } => format!("replica.{namespace}.{workload}.{slot}"),
            Self::Sandbox { id, .. } => format!("sandbox.{id}"),
            Self::Cluster => "cluster".to_owned(),
        }
    }
}

impl fmt::Display for DataSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(_) => write!(f, "volume {}", self.name()),
            Self::Replica { .. } => write!(f, "VM {}", self.name()),
            Self::Sandbox { id, .. } => write!(f, "sandbox {id}"),
            Self::Cluster => f.write_str("the cluster"),
        }
    }
}

impl State {
    /// The node with the current copy of the data. The node may be offline.
    pub fn data_node(&self, subject: &DataSubject) -> Option<NodeId> {
        match subject {
            DataSubject::Volume(key) => {
                let available = self.volume_copies(key).filter(|it| it.is_available());
                Some(available.max_by_key(|it| it.since)?.node)
            }
            DataSubject::Replica {
                namespace,
                workload,
                slot,
            } => {
                let workload = self.workload_named(namespace, workload)?;
                let node = match workload.policy.per_node {
                    true => self.node_by_no(prism_types::NodeNo(*slot))?,
                    false => self.node(*workload.data_nodes.get(slot)?)?,
                };
                let mut disks = node.record().offers.storage.disks.iter();
                disks
                    .any(|it| it.workload == workload.id && it.slot == *slot)
                    .then_some(node.record().id)
            }
            DataSubject::Sandbox { id, .. } => {
                let sandbox = self.instance(*id)?;
                sandbox.node.or(sandbox.disk_node)
            }
            DataSubject::Cluster => None,
        }
    }

    /// Like [`Self::data_node`].
    ///
    /// # Errors
    /// `not_found` if the data is lost or does not exist, and `conflict` if it is held.
    pub fn require_data_node(&self, subject: &DataSubject) -> Result<NodeId, Rejection> {
        let missing = || {
            if let DataSubject::Volume(key) = subject
                && let Some(held) = self.volume(key).filter(|it| it.is_rolled_back())
            {
                return Rejection::new(Reason::Conflict, self.volume_loss(held).to_string());
            }
            Rejection::new(
                Reason::NotFound,
                format!(
                    "no node has the data of {subject}; check its name and state with `prismctl volume ls`"
                ),
            )
        };
        self.data_node(subject).ok_or_else(missing)
    }

    /// The data that an instance can write to.
    pub fn data_written_by(&self, instance: &InstanceRecord) -> Vec<DataSubject> {
        let spec = &instance.spec;
        let writable = spec
            .attached
            .volumes
            .iter()
            .filter(|it| it.read_only != Some(true));
        let mut subjects = Vec::from_iter(
            writable
                .filter_map(|it| it.managed.clone())
                .map(DataSubject::Volume),
        );
        if let Some((id, slot)) = instance.workload_slot()
            && let Some(workload) = self.workload(id)
        {
            let keys = image_volume_keys(&workload.name, spec, slot);
            subjects.extend(keys.into_iter().map(DataSubject::Volume));
            subjects.extend(spec.has_pool_disks().then(|| DataSubject::Replica {
                namespace: workload.namespace.clone(),
                workload: workload.name.clone(),
                slot,
            }));
        }
        subjects
    }

    /// The active instances that can write to the data.
    pub fn data_writers(&self, subject: &DataSubject) -> Vec<&InstanceRecord> {
        let node = self.data_node(subject).and_then(|id| self.node(id));
        node.into_iter()
            .flat_map(|node| self.instances_on(node))
            .filter(|it| !it.state.is_final() && self.data_written_by(it).contains(subject))
            .collect()
    }

    /// `subject`, followed by the other data of the replicas that write to it. A database that
    /// spans several volumes is consistent only if they are captured together.
    pub fn backup_group(&self, subject: &DataSubject) -> Vec<DataSubject> {
        let node = self.data_node(subject);
        let replicas = self
            .data_writers(subject)
            .into_iter()
            .filter(|it| it.is_workload());
        let others: BTreeSet<DataSubject> = replicas
            .flat_map(|it| self.data_written_by(it))
            .filter(|it| it != subject && self.data_node(it) == node)
            .collect();
        std::iter::once(subject.clone()).chain(others).collect()
    }
}
