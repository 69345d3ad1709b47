//! Keeps the cold records of a restore out of memory.

use std::sync::Arc;

use prism_cold::ColdSource;
use prism_types::{JobId, Rejection};

use super::restore::{RestoreBuilder, inconsistent};
use crate::KeyValue;
use crate::area::Area;
use crate::cold::area::ColdRecords;

/// The number of cold jobs that a restore holds in memory.
const PAGE_JOBS: usize = 256;

/// Writes changed cold keys to the store that has the backup's cold keys, and returns a view of
/// the result.
pub type ColdCommitter = Box<dyn FnMut(Vec<KeyValue>) -> Result<Arc<dyn ColdSource>, Rejection>>;

impl RestoreBuilder {
    /// Refuses the backup if a cold record was unreadable.
    pub fn check_cold_reads(&self) -> Result<(), Rejection> {
        let fault = self.state.cold_fault();
        fault.map_or(Ok(()), |fault| Err(inconsistent(fault.to_string())))
    }

    /// Moves the cold keys that have changed to the store, and drops the decoded records.
    pub fn commit_cold(&mut self) -> Result<(), Rejection> {
        self.check_cold_reads()?;
        self.state.release_cold();
        let Some(commit) = &mut self.cold_committer else {
            return Ok(());
        };
        let (mut changes, format) = (Vec::new(), self.state.data_format());
        ColdRecords.dump(&self.state, &mut changes);
        let writes = Vec::from_iter(changes.iter().flat_map(|change| change.encode(format)));
        if !writes.is_empty() {
            self.state.attach_cold(commit(writes)?);
        }
        Ok(())
    }

    /// Decodes every job and its owner. A restore does not change cold jobs, but an unreadable one
    /// would stop the restored cluster's leader.
    pub(super) fn check_jobs_readable(&mut self) -> Result<(), Rejection> {
        let mut after = Some(JobId::default());
        while let Some(start) = after.take() {
            for job in self.state.jobs_after(start).take(PAGE_JOBS) {
                let _decoded = self.state.owner(job.id().0);
                after = Some(job.id());
            }
            self.check_cold_reads()?;
            self.state.release_cold();
        }
        Ok(())
    }
}
