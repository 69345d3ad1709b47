//! Invariant: after all faults heal, each workload runs exactly its replicas of the current revision,
//! its rollout has ended, stopped instances have their disks, and nothing unwanted remains.

use std::sync::Arc;

use prism_lifecycle::SavedInstance;
use prism_spec::InstanceSpec;
use prism_state::{InstanceRecord, Parent, State, WorkloadRecord};
use prism_types::{InstanceRole, InstanceState, RolloutPhase};

use super::CheckResult;
use crate::instances::TestImage;
use crate::worker::Worker;

/// Returns the first difference between the desired state, the leader's records and the hosts.
pub fn holds(state: &State, workers: &[Worker]) -> CheckResult {
    for workload in state.workloads() {
        check_workload(state, workload, workers)?;
        check_finished(state, workload)?;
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
            && !record.spec.fetch_only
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

fn check_workload(state: &State, workload: &WorkloadRecord, workers: &[Worker]) -> CheckResult {
    let mut slots = Vec::new();
    for record in state
        .instances_of(workload.id)
        .filter(|record| !record.state.is_final())
    {
        let has_spec = state.workload_spec(workload.id) == Some(&record.spec)
            && TestImage::of(&record.spec) == TestImage::Good;
        match record.parent {
            Parent::Workload { slot, revision, .. }
                if has_spec && revision == workload.revision =>
            {
                let node = record.node.and_then(|id| state.node(id));
                slots.push(
                    node.filter(|_| workload.policy.per_node)
                        .map_or(slot, |node| node.record().no.0),
                );
            }
            _ => {
                return Err(format!(
                    "{workload:?} has the outdated or broken instance {}",
                    record.id
                ));
            }
        }
    }
    slots.sort_unstable();
    let mut wanted: Vec<u32> = match (workload.stopped, workload.policy.per_node) {
        (true, _) => Vec::new(),
        (false, true) => workers
            .iter()
            .filter_map(|worker| Some(state.node(worker.node)?.record().no.0))
            .collect(),
        (false, false) => (0..workload.replicas).collect(),
    };
    wanted.sort_unstable();
    let has_ended = match workload.rollout.phase {
        RolloutPhase::Complete | RolloutPhase::RolledBack => true,
        // Without replicas, nothing can show that the revision works.
        RolloutPhase::Failed => wanted.is_empty(),
        _ => workload.stopped,
    };
    if workload.deleting || !has_ended || slots != wanted {
        return Err(format!("{workload:?} has instances in slots {slots:?}"));
    }
    Ok(())
}

/// A running workload keeps only its hook and the instance that failed its last rollout.
fn check_finished(state: &State, workload: &WorkloadRecord) -> CheckResult {
    let failed = workload
        .rollout
        .failure
        .as_ref()
        .and_then(|failure| failure.instance);
    let leftover = state
        .instances_of(workload.id)
        .filter(|i| !workload.stopped && i.state.is_final() && !i.is_deleted())
        .find(|i| i.role != InstanceRole::Hook && Some(i.id) != failed);
    leftover.map_or(Ok(()), |record| {
        Err(format!("{workload:?} still keeps {record:?}"))
    })
}

fn runs_as_recorded(worker: &Worker, record: &InstanceRecord) -> bool {
    let node = &worker.instances;
    let status = node.journal.get(&record.id).and_then(SavedInstance::status);
    // Only the leader applies the pause policy, so a change to it does not reach a running sandbox.
    let is_current = |mut spec: Arc<InstanceSpec>| {
        Arc::make_mut(&mut spec).pause = record.spec.pause;
        spec == record.spec
    };
    record.is_ready()
        && !record.pausing
        && record.is_paused() == node.host.is_paused(record.id)
        && node.host.running_spec(record.id).is_some_and(is_current)
        && (record.spec.health.is_none() || node.host.is_healthy(record.id))
        && status.is_some_and(|status| status.restarts == record.restarts)
}

fn check_leftovers(state: &State, worker: &Worker) -> CheckResult {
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
            let may_remain = !record.state.is_final() || !is_running;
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
