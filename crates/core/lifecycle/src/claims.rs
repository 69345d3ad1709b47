//! Delays a start while a stopping instance still holds one of its writable volumes or ports.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{InstanceId, Name, PortProtocol, WorkloadId};

use crate::SavedInstance;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ResourceClaim {
    ManagedVolume(String),
    OfferedVolume(Name),
    HostPath(String),
    SlotDisks(WorkloadId, u32),
    /// Ignores the address, because a wildcard address overlaps all others.
    Port {
        number: u16,
        is_udp: bool,
    },
}

fn claims_of(record: &SavedInstance) -> BTreeSet<ResourceClaim> {
    let (attached, mut claims) = (&record.spec.attached, BTreeSet::new());
    for port in &attached.publish {
        claims.insert(ResourceClaim::Port {
            number: port.outside.port(),
            is_udp: port.protocol == PortProtocol::Udp,
        });
    }
    // Sandboxes and agents share volumes freely, and a steady turnover of them would starve other starts.
    if record.spec.is_sandbox() || record.spec.agent.is_some() {
        return claims;
    }
    for (_, key) in record.managed_volumes() {
        claims.insert(ResourceClaim::ManagedVolume(key));
    }
    for volume in &attached.volumes {
        if volume.managed.is_none() && volume.read_only != Some(true) {
            claims.insert(ResourceClaim::OfferedVolume(volume.name.clone()));
        }
    }
    for volume in attached.paths.iter().filter(|volume| !volume.read_only) {
        claims.insert(ResourceClaim::HostPath(volume.path.clone()));
    }
    if let (Some(vm), Some(replica), false) =
        (record.spec.vm(), record.replica, record.spec.fetch_only)
    {
        claims.insert(ResourceClaim::SlotDisks(replica.workload, replica.slot));
        let paths = vm
            .disks
            .iter()
            .filter(|disk| !disk.read_only)
            .filter_map(|disk| disk.path());
        claims.extend(paths.map(|path| ResourceClaim::HostPath(path.to_owned())));
    }
    claims
}

#[derive(Debug, Default)]
struct ClaimQueue {
    holders: usize,
    waiting: BTreeSet<InstanceId>,
}

/// The resources of stopping instances, and the starts that wait for them.
#[derive(Debug, Default)]
pub(crate) struct StoppingClaims {
    held: BTreeMap<InstanceId, BTreeSet<ResourceClaim>>,
    queues: BTreeMap<ResourceClaim, ClaimQueue>,
}

impl StoppingClaims {
    pub(crate) fn hold(&mut self, record: &SavedInstance) {
        self.held.entry(record.id).or_insert_with(|| {
            let claims = claims_of(record);
            for claim in &claims {
                self.queues.entry(claim.clone()).or_default().holders += 1;
            }
            claims
        });
    }

    /// Returns the instances that waited for a resource that is now free.
    pub(crate) fn release(&mut self, id: InstanceId) -> Vec<InstanceId> {
        let mut unblocked = Vec::new();
        for claim in self.held.remove(&id).unwrap_or_default() {
            let queue = self
                .queues
                .get_mut(&claim)
                .expect("a held claim has a queue");
            queue.holders -= 1;
            if queue.holders == 0 {
                unblocked.extend(queue.waiting.iter().copied());
                self.queues.remove(&claim);
            }
        }
        unblocked
    }

    /// Queues the instance behind one of its resources, and returns whether any is held.
    pub(crate) fn enqueue(&mut self, record: &SavedInstance) -> bool {
        for claim in claims_of(record) {
            if let Some(queue) = self.queues.get_mut(&claim) {
                queue.waiting.insert(record.id);
                return true;
            }
        }
        false
    }
}
