//! Tombstones, which let a lookup report when and why a resource was removed.

use prism_types::{Id, JobId, JobState, Name, Reason, Rejection, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{State, Visibility};

/// The type of a removed resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovedKind {
    /// A job or sweep, with its final state.
    Job(JobState),
    /// A sandbox whose files were kept.
    Sandbox,
    /// A snapshot.
    Snapshot,
}

impl RemovedKind {
    fn kind_name(self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Sandbox => "sandbox",
            Self::Snapshot => "snapshot",
        }
    }
}

/// The tombstone of a removed resource, stored under `removed/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedRecord {
    /// Resource ID.
    pub id: Id,
    /// Resource type.
    pub kind: RemovedKind,
    /// Resource name, if it had one.
    pub name: Option<Name>,
    /// The group of a job.
    pub group: Option<Name>,
    /// Owning namespace.
    pub namespace: Name,
    /// When it was removed.
    pub at: TimeMs,
    /// Human-readable reason, phrased to follow "was removed".
    pub why: String,
}

impl RemovedRecord {
    /// Returns the not-found error for a lookup of this resource.
    pub fn rejection(&self) -> Rejection {
        let label = match &self.name {
            Some(name) => format!("{name} ({})", self.id),
            None => self.id.to_string(),
        };
        let final_state = match self.kind {
            RemovedKind::Job(state) => format!("; it had ended as {state}"),
            RemovedKind::Sandbox | RemovedKind::Snapshot => String::new(),
        };
        let (kind_name, at, why) = (self.kind.kind_name(), self.at.utc(), &self.why);
        let message = format!("{kind_name} {label} was removed at {at} {why}{final_state}");
        Rejection::new(Reason::NotFound, message)
    }
}

impl State {
    /// Finds the tombstone of a `job`, `sandbox` or `snapshot` by ID, or the newest one with that name.
    pub fn find_removed(
        &self,
        kind_name: &str,
        text: &str,
        visibility: &Visibility,
    ) -> Option<&RemovedRecord> {
        let is_candidate = |r: &&RemovedRecord| {
            r.kind.kind_name() == kind_name && visibility.can_access(&r.namespace)
        };
        if let Ok(id) = text.parse() {
            return self.removed.get(&id).filter(is_candidate);
        }
        let has_name = |r: &&RemovedRecord| r.name.as_ref().is_some_and(|n| n.as_str() == text);
        let named = self.removed.values().rev().filter(has_name);
        named
            .filter(is_candidate)
            .find(|r| visibility.searches(&r.namespace))
    }

    /// The jobs after `id` that have a tombstone, oldest first.
    pub fn removed_jobs_after(&self, id: JobId) -> impl Iterator<Item = JobId> {
        self.removed
            .range(id.0..)
            .filter(move |(_, record)| {
                record.id != id.0 && matches!(record.kind, RemovedKind::Job(_))
            })
            .map(|(id, _)| JobId(*id))
    }

    /// The newest removed job of a group.
    pub(crate) fn removed_of_group(&self, namespace: &Name, group: &str) -> Option<&RemovedRecord> {
        let all = self.index.cluster.removed.get(namespace)?.iter().rev();
        all.filter_map(|(_, id)| self.removed.get(id))
            .find(|r| r.group.as_ref().is_some_and(|g| g.as_str() == group))
    }

    pub(crate) fn put_removed(&mut self, record: &RemovedRecord) {
        self.take_removed(record.id);
        let entry = self.index.cluster.removed.entry(record.namespace.clone());
        entry.or_default().insert((record.at, record.id));
        self.removed.insert(record.id, record.clone());
    }

    pub(crate) fn take_removed(&mut self, id: Id) {
        if let Some(old) = self.removed.remove(&id) {
            crate::state::remove_from(
                &mut self.index.cluster.removed,
                &old.namespace,
                &(old.at, id),
            );
        }
    }
}
