//! Follows the records that the leader's rounds move out of memory and back.

use prism_state::{
    COLD_PREFIX, Change, ClusterCommand, ColdChange, ColdRecord, Command, JobCommand,
};
use prism_store::{Batch, Revision, Table};
use prism_types::TaskState;

use super::{Control, Origin};
use crate::bugs::Bug;
use crate::invariants::the_state_is_what_the_store_holds::cold_source;
use crate::server::Server;
use crate::sim::Sim;

impl Control {
    /// Lets the state read the cold keys of a commit from the store, and checks the moved records.
    pub(super) fn attach_cold(
        &mut self,
        sim: &mut Sim,
        changes: &[Change],
        table: &Table,
        revision: Revision,
    ) {
        if let Some(twin) = &mut self.resident_twin {
            twin.apply(changes);
        }
        // The source is a copy of the cold keys, so other commits leave it current.
        if !changes.iter().any(|it| matches!(it, Change::Cold(_))) {
            return;
        }
        // If the revision has left the history, the state keeps its own writes until the next commit.
        if let Ok(source) = cold_source(table, Some(revision)) {
            self.state.attach_cold(source);
        }
        if let Some(twin) = &self.resident_twin {
            sim.check("cold_records_are_unchanged", twin.check(&self.state));
        }
    }
}

impl Server {
    /// Retries each failed job once after it has cooled, because no client changes a finished job.
    pub(super) fn retry_cooled_jobs(&mut self, sim: &mut Sim, changes: &[Change]) {
        for change in changes {
            if let Change::Cold(ColdChange::Cooled(ColdRecord::Job(cooled))) = change
                && let Some(job) = self
                    .control
                    .as_ref()
                    .and_then(|it| it.state.job(cooled.id()))
                && job.counts().of(TaskState::Failed) > 0
                && sim.truth.acknowledged.record_retry(job.id())
            {
                let retry = Command::Job(JobCommand::Retry { id: job.id() });
                self.enqueue(sim, retry.into(), Origin::Nobody);
            }
        }
    }
}

/// Counts the moves of one decision.
pub(super) fn count_moves(sim: &mut Sim, command: &Command, changes: &[Change]) {
    let is_tick = matches!(command, Command::Cluster(ClusterCommand::Tick));
    for change in changes {
        let Change::Cold(change) = change else {
            continue;
        };
        sim.sometimes(match change {
            ColdChange::Cooled(ColdRecord::Job(_)) => "a job cooled",
            ColdChange::Warmed(ColdRecord::Job(_)) => "a job was warmed",
            ColdChange::Cooled(ColdRecord::Agent(_)) => "an agent cooled",
            ColdChange::Warmed(ColdRecord::Agent(_)) if is_tick => "a timer warmed an agent",
            ColdChange::Warmed(ColdRecord::Agent(_)) => "a command warmed an agent",
            _ => continue,
        });
    }
}

/// Plants [`Bug::CooledNotStored`] and [`Bug::WarmedStaysCold`] in a round's commit.
pub(super) fn with_planted_bugs(sim: &Sim, mut batch: Batch) -> Batch {
    let is_cold = |key: &[u8]| key.starts_with(COLD_PREFIX.as_bytes());
    if sim.has_bug(Bug::CooledNotStored) {
        batch.puts.retain(|(key, _)| !is_cold(key));
    }
    if sim.has_bug(Bug::WarmedStaysCold) {
        batch.deletes.retain(|key| !is_cold(key));
    }
    batch
}
