//! Serves pause, resume and disk snapshot requests.

use std::time::Duration;

use prism_protocol::{DiskSnapshotCall, InstanceAnswer, NodeError, not_found};
use prism_types::{DiskSnapshot, InstanceId, Name, Reason, Rejection};

use super::{Service, rejection, running_or_paused};
use crate::session::WorkerShared;

const PAUSE_WAIT: Duration = Duration::from_secs(60);
/// Each snapshot can grow to the size of the disks, and no quota counts it.
const DISK_SNAPSHOTS_MAX: usize = 16;

impl Service {
    pub(super) async fn set_paused(
        &self,
        id: InstanceId,
        paused: bool,
    ) -> Result<InstanceAnswer, NodeError> {
        let spec = running_or_paused(&self.shared, id)?.spec;
        self.shared.drivers.pausing(&spec).map_err(rejection)?;
        match tokio::time::timeout(PAUSE_WAIT, self.executor.set_paused(id, paused)).await {
            Ok(Ok(result)) => result.map(|()| InstanceAnswer::Done),
            _ => Err(Rejection::unknown(
                Reason::Internal,
                format!("the driver has not responded; check with: prismctl sandbox get {id}"),
            )),
        }
    }
}

/// Returns the listed or affected snapshots. Blocking.
pub(super) fn disk_snapshots(
    shared: &WorkerShared,
    id: InstanceId,
    call: DiskSnapshotCall,
) -> Result<Vec<DiskSnapshot>, NodeError> {
    let _reading = shared.readers.begin(id);
    let Some(record) = shared.table.get(id).filter(|record| record.has_disk) else {
        let message = format!("instance {id} has no disks yet; try again after it has started");
        return Err(Rejection::new(Reason::WrongState, message));
    };
    let facet = shared
        .drivers
        .disk_snapshots(&record.spec)
        .map_err(rejection)?;
    let all = facet.list(id).map_err(rejection)?;
    let find = |name: &Name| {
        let found = all.iter().find(|snapshot| snapshot.name == *name).cloned();
        found.ok_or_else(|| not_found(format!("instance {id} has no snapshot {name}")))
    };
    let affected = match call {
        DiskSnapshotCall::List => return Ok(all),
        DiskSnapshotCall::Create(name) if find(&name).is_ok() => {
            let message = format!("snapshot {name} already exists; use another name");
            return Err(Rejection::new(Reason::Conflict, message));
        }
        DiskSnapshotCall::Create(_) if all.len() >= DISK_SNAPSHOTS_MAX => {
            let message = format!(
                "instance {id} has reached its limit of {DISK_SNAPSHOTS_MAX} snapshots; remove one"
            );
            return Err(Rejection::new(Reason::Conflict, message));
        }
        DiskSnapshotCall::Create(name) => facet.create(id, &name),
        DiskSnapshotCall::Restore(name) => {
            let snapshot = find(&name)?;
            if record.is_active() {
                let workload = record.spec.name.as_ref().map_or("NAME", Name::as_str);
                let message = format!(
                    "instance {id} is using its disks; stop it first: prismctl workload stop {workload}"
                );
                return Err(Rejection::new(Reason::WrongState, message));
            }
            facet.restore(id, &name).map(|()| snapshot)
        }
        DiskSnapshotCall::Remove(name) => {
            let snapshot = find(&name)?;
            facet.remove(id, &name).map(|()| snapshot)
        }
    };
    Ok(vec![affected.map_err(rejection)?])
}
