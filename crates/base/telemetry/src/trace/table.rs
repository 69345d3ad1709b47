//! Remembers which trace requested a job, workload or instance, and limits the spans of each.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use prism_types::{Id, TraceContext};

const MAX_ENTRIES: usize = 4096;
/// A replica that is replaced days later does not belong to the request that created its workload.
const MAX_AGE: Duration = Duration::from_secs(3_600);

/// The span that requested some work.
#[derive(Clone, Copy, Debug)]
pub struct TraceOrigin {
    /// The parent for the work's spans.
    pub context: TraceContext,
    /// When this node learnt of the work.
    pub time: SystemTime,
}

impl TraceOrigin {
    fn is_old(&self) -> bool {
        self.time.elapsed().is_ok_and(|age| age > MAX_AGE)
    }
}

/// The traces of recently requested work.
#[derive(Debug, Default)]
pub struct TraceTable(Mutex<Entries>);

impl TraceTable {
    /// Links work to traces, replacing earlier links.
    pub fn extend(&self, links: &[(Id, TraceContext)]) {
        if super::is_enabled() {
            for &(id, context) in links {
                let time = SystemTime::now();
                self.0.lock().insert(id, TraceOrigin { context, time });
            }
        }
    }

    /// Returns the trace of `id`, for spans that have no limit.
    pub(super) fn context(&self, id: Id) -> Option<TraceContext> {
        let origin = self.0.lock().by_id.get(&id)?.0;
        (!origin.is_old()).then_some(origin.context)
    }

    /// Returns the origin of `id` once for each `part`, such as a task, and for at most `limit` parts.
    pub fn claim(&self, id: Id, part: u128, limit: usize) -> Option<TraceOrigin> {
        super::is_enabled().then(|| self.0.lock().claim(id, part, limit))?
    }
}

#[derive(Debug, Default)]
struct Entries {
    by_id: HashMap<Id, (TraceOrigin, Vec<u128>)>,
    oldest_first: VecDeque<Id>,
}

impl Entries {
    fn insert(&mut self, id: Id, origin: TraceOrigin) {
        if self.by_id.insert(id, (origin, Vec::new())).is_some() {
            self.oldest_first.retain(|other| *other != id);
        }
        self.oldest_first.push_back(id);
        if self.oldest_first.len() > MAX_ENTRIES
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.by_id.remove(&oldest);
        }
    }

    fn claim(&mut self, id: Id, part: u128, limit: usize) -> Option<TraceOrigin> {
        let (origin, claimed) = self.by_id.get_mut(&id)?;
        if claimed.len() >= limit || claimed.contains(&part) || origin.is_old() {
            return None;
        }
        claimed.push(part);
        Some(*origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(age: Duration) -> TraceOrigin {
        let context = TraceContext {
            trace_id: [1; 16],
            span_id: [2; 8],
            sampled: true,
        };
        let time = SystemTime::now() - age;
        TraceOrigin { context, time }
    }

    #[test]
    fn each_part_is_claimed_once_up_to_the_limit() {
        let mut entries = Entries::default();
        entries.insert(Id(1), origin(Duration::ZERO));
        let claims = [7, 7, 8, 9].map(|part| entries.claim(Id(1), part, 2).is_some());
        assert_eq!(claims, [true, false, true, false]);
    }

    #[test]
    fn an_old_trace_gets_no_more_spans() {
        let mut entries = Entries::default();
        entries.insert(Id(1), origin(MAX_AGE * 2));
        assert!(entries.claim(Id(1), 0, 1).is_none());
    }

    #[test]
    fn a_full_table_drops_the_least_recently_linked_work() {
        let mut entries = Entries::default();
        for id in (0..MAX_ENTRIES as u128).chain([0, u128::MAX]) {
            entries.insert(Id(id), origin(Duration::ZERO));
        }
        let kept = [0, 1, 2].map(|id| entries.claim(Id(id), 0, 1).is_some());
        assert_eq!(kept, [true, false, true]);
    }
}
