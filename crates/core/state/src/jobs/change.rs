//! Changes to job records: how each one is applied to the in-memory state and encoded as store writes.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::{JobId, NodeNo};

use super::codec::pack_spec;
use super::{key, notes};
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{VERSION, delete, encode_named, pack, pack_compatible, put};
use crate::{
    BeamRecord, Block, EarlyFinish, Job, JobRecord, KeyValue, ResultRecord, State, SweepRecord,
};

/// A change to a job's records. Each variant's comment starts with the store key that it writes.
#[derive(Clone, Debug, PartialEq)]
pub enum JobChange {
    /// `verifications/JOB/TASK`: the first run of a verified task. `None` removes it.
    Verification(JobId, u32, Option<crate::FirstRun>),
    /// `jobs/ID` and `specs/ID`: a new job.
    Added(JobRecord, Arc<JobSpec>),
    /// `specs/ID`: a sweep was extended, or a sweep's best point was substituted into a job. Added
    /// tasks are queued. Changes to the job record and the enlarged block follow.
    Spec(JobId, Arc<JobSpec>),
    /// `jobs/ID`: replaces the job's record.
    Put(JobRecord),
    /// Deletes all keys of a finished job.
    Removed(StoredJob),
    /// `tasks/JOB/BLOCK`: replaces a block, which holds the states of a range of consecutive tasks.
    Block {
        /// The job.
        job: JobId,
        /// Number of the block.
        number: u32,
        /// The block's tasks.
        block: Block,
    },
    /// `lanes/JOB/NODE`: a job's concurrency slots on a node. The key is removed at 0.
    Slots {
        /// The job.
        job: JobId,
        /// The node.
        node: NodeNo,
        /// Tasks of the job that the node may run at once.
        slots: u32,
    },
    /// `results/JOB/BLOCK/SEQ`: appends a batch of task results, which are not kept in memory.
    Results {
        /// The job.
        job: JobId,
        /// Number of the block.
        block: u32,
        /// Number of the batch in the block.
        seq: u32,
        /// The results.
        records: Vec<ResultRecord>,
    },
    /// `attempts/JOB/TASK`: replaces a task's history of unsuccessful attempts.
    Attempts(JobId, u32, Vec<crate::AttemptRecord>),
    /// `sweeps/ID`: replaces a sweep's record.
    Sweep(JobId, SweepRecord),
    /// `sweeps/ID/BEAM`: replaces the progress record of a beam (one trial of a sweep).
    Beam(JobId, u32, BeamRecord),
    /// `blobs/SHA`: stores an uploaded file. The content is not kept in memory.
    Blob(Arc<str>, Arc<[u8]>),
    /// Deletes `blobs/SHA`.
    BlobRemoved(Arc<str>),
}

/// Identifies the store keys of a finished job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredJob {
    /// The job.
    pub id: JobId,
    /// Each block's number and its count of result batches.
    pub blocks: Vec<(u32, u32)>,
    /// For a sweep, the beams that have a record.
    pub beams: Option<Vec<u32>>,
    /// The tasks that have an attempt history.
    pub attempts: Vec<u32>,
}

impl StoredJob {
    /// The total number of keys.
    pub fn key_count(&self) -> u64 {
        let blocks = self
            .blocks
            .iter()
            .map(|(_, results)| 1 + u64::from(*results));
        let beams = self.beams.as_ref().map_or(0, |beams| 1 + beams.len());
        2 + blocks.sum::<u64>() + (beams + self.attempts.len()) as u64
    }
}

impl JobChange {
    /// The job that the change alters or removes.
    pub(crate) fn existing_job(&self) -> Option<JobId> {
        match self {
            Self::Added(..) | Self::Blob(..) | Self::BlobRemoved(_) => None,
            Self::Put(record) => Some(record.id),
            Self::Removed(job) => Some(job.id),
            Self::Verification(job, ..)
            | Self::Spec(job, _)
            | Self::Block { job, .. }
            | Self::Slots { job, .. }
            | Self::Results { job, .. }
            | Self::Attempts(job, ..)
            | Self::Sweep(job, _)
            | Self::Beam(job, ..) => Some(*job),
        }
    }

