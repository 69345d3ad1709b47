//! Invariant: programs of two revisions, including hooks, never run on one writable volume at the
//! same time. Judged by the runs on the hosts, whatever the leader believes.

use std::collections::BTreeMap;

use prism_spec::{InstanceSpec, ReplicaIdentity};
use prism_types::{Name, WorkloadId};

use super::CheckResult;
use crate::instances::NETWORK_VOLUME;
use crate::worker::Worker;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum VolumeKey {
    Mounted {
        host: u32,
        name: Name,
    },
    Image {
        host: u32,
        workload: Option<Name>,
        slot: u32,
    },
    /// Per workload, because deleting one abandons its instances on offline nodes.
    Network(WorkloadId),
}

fn volumes_of(host: u32, spec: &InstanceSpec, replica: &ReplicaIdentity) -> Vec<VolumeKey> {
    let mut keys = Vec::new();
    for volume in &spec.attached.volumes {
        keys.push(VolumeKey::Mounted {
            host,
            name: volume.name.clone(),
        });
        if volume.name.as_str() == NETWORK_VOLUME {
            keys.push(VolumeKey::Network(replica.workload));
        }
    }
    if !spec.resolved.image_config.volumes.is_empty() {
        keys.push(VolumeKey::Image {
            host,
            workload: spec.name.clone(),
            slot: replica.slot,
        });
    }
    keys
}

/// Checks all running programs. Called after every start.
pub fn holds(workers: &[Worker]) -> CheckResult {
    let mut writers = BTreeMap::new();
    for worker in workers {
        let node = &worker.instances;
        for id in node.host.running() {
            let Some(spec) = node
                .host
                .running_spec(id)
                .filter(|spec| !spec.is_sandbox() && spec.agent.is_none())
            else {
                continue;
            };
            let replica = node
                .journal
                .get(&id)
                .and_then(|saved| saved.replica.as_ref());
            let replica =
                replica.ok_or_else(|| format!("instance {id} runs without a replica identity"))?;
            let revision = (replica.workload, replica.revision);
            for key in volumes_of(worker.no, &spec, replica) {
                if let Some((other, other_revision)) = writers.insert(key.clone(), (id, revision))
                    && other_revision != revision
                {
                    return Err(format!(
                        "{id} of {revision:?} and {other} of {other_revision:?} both run on {key:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}
