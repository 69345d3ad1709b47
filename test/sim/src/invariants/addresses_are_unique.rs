//! Invariant: no two workloads or active instances share a service address, and none changes its own.

use prism_state::{Change, InstanceChange, State, WorkloadRecordChange};

use super::CheckResult;

/// Checks the changes of one command before they are applied.
pub fn before(state: &State, changes: &[Change]) -> CheckResult {
    for change in changes {
        let (id, old, new) = match change {
            Change::Workload(WorkloadRecordChange::Put(w)) => (
                w.id.0,
                state.workload(w.id).and_then(|old| old.address),
                w.address,
            ),
            Change::Instance(InstanceChange::Put(i)) => (
                i.id.0,
                state.instance(i.id).and_then(|old| old.address),
                i.address,
            ),
            _ => continue,
        };
        if old.is_some() && old != new {
            return Err(format!(
                "the address of {id} changed from {old:?} to {new:?}"
            ));
        }
    }
    Ok(())
}

/// Checks the state after the changes were applied.
pub fn after(state: &State, changes: &[Change]) -> CheckResult {
    if !changes.iter().any(|c| {
        matches!(
            c,
            Change::Workload(WorkloadRecordChange::Put(_))
                | Change::Instance(InstanceChange::Put(_))
        )
    }) {
        return Ok(());
    }
    let workloads = state.workloads().map(|w| (w.id.0, w.address));
    let active = state.instances().filter(|i| !i.state.is_final());
    let mut owners = std::collections::BTreeMap::new();
    for (id, address) in workloads.chain(active.map(|i| (i.id.0, i.address))) {
        if let Some(address) = address
            && let Some(other) = owners.insert(address, id)
        {
            return Err(format!("{id} and {other} both have the address {address}"));
        }
    }
    Ok(())
}
