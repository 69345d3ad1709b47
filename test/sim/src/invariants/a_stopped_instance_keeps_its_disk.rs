//! Invariant: once an instance has run, it keeps the same disk through stops, crashes and restarts
//! until it is deleted.

use std::collections::{BTreeMap, BTreeSet};

use prism_driver_kit::FakeHost;
use prism_lifecycle::{Input, SavedInstance};
use prism_types::{DesiredState, InstanceId};

use super::CheckResult;

/// The disks that one worker must keep.
#[derive(Debug, Default)]
pub struct DiskLedger {
    serials: BTreeMap<InstanceId, u64>,
    deleted: BTreeSet<InstanceId>,
}

impl DiskLedger {
    /// Records deletions.
    pub fn on_input(&mut self, input: &Input) {
        match input {
            Input::Order(order) if order.desired == DesiredState::Deleted => {
                _ = self.deleted.insert(order.id)
            }
            Input::UnknownExpired(id) => _ = self.deleted.insert(*id),
            _ => {}
        }
    }

    /// Records the disk of an instance's first run. An agent's disk is disposable.
    pub fn on_save(&mut self, record: &SavedInstance, host: &FakeHost) {
        if let Some(serial) = host.disk_serial(record.id)
            && host.run_count(record.id) > 0
            && record.spec.agent.is_none()
        {
            self.serials.entry(record.id).or_insert(serial);
        }
    }

    /// Checks an instance after a driver call.
    pub fn check(&self, id: InstanceId, host: &FakeHost) -> CheckResult {
        let found = host.disk_serial(id);
        match self.serials.get(&id) {
            Some(serial) if found != Some(*serial) && !self.deleted.contains(&id) => Err(format!(
                "instance {id} ran on disk {serial} and now has {found:?}"
            )),
            _ => Ok(()),
        }
    }
}
