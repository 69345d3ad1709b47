//! Serves an instance's pause, resume, usage, network and disk requests.

use std::time::Duration;

use prism_protocol::{
    DiskSnapshotCall, InstanceAnswer, InstanceCall, NodeError, NodeFuture, not_found,
};
use prism_spec::InstanceSpec;
use prism_types::{
    DesiredState, DiskSnapshot, EgressRule, InstanceId, Name, Reason, Rejection, RunId,
};

use super::run_state::{not_running_error, running_or_paused};
use super::workloads::read_usage;
use super::{Service, rejection};
use crate::session::WorkerShared;

/// The time between the two readings that give a CPU rate.
const CPU_WINDOW: Duration = Duration::from_millis(200);
const PAUSE_WAIT: Duration = Duration::from_secs(60);
/// Each snapshot can grow to the size of the disks.
const DISK_SNAPSHOTS_MAX: usize = 16;

impl Service {
    pub(super) fn instance_call(
        &self,
        id: InstanceId,
        call: InstanceCall,
    ) -> NodeFuture<'_, InstanceAnswer> {
        match call {
            InstanceCall::SetPaused(paused) => Box::pin(self.set_paused(id, paused)),
            InstanceCall::SetNetwork(rules) => self.blocking(move |s| set_network(s, id, &rules)),
            InstanceCall::Usage => Box::pin(self.measure(id)),
            InstanceCall::DiskSnapshots(call) => self
                .blocking(move |s| disk_snapshots(s, id, call).map(InstanceAnswer::DiskSnapshots)),
        }
    }

    pub(super) fn is_stopped(&self, sandbox: InstanceId) -> NodeFuture<'_, bool> {
        self.blocking(move |s| {
            let has_disk = |spec: &InstanceSpec| {
                s.drivers
                    .files(spec)
                    .is_ok_and(|files| files.has_disk(sandbox))
                    || crate::instances::moved::archive(s, sandbox).is_some()
            };
            match s
                .table
                .get(sandbox)
                .filter(|record| record.desired != DesiredState::Deleted)
            {
                Some(record) if record.is_active() => Ok(false),
                Some(record) if record.has_disk && has_disk(&record.spec) => Ok(true),
                _ => Err(not_found(format!(
                    "the files of sandbox {sandbox} are not on its node any more"
                ))),
            }
        })
    }

    pub(super) async fn unused_cpu(&self, id: InstanceId) -> Result<Option<u64>, NodeError> {
        let spec = running_or_paused(&self.shared, id)?.spec;
        if self.shared.table.has_running_exec(id) || self.shared.channels.has_any(id) {
            return Ok(None);
        }
        let is_connected = self.blocking(move |s| {
            let facet = s.drivers.pausing(&spec).map_err(rejection)?;
            facet.has_connections(id).map_err(rejection)
        });
        if is_connected.await? {
            return Ok(None);
        }
        Ok(read_usage(&self.shared, id).await.map(|it| it.cpu_us))
    }

    async fn measure(&self, id: InstanceId) -> Result<InstanceAnswer, NodeError> {
        let spec = running_or_paused(&self.shared, id)?.spec;
        let disk = self.blocking(move |s| {
            let files = s.drivers.files(&spec).ok();
            Ok(files.and_then(|files| files.disk_used(id, &spec)))
        });
        let disk = disk.await?;
        let first = read_usage(&self.shared, id)
            .await
            .ok_or_else(|| not_running_error(id))?;
        tokio::time::sleep(CPU_WINDOW).await;
        let reading = read_usage(&self.shared, id)
            .await
            .ok_or_else(|| not_running_error(id))?;
        let elapsed_ms = reading.sampled_ms.saturating_sub(first.sampled_ms).max(1);
        Ok(InstanceAnswer::Usage {
            reading,
            cpu_millis: reading.cpu_us.saturating_sub(first.cpu_us) / elapsed_ms,
            disk,
        })
    }

    async fn set_paused(&self, id: InstanceId, paused: bool) -> Result<InstanceAnswer, NodeError> {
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

/// Blocking. The record keeps the rules of the start, and the next start order brings the new ones.
fn set_network(
    shared: &WorkerShared,
    id: InstanceId,
    rules: &[EgressRule],
) -> Result<InstanceAnswer, NodeError> {
    let needs_restart = |why: &str| {
        let message = format!("sandbox {id} {why}; stop it, change its rules and start it again");
        Rejection::new(Reason::WrongState, message)
    };
    if !crate::staging::secrets::uses_relay(&running_or_paused(shared, id)?.spec.attached) {
        return Err(needs_restart("was started without a network"));
    }
    let dir = crate::staging::secrets::dir(&shared.config, id.0);
    match prism_egress::replace_rules(&dir, &RunId::sandbox(id), rules) {
        Ok(()) => Ok(InstanceAnswer::Done),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            Err(needs_restart("was started by an older version"))
        }
        Err(e) if e.kind() == std::io::ErrorKind::Unsupported => Err(needs_restart(
            "was started without the certificate that request rules for HTTPS need",
        )),
        Err(e) => {
            let message = format!("cannot write the network rules of sandbox {id}: {e}");
            Err(Rejection::retryable(Reason::Internal, message))
        }
    }
}

/// Returns the listed or affected snapshots. Blocking.
fn disk_snapshots(
    shared: &WorkerShared,
    id: InstanceId,
    call: DiskSnapshotCall,
) -> Result<Vec<DiskSnapshot>, NodeError> {
    let _reading = shared.readers.register(id);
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
