//! Invariant: after all faults heal, each workload runs exactly its replicas of the current revision,
//! stopped sandboxes have their disks, and nothing unwanted runs or remains on a worker.

use prism_lifecycle::SavedInstance;
use prism_state::{InstanceRecord, Parent, State, WorkloadRecord};
use prism_types::InstanceState;

use super::Held;
use crate::worker::Worker;

/// Returns the first difference between the desired state, the leader's records and the hosts.
pub fn holds(state: &State, workers: &[Worker]) -> Held {
    for workload in state.workloads() {
        check_workload(state, workload)?;
    }
    for record in state.instances() {
        let worker = workers
            .iter()
            .find(|worker| record.node == Some(worker.node));
        if !record.state.is_final()
            && !worker.is_some_and(|worker| runs_as_recorded(worker, record))
        {
            let saved = worker.and_then(|worker| worker.instances.journal.get(&record.id));
            return Err(format!(
                "the leader has {record:?}, and the worker has {saved:?}"
            ));
        }
        let needs_disk = record.state == InstanceState::Stopped
            && record.started.is_some()
            && !record.is_deleted();
        if needs_disk
            && worker.is_some_and(|worker| worker.instances.host.disk_serial(record.id).is_none())
        {
            return Err(format!("stopped instance {} has no disk", record.id));
        }
    }
    workers
        .iter()
        .try_for_each(|worker| check_leftovers(state, worker))
}

fn check_workload(state: &State, workload: &WorkloadRecord) -> Held {
    let mut slots = Vec::new();
    for record in state
        .instances_of(workload.id)
        .filter(|record| !record.state.is_final())
    {
        let has_spec = state.workload_spec(workload.id) == Some(&record.spec);
        match record.parent {
            Parent::Workload { slot, revision, .. }
                if has_spec && revision == workload.revision =>
            {
                slots.push(slot)
            }
            _ => {
                return Err(format!(
                    "{workload:?} has the outdated instance {}",
                    record.id
                ));
            }
        }
    }
    slots.sort_unstable();
    if workload.deleting || !slots.iter().copied().eq(0..workload.replicas) {
        return Err(format!("{workload:?} has instances in slots {slots:?}"));
    }
    Ok(())
}

fn runs_as_recorded(worker: &Worker, record: &InstanceRecord) -> bool {
    let node = &worker.instances;
    let status = node.journal.get(&record.id).and_then(SavedInstance::status);
    record.is_ready()
        && node.host.running_spec(record.id).as_ref() == Some(&record.spec)
        && (record.spec.health.is_none() || node.host.is_healthy(record.id))
        && status.is_some_and(|status| status.restarts == record.restarts)
}

fn check_leftovers(state: &State, worker: &Worker) -> Held {
    let node = &worker.instances;
    for id in node
        .host
        .instances()
        .into_iter()
        .chain(node.journal.keys().copied())
    {
        let is_running = node.host.running_spec(id).is_some();
        let record = state.instance(id);
        let is_wanted = record.is_some_and(|record| {
            let may_remain = !record.state.is_final() || (record.is_sandbox() && !is_running);
            record.node == Some(worker.node) && !record.is_deleted() && may_remain
        });
        if !is_wanted {
            let number = worker.no;
            return Err(format!(
                "worker {number} still has {id} (running: {is_running}) for {record:?}"
            ));
        }
    }
    Ok(())
}
