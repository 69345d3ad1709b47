//! Rebuilds jobs from their stored records.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::{JobId, NodeNo};

use super::block::StoredBlock;
use super::codec::unpack_spec;
use super::notes::unpack_job;
use crate::area::AreaChange;
use crate::codec::{CorruptRecord, corrupt, decode, decode_named, unpack, unpack_v1_or_v2};
use crate::load::{StoredRecord, parse_id};
use crate::{Block, JobChange, State};

pub(super) fn load(state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
    let mut jobs = BTreeMap::<JobId, _>::new();
    let mut specs = BTreeMap::<JobId, _>::new();
    let mut children = Vec::new();
    for record in records {
        match record.kind {
            "jobs" => _ = jobs.insert(record.id()?, record.decode(unpack_job)?),
            "specs" => _ = specs.insert(record.id()?, Arc::new(record.decode(unpack_spec)?)),
            _ => children.push((record.key, decode_child(record)?)),
        }
    }
    for (id, record) in jobs {
        let spec = specs.remove(&id);
        let spec = spec.ok_or_else(|| {
            corrupt(
                super::key::job(id).as_bytes(),
                "the job has no specs/ entry",
            )
        })?;
        if spec.task_count() != record.tasks {
            let why = "its task count does not match its spec";
            return Err(corrupt(super::key::job(id).as_bytes(), why));
        }
        JobChange::Added(record, spec).apply(state);
    }
    if let Some((id, _)) = specs.first_key_value() {
        let why = "there is no jobs/ entry for it";
        return Err(corrupt(super::key::spec(*id).as_bytes(), why));
    }
    // Slots come last, because what they reserve depends on which tasks have finished.
    let (slots, others): (Vec<_>, Vec<_>) = children
        .into_iter()
        .partition(|(_, (_, change))| matches!(change, JobChange::Slots { .. }));
    for (key, (id, change)) in others.into_iter().chain(slots) {
        state.check_child(key, id, &change)?;
        change.apply(state);
    }
    Ok(())
}

fn decode_child(record: &StoredRecord<'_>) -> Result<(JobId, JobChange), CorruptRecord> {
    let (key, rest, value) = (record.key, record.rest, record.value);
    let (job, number) = rest
        .split_once('/')
        .map_or((rest, None), |(j, n)| (j, Some(n)));
    let job: JobId = parse_id(key, job)?;
    let number = number
        .map(|n| u32::from_str_radix(n, 16).map_err(|e| corrupt(key, e)))
        .transpose()?;
    let change = match (record.kind, number) {
        ("sweeps", None) => JobChange::Sweep(job, decode(key, value, unpack_v1_or_v2)?),
        ("sweeps", Some(beam)) => JobChange::Beam(job, beam, decode(key, value, unpack_v1_or_v2)?),
        ("attempts", Some(task)) => JobChange::Attempts(job, task, decode_named(key, value)?),
        ("verifications", Some(task)) => {
            JobChange::Verification(job, task, Some(decode_named(key, value)?))
        }
        ("lanes", Some(node)) => JobChange::Slots {
            job,
            node: NodeNo(node),
            slots: unpack(key, value)?,
        },
        ("tasks", Some(number)) => {
            let stored: StoredBlock = unpack(key, value)?;
            if stored.count() > u64::from(crate::BLOCK) {
                return Err(corrupt(key, "it has more than 512 tasks"));
            }
            JobChange::Block {
                job,
                number,
                block: Block::from_stored(&stored),
            }
        }
        _ => return Err(corrupt(key, "its number is missing")),
    };
    Ok((job, change))
}

impl State {
    /// Checks that a child record is consistent with its job.
    fn check_child(&self, key: &[u8], id: JobId, change: &JobChange) -> Result<(), CorruptRecord> {
        let Some(job) = self.jobs.get(&id) else {
            return Err(corrupt(key, "it belongs to no job"));
        };
        match change {
            JobChange::Block { number, block, .. } if block.len() != job.block_len(*number) => {
                Err(corrupt(key, "its task count does not match its job"))
            }
            JobChange::Sweep(..) | JobChange::Beam(..) if job.sweep.is_none() => {
                Err(corrupt(key, "its job is not a sweep"))
            }
            _ => Ok(()),
        }
    }
}
