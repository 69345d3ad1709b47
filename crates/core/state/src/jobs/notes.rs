//! Stores and restores the notes of results and jobs. Version 2 of a result batch appends one set
//! of notes per record. Version 1 of either record has only text, from which notes are inferred.

use prism_types::{JobNotes, RunNotes};
use serde::Deserialize;

use crate::codec::{CorruptRecord, VERSION, VERSION_2, body_of, corrupt, pack_as, read, unpack};
use crate::{JobRecord, ResultRecord};

/// Encodes a batch. Set `with_notes` only if every server reads version 2.
pub fn pack_results(records: &[ResultRecord], with_notes: bool) -> Vec<u8> {
    // A detail without notes also needs version 2, or the reader could infer false notes from it.
    let is_clean = |r: &ResultRecord| r.report.notes.is_empty() && r.report.detail.is_empty();
    if !with_notes || records.iter().all(is_clean) {
        return pack_as(VERSION, &records);
    }
    let notes: Vec<RunNotes> = records.iter().map(|r| r.report.notes).collect();
    pack_as(VERSION_2, &(records, notes))
}

/// Decodes the records of the `wanted` tasks. `bytes_of` gives the content of a text.
pub(crate) fn unpack_results<'a, Text: Deserialize<'a>>(
    key: &[u8],
    value: &'a [u8],
    wanted: impl Fn(u32) -> bool,
    bytes_of: fn(&Text) -> &[u8],
) -> Result<Vec<ResultRecord<Text>>, CorruptRecord> {
    let (body, has_notes) = match value.split_first() {
        Some((&VERSION_2, body)) => (body, true),
        _ => (body_of(key, value)?, false),
    };
    let (mut records, rest): (Vec<ResultRecord<Text>>, _) =
        postcard::take_from_bytes(body).map_err(|e| corrupt(key, e))?;
    if has_notes {
        let notes: Vec<RunNotes> = read(key, rest)?;
        if notes.len() != records.len() {
            return Err(corrupt(key, "its notes do not match its results"));
        }
        for (record, notes) in records.iter_mut().zip(notes) {
            record.report.notes = notes;
        }
    } else {
        // Refuses trailing bytes.
        read::<()>(key, rest)?;
        for record in records.iter_mut().filter(|r| wanted(r.index)) {
            let tail = String::from_utf8_lossy(bytes_of(&record.stderr_tail));
            record.report.infer_legacy_notes();
            record.report.infer_legacy_tail_notes(&tail);
        }
    }
    records.retain(|r| wanted(r.index));
    Ok(records)
}

/// Decodes a job record from postcard.
pub(crate) fn unpack_job(key: &[u8], value: &[u8]) -> Result<JobRecord, CorruptRecord> {
    let mut record: JobRecord = unpack(key, value)?;
    // The message of a cancelled job has no notes, but may quote that of a dependency.
    if record.cancel.is_none() {
        record.notes = JobNotes::from_legacy_message(&record.message);
    }
    Ok(record)
}
