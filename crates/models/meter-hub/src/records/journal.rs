//! Reads a meter's state from its journal, and completes the journal of a meter that has stopped.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::time::SystemTime;

use prism_fs::if_found;
use prism_meter::{JournalEntry, SEGMENT_BYTES};
use prism_types::model::{ModelCall, ModelSpend};
use prism_types::{Id, RunId, TimeMs};

use super::{FILE_TIME_LAG_MS, RecordStore, Segment, time_of};
use crate::journal_dir;
use crate::meter_state::{MeterState, RunUsage, UnfinishedCall};
use crate::table::JournalCheck;

impl Segment {
    /// Skips the partial lines that a crash or a full disk leaves. A deleted segment has no entries.
    pub(super) fn entries(&self) -> io::Result<Vec<JournalEntry>> {
        let bytes = if_found(fs::read(&self.path))?.unwrap_or_default();
        let lines = bytes.split(|byte| *byte == b'\n');
        let entries = lines.filter_map(|line| serde_json::from_slice(line).ok());
        Ok(entries.collect())
    }

    /// Unlike [`prism_fs::is_locked`], does not take a file that cannot be opened for unlocked.
    pub(super) fn is_locked(&self) -> io::Result<bool> {
        match if_found(File::open(&self.path))?.map(|file| file.try_lock_shared()) {
            None | Some(Ok(())) => Ok(false),
            Some(Err(TryLockError::WouldBlock)) => Ok(true),
            Some(Err(TryLockError::Error(error))) => Err(error),
        }
    }

    fn is_of_run(&self, run: &RunId) -> io::Result<bool> {
        let mut line = Vec::new();
        if let Some(file) = if_found(File::open(&self.path))? {
            BufReader::new(file).read_until(b'\n', &mut line)?;
        }
        let header = serde_json::from_slice(&line);
        Ok(matches!(header, Ok(JournalEntry::Header { identity, .. }) if identity.run == *run))
    }

    /// Returns `None` if the segment has no header.
    fn state(&self) -> io::Result<Option<MeterState>> {
        let mut entries = self.entries()?.into_iter();
        let Some(JournalEntry::Header {
            identity,
            spent,
            sent,
        }) = entries.next()
        else {
            return Ok(None);
        };
        let mut state = MeterState::new(identity);
        (state.spent, state.last_call) = (spent, spent.calls);
        state.replace_open(sent.into_iter());
        for entry in entries {
            match entry {
                JournalEntry::Header { .. } => {}
                JournalEntry::Sent(number, reserved) => {
                    state.add_call(number, UnfinishedCall::admitted(reserved));
                }
                JournalEntry::Finished(call, spent) => {
                    state.end_call(call.id.number, spent, Some(&call));
                }
            }
        }
        Ok(Some(state))
    }

    fn append(&self, records: &[(ModelCall, ModelSpend)]) -> io::Result<()> {
        // The meter may have left a partial line.
        let mut bytes = vec![b'\n'];
        for (call, spent) in records {
            let entry = JournalEntry::Finished(Box::new(call.clone()), *spent);
            serde_json::to_writer(&mut bytes, &entry)?;
            bytes.push(b'\n');
        }
        let mut file = File::options().append(true).open(&self.path)?;
        file.write_all(&bytes)
    }
}

/// A meter's segments, oldest first.
fn segments_of(dir: &Path, meter: Id) -> io::Result<Vec<Segment>> {
    // Most meters have one segment, and a sweep's directory has many meters. The oldest segments
    // are deleted first, so there are no gaps.
    let (first, second) = (Segment::new(dir, meter, 0), Segment::new(dir, meter, 1));
    if first.stat()?.is_some_and(|(_, size)| size < SEGMENT_BYTES) && second.stat()?.is_none() {
        return Ok(vec![first]);
    }
    let mut segments = Segment::list(dir)?;
    segments.retain(|segment| segment.meter == meter);
    segments.sort_by_key(|segment| segment.number);
    Ok(segments)
}

/// The newest segment that has a header, and its state.
fn newest_state(segments: &[Segment]) -> io::Result<Option<(&Segment, MeterState)>> {
    for segment in segments.iter().rev() {
        if let Some(state) = segment.state()? {
            return Ok(Some((segment, state)));
        }
    }
    Ok(None)
}

pub(super) fn read_state(dir: &Path, meter: Id) -> io::Result<Option<MeterState>> {
    Ok(newest_state(&segments_of(dir, meter)?)?.map(|(_, state)| state))
}

/// Whether a meter still writes. Looks in the order in which the lock moves, so as not to miss it.
fn is_in_use(dir: &Path, segments: &[Segment]) -> io::Result<bool> {
    let Some(newest) = segments.last() else {
        return Ok(false);
    };
    for segment in &segments[segments.len().saturating_sub(2)..] {
        if segment.is_locked()? {
            return Ok(true);
        }
    }
    let next = Segment::new(dir, newest.meter, newest.number + 1);
    next.path.try_exists()
}

impl RecordStore {
    /// Finds out whether a disconnected meter has stopped. If so, also returns the records of the
    /// calls that it left unfinished.
    pub(crate) fn check(
        &self,
        mut meter: Box<MeterState>,
    ) -> io::Result<(JournalCheck, Vec<ModelCall>)> {
        let identity = &meter.identity;
        let dir = journal_dir(&self.data_dir, &identity.namespace, identity.work);
        let segments = segments_of(&dir, identity.meter)?;
        if is_in_use(&dir, &segments)? {
            return Ok((JournalCheck::Unfinished, Vec::new()));
        }
        let (segment, journal) = newest_state(&segments)?.unzip();
        match journal {
            Some(journal) => meter.merge_journal(journal),
            None if meter.spent.calls == 0 => return Ok((JournalCheck::Unused, Vec::new())),
            None => {}
        }
        let stat = segment.map(Segment::stat).transpose()?.flatten();
        let last_write = stat.map_or_else(|| time_of(SystemTime::now()), |(time, _)| time);
        let records = meter.abandon_calls(last_write);
        // The totals must reach the leader even if the disk is full.
        if let Some(segment) = segment.filter(|_| !records.is_empty())
            && let Err(error) = segment.append(&records)
        {
            tracing::warn!(%error, run = %meter.identity.run, "could not record unfinished model calls");
        }
        let calls = records.into_iter().map(|(call, _)| call);
        Ok((JournalCheck::Final(meter), calls.collect()))
    }

    /// Finds a run's totals without knowing its meter. This visits all files of the work.
    pub(crate) fn run_usage(&self, work: Id, run: &RunId, started: TimeMs) -> io::Result<RunUsage> {
        for dir in self.work_dirs(Some(&[work]))? {
            for segment in Segment::list(&dir.path)? {
                let is_recent = |(time, _): (TimeMs, u64)| time.0 + FILE_TIME_LAG_MS >= started.0;
                if segment.stat()?.is_some_and(is_recent)
                    && segment.is_of_run(run)?
                    && let Some(state) = read_state(&dir.path, segment.meter)?
                {
                    return Ok(state.usage());
                }
            }
        }
        Ok(RunUsage::default())
    }
}
