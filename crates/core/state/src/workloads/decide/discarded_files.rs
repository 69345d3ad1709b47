//! Warns that a replaced instance loses its files outside volumes.

use prism_types::InstanceRole;

use super::{WorkloadOverlay, dependencies};
use crate::decide::draft::ChangeBuilder;
use crate::{InstanceRecord, ServiceChange, State, WorkloadRecord};

impl InstanceRecord {
    /// Whether this replica may have files that a replacement would lack. A VM's disks are reused.
    pub(crate) fn has_own_files(&self) -> bool {
        self.role == InstanceRole::Replica
            && self.parent.revision_key().is_some()
            && self.started.is_some()
            && !self.is_deleted()
            && self.spec.vm().is_none()
    }
}

impl State {
    /// The warning for a change to the revision `target`, or to a new one if that is `None`.
    /// It includes the dependents that the change restarts.
    pub fn replacement_warning(
        &self,
        workload: &WorkloadRecord,
        target: Option<u64>,
    ) -> Option<String> {
        let mut new = workload.clone();
        new.revision = target.unwrap_or(workload.last_revision + 1);
        let mut names = Vec::new();
        if self.discards_files(&new) {
            names.push(workload.name.as_str());
        }
        let mut draft = ChangeBuilder::new(self, workload.updated);
        super::store(&mut draft, new);
        let dependents = dependencies::due_restarts(&WorkloadOverlay::of(&draft));
        for (dependent, _) in &dependents {
            if self.instances_of(dependent.id).any(|i| i.has_own_files()) {
                names.push(dependent.name.as_str());
            }
        }
        warning(&names)
    }

    /// Whether storing `new` replaces a replica that has files of its own.
    pub(crate) fn discards_files(&self, new: &WorkloadRecord) -> bool {
        let target = Some((new.id, new.revision));
        self.workload(new.id)
            .is_some_and(|old| old.revision != new.revision)
            && self
                .instances_of(new.id)
                .any(|i| i.has_own_files() && i.parent.revision_key() != target)
    }
}

impl ServiceChange {
    /// One warning for all services whose instances an apply replaces.
    pub fn replacement_warning(changes: &[Self]) -> Option<String> {
        let names: Vec<&str> = changes
            .iter()
            .filter(|it| it.discards_files)
            .map(|it| it.service.as_str())
            .collect();
        warning(&names)
    }
}

fn warning(names: &[&str]) -> Option<String> {
    (!names.is_empty()).then(|| {
        format!(
            "Replacing the instances of {} discards their files outside volumes.",
            names.join(", ")
        )
    })
}
