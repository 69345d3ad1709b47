//! Returns to memory the cold records that a decision changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, Id, JobId, Rejection};

use super::change::ColdRecord;
use super::moves::RecordMoves;
use super::work::changed_work;
use crate::{AgentStateChange, Change, State, encode_batch};

impl State {
    /// Puts the changes that warm records in front of the `changes` that alter them. Call this only
    /// for changes that were built without [`crate::decide`].
    pub fn warm_changed(&self, changes: &mut Vec<Change>) {
        if self.cold_maps().iter().all(|keys| keys.is_unused()) {
            return;
        }
        let (mut jobs, mut agents) = (BTreeSet::new(), BTreeSet::new());
        for change in &*changes {
            match change {
                Change::Job(change) => jobs.extend(change.existing_job()),
                Change::Agent(AgentStateChange::Table(change)) => {
                    agents.extend(change.key().and_then(|key| key.agent()));
                }
                other => {
                    let work = changed_work(other).filter(|id| !self.is_in_memory(*id));
                    jobs.extend(work.map(JobId));
                    agents.extend(work.map(AgentId));
                }
            }
        }
        let jobs = jobs.into_iter().filter_map(|id| {
            let job = self.cold_job(id)?;
            Some((id.0, ColdRecord::Job(Arc::clone(job))))
        });
        let agents = agents.into_iter().filter_map(|id| {
            let agent = self.agents.cold_agent(id)?;
            Some((id.0, ColdRecord::Agent(Arc::clone(agent))))
        });
        let mut moves = RecordMoves::new(self);
        for (id, record) in jobs.chain(agents) {
            moves.warm(id, record);
        }
        changes.splice(..0, moves.into_changes());
    }

    /// Like [`Self::warm_changed`], but rejects changes whose commit the warming could make too large
    /// for the store. A command that must not fail stays far below that limit by working in batches.
    pub(crate) fn warm_within_limit(&self, changes: &mut Vec<Change>) -> Result<(), Rejection> {
        let own = changes.len();
        self.warm_changed(changes);
        if changes.len() == own {
            return Ok(());
        }
        let writes = encode_batch(&*changes, self.data_format());
        let sizes =
            (writes.iter()).map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        prism_agents::check_warming(sizes.sum::<usize>() as u64)
    }

    /// Whether the ID is known to have no cold record. This spares most lookups a read of the disk.
    pub(super) fn is_in_memory(&self, id: Id) -> bool {
        self.jobs.contains_key(&JobId(id))
            || self.agents.is_resident(AgentId(id))
            || self.instances.contains_key(&prism_types::InstanceId(id))
            || self.workloads.contains_key(&prism_types::WorkloadId(id))
            || self.tokens.contains_key(&prism_types::TokenId(id))
    }
}
