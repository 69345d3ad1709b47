//! A view of all workloads that includes the pending writes of a decision.

use std::collections::BTreeMap;

use prism_spec::WorkloadDependency;
use prism_types::{Name, WorkloadId};

use crate::decide::draft::ChangeBuilder;
use crate::workloads::record::RevisionKey;
use crate::{Change, RevisionRecord, State, WorkloadRecord, WorkloadRecordChange};

pub(crate) struct WorkloadOverlay<'a> {
    pub state: &'a State,
    pub changed: BTreeMap<WorkloadId, &'a WorkloadRecord>,
    revisions: BTreeMap<RevisionKey, &'a RevisionRecord>,
}

impl<'a> WorkloadOverlay<'a> {
    pub fn of(d: &'a ChangeBuilder<'_>) -> Self {
        let (mut changed, mut revisions) = (BTreeMap::new(), BTreeMap::new());
        for change in &d.changes {
            match change {
                Change::Workload(WorkloadRecordChange::Put(record)) => {
                    changed.insert(record.id, &**record);
                }
                Change::Workload(WorkloadRecordChange::Revision(id, revision)) => {
                    revisions.insert((*id, revision.number), &**revision);
                }
                _ => {}
            }
        }
        Self {
            state: d.state,
            changed,
            revisions,
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &'a WorkloadRecord> {
        let unchanged = self
            .state
            .workloads()
            .filter(|w| !self.changed.contains_key(&w.id));
        unchanged.chain(self.changed.values().copied())
    }

    pub fn get(&self, id: WorkloadId) -> Option<&'a WorkloadRecord> {
        self.changed
            .get(&id)
            .copied()
            .or_else(|| self.state.workload(id))
    }

    pub fn named(&self, namespace: &Name, name: &Name) -> Option<&'a WorkloadRecord> {
        match self.state.workload_named(namespace, name) {
            Some(old) => self.get(old.id),
            None => self
                .changed
                .values()
                .copied()
                .find(|w| w.name == *name && w.namespace == *namespace),
        }
    }

    pub fn target(&self, workload: &WorkloadRecord) -> Option<&'a RevisionRecord> {
        let added = self.revisions.get(&(workload.id, workload.revision));
        added
            .copied()
            .or_else(|| self.state.revision(workload.id, workload.revision))
    }

    /// Whether the decision creates the workload or changes its target revision.
    pub fn is_retargeted(&self, workload: &WorkloadRecord) -> bool {
        self.state
            .workload(workload.id)
            .is_none_or(|old| old.revision != workload.revision)
    }

    pub fn dependencies(&self, workload: &WorkloadRecord) -> &'a [WorkloadDependency] {
        match self.target(workload) {
            Some(target) if !workload.deleting => &target.spec.service.depends_on,
            _ => &[],
        }
    }
}
