//! A finished job as one stored value.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::BrokenInvariant;
use prism_spec::JobSpec;
use prism_types::{JobId, is_default};
use serde::{Deserialize, Serialize};

use crate::codec::{pack, unpack};
use crate::jobs::block::StoredBlock;
use crate::{
    AttemptRecord, BLOCK, BeamRecord, Block, Counts, DataFormat, Job, JobRecord, KeyValue,
    OwnerRecord, Ranges, SweepRecord,
};

/// Everything about a finished job except its results and files, which are never in memory.
#[derive(Clone, Debug, PartialEq)]
pub struct ColdJob {
    pub(crate) job: Job,
    /// A copy of the owner, from which the index by owner is derived.
    pub(super) owner: Option<OwnerRecord>,
    /// The size that retention charges for the spec and the results.
    pub(crate) size: u64,
}

/// `cold/job/ID`.
#[derive(Serialize, Deserialize)]
pub(super) struct PackedJob {
    record: JobRecord,
    spec: Arc<JobSpec>,
    /// Every block in order, in postcard.
    #[serde(with = "crate::codec::binary")]
    blocks: Vec<u8>,
    #[serde(default, skip_serializing_if = "is_default")]
    attempts: Vec<(u32, Vec<AttemptRecord>)>,
    #[serde(default, skip_serializing_if = "is_default")]
    sweep: SweepRecord,
    #[serde(default, skip_serializing_if = "is_default")]
    beams: Vec<(u32, BeamRecord)>,
    #[serde(default, skip_serializing_if = "is_default")]
    owner: Option<OwnerRecord>,
    size: u64,
}

impl ColdJob {
    /// The job's ID.
    pub fn id(&self) -> JobId {
        self.job.id()
    }

    /// The keys and values that the job has while it is in memory.
    pub fn resident_records(&self, format: DataFormat) -> Vec<KeyValue> {
        crate::encode_batch(&self.job.changes(), format)
    }

    pub(super) fn pack(&self) -> PackedJob {
        let (job, sweep) = (&self.job, self.job.sweep());
        let beams = sweep.map(|it| it.beams.clone()).unwrap_or_default();
        PackedJob {
            record: job.record.clone(),
            spec: Arc::clone(&job.spec),
            blocks: pack(&Vec::from_iter(job.blocks.values().map(Block::to_stored))),
            attempts: Vec::from_iter(job.attempts.clone()),
            sweep: sweep.map(|it| it.record.clone()).unwrap_or_default(),
            beams: Vec::from_iter(beams),
            owner: self.owner.clone(),
            size: self.size,
        }
    }
}

impl PackedJob {
    /// Rebuilds the job. The error says why the value is corrupt.
    pub(super) fn unpack(self) -> Result<ColdJob, BrokenInvariant> {
        let blocks: Vec<StoredBlock> = unpack(&[], &self.blocks).map_err(|it| it.why)?;
        let mut job = Job::new(self.record, self.spec);
        (job.ready, job.counts) = (Ranges::default(), Counts::default());
        for (number, stored) in (0..).zip(&blocks) {
            if stored.count() != job.block_len(number) as u64 {
                return Err(BrokenInvariant(format!(
                    "block {number} has the wrong number of tasks"
                )));
            }
            let block = Block::from_stored(stored);
            for cell in block.to_vec() {
                job.counts.0[cell.state as usize] += 1;
            }
            job.blocks.insert(number, block);
        }
        let tasks = job.record.tasks;
        let is_complete =
            blocks.len() == tasks.div_ceil(BLOCK) as usize && job.counts.finished() == tasks;
        if !is_complete || job.record.finished.is_none() {
            return Err(BrokenInvariant("the job has not finished".to_owned()));
        }
        job.attempts = BTreeMap::from_iter(self.attempts);
        if let Some(sweep) = &mut job.sweep {
            sweep.record = self.sweep;
            for (index, beam) in self.beams {
                sweep.put_beam(index, beam);
            }
        }
        Ok(ColdJob {
            job,
            owner: self.owner,
            size: self.size,
        })
    }
}