    fn change_job(&self, state: &mut State) {
        match self {
            Self::Verification(id, task, run) => state.put_first_run(*id, *task, run.as_ref()),
            Self::Added(record, spec) => {
                state.index.job_added(record, spec);
                let job = Job::new(record.clone(), Arc::clone(spec));
                state.index.cluster.footprints.add_spec(&job);
                state.jobs.insert(record.id, job);
                state.requeue(record.id);
            }
            Self::Spec(id, spec) => state.put_spec(*id, spec),
            Self::Put(record) => state.put_job(record),
            Self::Removed(job) => state.take_job(job.id),
            Self::Block { job, number, block } => state.put_block(*job, *number, block),
            Self::Slots { job, node, slots } => state.put_slots(*job, *node, *slots),
            Self::Attempts(id, task, attempts) => state.put_attempts(*id, *task, attempts),
            Self::Sweep(id, record) => state.put_sweep(*id, record),
            Self::Beam(id, beam, record) => {
                if let Some(sweep) = state.jobs.get_mut(id).and_then(|j| j.sweep.as_mut()) {
                    sweep.put_beam(*beam, record.clone());
                }
            }
            // Blobs are tracked through the specs that reference them, so that a reloaded state is identical.
            Self::Blob(..) | Self::BlobRemoved(_) => {}
            // Results and events live only in the store. The state only counts them.
            Self::Results { job, records, .. } => {
                if let Some(job) = state.jobs.get(job) {
                    state.index.cluster.footprints.add_results(job, records);
                }
            }
        }
    }
}

impl AreaChange for JobChange {
    fn apply(&self, state: &mut State) {
        let id = match self {
            Self::Added(record, _) => Some(record.id),
            _ => self.existing_job(),
        };
        if let Some(id) = id {
            state.unindex_idle(id);
            self.change_job(state);
            state.index_idle(id);
        }
    }

    fn encode(&self, format: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Verification(id, task, Some(run)) => {
                put(key::verification(*id, *task), encode_named(run))
            }
            Self::Verification(id, task, None) => delete(key::verification(*id, *task)),
            Self::Added(r, spec) => vec![
                (key::job(r.id).into_bytes(), Some(format.encode(r, pack))),
                (
                    key::spec(r.id).into_bytes(),
                    Some(format.encode(&**spec, pack_spec)),
                ),
            ],
            Self::Spec(id, spec) => put(key::spec(*id), format.encode(&**spec, pack_spec)),
            Self::Put(r) => put(key::job(r.id), format.encode(r, pack)),
            Self::Block { job, number, block } => {
                put(key::block(*job, *number), pack(&block.to_stored()))
            }
            Self::Slots {
                job,
                node,
                slots: 0,
            } => delete(key::slots(*job, *node)),
            Self::Slots { job, node, slots } => put(key::slots(*job, *node), pack(slots)),
            Self::Results {
                job,
                block,
                seq,
                records,
            } => put(
                key::results(*job, *block, *seq),
                notes::pack_results(records, format >= DataFormat::Named),
            ),
            Self::Attempts(id, task, r) => put(key::attempts(*id, *task), encode_named(r)),
            Self::Sweep(id, r) => put(
                key::sweep(*id),
                format.encode(r, |r| {
                    pack_compatible(r, 2, r.finish != EarlyFinish::No || r.reopened.0 > 0)
                }),
            ),
            Self::Beam(id, beam, r) => put(
                key::beam(*id, *beam),
                format.encode(r, |r| {
                    pack_compatible(r, 2, r.resumed || r.chosen.is_some())
                }),
            ),
            Self::Removed(job) => job_keys(job),
            Self::BlobRemoved(sha) => delete(key::blob_key(sha)),
            Self::Blob(sha, content) => {
                let mut value = Vec::with_capacity(1 + content.len());
                value.push(VERSION);
                value.extend_from_slice(content);
                put(key::blob_key(sha), value)
            }
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Put(r) => Some(key::job(r.id)),
            Self::Block { job, number, .. } => Some(key::block(*job, *number)),
            Self::Slots { job, node, .. } => Some(key::slots(*job, *node)),
            Self::Sweep(id, _) => Some(key::sweep(*id)),
            Self::Beam(id, beam, _) => Some(key::beam(*id, *beam)),
            _ => None,
        }
    }
}

pub(crate) fn job_keys(job: &StoredJob) -> Vec<KeyValue> {
    let id = job.id;
    let mut keys = vec![key::job(id), key::spec(id)];
    for (block, results) in &job.blocks {
        keys.push(key::block(id, *block));
        keys.extend((0..*results).map(|seq| key::results(id, *block, seq)));
    }
    keys.extend(job.attempts.iter().map(|task| key::attempts(id, *task)));
    if let Some(beams) = &job.beams {
        keys.push(key::sweep(id));
        keys.extend(beams.iter().map(|beam| key::beam(id, *beam)));
    }
    keys.into_iter().map(|key| (key.into(), None)).collect()
}
