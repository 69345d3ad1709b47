//! Answers queries for records. No call in a segment started after the segment's last write, so the
//! search goes through the segments by that time, and stops once the rest cannot matter.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

use prism_meter::JournalEntry;
use prism_types::TimeMs;
use prism_types::model::{CallList, CallQuery, ModelCall};

use super::{FILE_TIME_LAG_MS, RecordStore, Segment};

fn is_selected(query: &CallQuery, call: &ModelCall) -> bool {
    let is_model = |it: &String| *it == call.model || call.response_model.as_ref() == Some(it);
    query.id.is_none_or(|id| id == call.id)
        && (query.turn.is_none() || query.turn == call.context.turn)
        && query.model.as_ref().is_none_or(is_model)
        && query.since.is_none_or(|since| since <= call.started)
        && query.before.is_none_or(|it| (call.started, call.id) < it)
}

impl RecordStore {
    /// Returns the records that a query selects, newest first.
    ///
    /// # Errors
    /// Fails if a directory or segment cannot be read.
    pub fn list(&self, query: &CallQuery) -> io::Result<CallList> {
        let limit = match query.id {
            Some(_) => 1,
            None => query.limit as usize,
        };
        let mut found = BTreeMap::new();
        for (latest_start, segment) in self.candidates(query)? {
            let oldest = found.keys().next().map(|(started, _)| *started);
            if found.len() >= limit && (query.id.is_some() || Some(latest_start) < oldest) {
                break;
            }
            for entry in segment.entries()? {
                if let JournalEntry::Finished(mut call, _) = entry
                    && is_selected(query, &call)
                {
                    call.bodies.take_if(|_| query.id.is_none());
                    found.insert((call.started, call.id), call);
                    if found.len() > limit {
                        found.pop_first();
                    }
                }
            }
        }
        // Read last, so that it covers a segment that was deleted during the search.
        let mut deleted_until = None;
        for dir in self.work_dirs(Some(query.work.as_slice()))? {
            deleted_until = deleted_until.max(dir.last_deleted_write()?);
        }
        Ok(CallList {
            calls: found.into_values().rev().map(|call| *call).collect(),
            deleted_until: deleted_until.map(|it| TimeMs(it.0 + FILE_TIME_LAG_MS)),
        })
    }

    /// The segments that may have selected records, with the latest time that one can have started.
    fn candidates(&self, query: &CallQuery) -> io::Result<Vec<(TimeMs, Segment)>> {
        let mut dirs = self.work_dirs(query.work.as_ref().map(std::slice::from_ref))?;
        if let Some(namespaces) = &query.namespaces {
            dirs.retain(|dir| namespaces.iter().any(|it| it.as_str() == dir.namespace));
        }
        let mut candidates = Vec::new();
        for dir in dirs {
            for segment in Segment::list(&dir.path)? {
                // A meter's ID has the time of its creation, which precedes its calls.
                let created = TimeMs(segment.meter.unix_ms());
                if query.id.is_none_or(|id| id.meter == segment.meter)
                    && query.before.is_none_or(|(before, _)| created <= before)
                    && let Some((written, _)) = segment.stat()?
                {
                    candidates.push((TimeMs(written.0 + FILE_TIME_LAG_MS), segment));
                }
            }
        }
        candidates.retain(|(latest, _)| query.since.is_none_or(|since| since <= *latest));
        candidates.sort_by_key(|(latest, _)| Reverse(*latest));
        Ok(candidates)
    }
}
