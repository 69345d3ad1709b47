//! Event retention. The newest events are kept without gaps. Older ones are kept in a ring per namespace and event
//! class, so busy jobs cannot evict another namespace's events or records of access changes.

use std::collections::{BTreeMap, VecDeque, vec_deque};

use prism_types::{Millis, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{Change, EventRecord, MetaRecord, State, Subject, Visibility, audit_digest};

/// Events in one ring, and the newest of all that are kept in any case.
const EVENTS_MAX: u64 = 10_000;
/// Events removed at once, so that not every decision removes one.
const EVENTS_CHUNK: u64 = 500;
/// So long the administration's events stay at least.
pub(crate) const ADMINISTRATION_AGE: Millis = Millis(400 * Millis::DAY.0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EventClass {
    /// What happened to work and machines.
    Happened,
    /// Who submitted, ran or copied something.
    Use,
    /// Who ended or removed something.
    Ending,
    /// Tokens, namespaces, members.
    Administration,
}

impl EventClass {
    fn of(event: &EventRecord) -> Self {
        let verb = event.kind.rsplit('_').next().unwrap_or_default();
        let ends = ["cancel", "remove", "delete"].contains(&verb) && !event.kind.contains("file");
        match (&event.subject, event.audit.is_some()) {
            (Subject::Token(_) | Subject::Namespace(_), _) => Self::Administration,
            (_, false) => Self::Happened,
            (Subject::Cluster | Subject::Node(_), true) => Self::Administration,
            _ if ends => Self::Ending,
            _ => Self::Use,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    seq: u64,
    at: TimeMs,
    /// Of an audit event; 0 of others.
    checksum: u64,
}

/// The stored events by ring, oldest first. Events are no part of what two states are compared by, so neither is this.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventRings(BTreeMap<(Option<Name>, EventClass), VecDeque<Entry>>);

impl PartialEq for EventRings {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// What a stored audit event adds to [`HistoryRecord::checksum`].
pub(crate) fn checksum(stored: &[u8]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = audit_digest(stored);
    u64::from_be_bytes([a, b, c, d, e, f, g, h]) | 1
}

impl EventRings {
    pub fn add(&mut self, event: &EventRecord, checksum: impl FnOnce() -> u64) {
        let ring = self
            .0
            .entry((event.namespace.clone(), EventClass::of(event)));
        ring.or_default().push_back(Entry {
            seq: event.seq,
            at: event.at,
            checksum: event.audit.as_ref().map_or(0, |_| checksum()),
        });
    }

    /// `seqs` are in order. They are the oldest of their rings, except behind those of an earlier namespace of the same name.
    pub fn remove(&mut self, seqs: &[u64]) {
        let is_gone = |entry: &Entry| seqs.binary_search(&entry.seq).is_ok();
        let mut found = 0;
        for ring in self.0.values_mut() {
            found += ring
                .drain(..ring.iter().take_while(|e| is_gone(e)).count())
                .len();
        }
        self.0.retain(|_, ring| {
            if found < seqs.len() {
                ring.retain(|entry| !is_gone(entry));
            }
            !ring.is_empty()
        });
    }

    pub fn seqs(&self) -> impl Iterator<Item = u64> {
        self.0.values().flatten().map(|entry| entry.seq)
    }
}

/// Events that were removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedEvents {
    /// How many.
    pub count: u64,
    /// The greatest of their numbers.
    pub last: u64,
    /// When some were removed last.
    pub at: TimeMs,
}

impl RemovedEvents {
    fn add(&mut self, more: Self) {
        self.count += more.count;
        self.last = self.last.max(more.last);
        self.at = self.at.max(more.at);
    }
}

/// `history`: what is known of the events before [`MetaRecord::events_first`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRecord {
    /// Over the audit events among them that are kept: their chain has gaps, so this shows one that was altered or taken out.
    pub checksum: u64,
    /// How many audit events were removed.
    pub audit_removed: u64,
    /// What was removed, by namespace.
    pub removed: BTreeMap<Option<Name>, RemovedEvents>,
}

impl State {
    /// After a restore events are numbered from the next multiple of this.
    pub const RESTORE_STEP: u64 = 1_000_000_000;

    /// What was removed of the events that somebody sees, or of those of the namespace where they look.
    pub fn removed_events(&self, visibility: &Visibility) -> Option<RemovedEvents> {
        let is_seen = |namespace: &Option<Name>| match namespace {
            Some(namespace) => visibility.looks_in(namespace),
            None => *visibility == Visibility::everything(),
        };
        let mut sum = RemovedEvents::default();
        let seen = self.history.removed.iter().filter(|(of, _)| is_seen(of));
        seen.for_each(|(_, more)| sum.add(*more));
        (sum.count > 0).then_some(sum)
    }

    /// Whether any event of a namespace is kept, which may be gone itself.
    pub fn has_events_of(&self, namespace: &Name) -> bool {
        self.index
            .events
            .0
            .keys()
            .any(|(name, _)| name.as_ref() == Some(namespace))
    }

    /// Whether an event is there for somebody. Who sees all and looks everywhere has the cluster's too, and those of removed namespaces;
    /// others have none of an earlier namespace of the same name.
    pub fn shows_event(&self, visibility: &Visibility, event: &EventRecord) -> bool {
        let name = event
            .namespace
            .as_ref()
            .filter(|name| visibility.looks_in(name));
        let from = name.map(|name| self.namespace(name).map(|n| n.events_from));
        match from {
            Some(Some(from)) if from <= event.seq => true,
            Some(None) => visibility.only.is_none(),
            _ => *visibility == Visibility::everything(),
        }
    }

    /// Each ring with the namespace whose rule holds for it. What is left of a removed one is the cluster's, whoever has its name now.
    fn rings(
        &self,
    ) -> impl Iterator<Item = (Option<&Name>, EventClass, vec_deque::Iter<'_, Entry>)> {
        self.index
            .events
            .0
            .iter()
            .flat_map(|((name, class), ring)| {
                let living = name.as_ref().and_then(|name| self.namespace(name));
                let from = living.map_or(u64::MAX, |namespace| namespace.events_from);
                let own = ring.partition_point(|entry| entry.seq < from);
                [
                    (None, *class, ring.range(..own)),
                    (name.as_ref(), *class, ring.range(own..)),
                ]
            })
    }

    /// Leaves out the numbers that the cluster of a backup may have given out after it.
    pub(crate) fn skip_event_numbers(&self) -> Vec<Change> {
        let (mut meta, mut record) = (self.meta.clone(), self.history.clone());
        for entry in self
            .index
            .events
            .0
            .values()
            .flatten()
            .filter(|entry| entry.seq >= meta.events_first)
        {
            record.checksum = record.checksum.wrapping_add(entry.checksum);
        }
        meta.events_next =
            (meta.events_next / Self::RESTORE_STEP + 1).saturating_mul(Self::RESTORE_STEP);
        meta.events_first = meta.events_next;
        vec![Change::History(record), Change::Meta(meta)]
    }

    /// Removes what rings have no room for, and with `by_age` what is too old. `meta` is that of the decision.
    pub(crate) fn trim_events(
        &self,
        meta: &mut MetaRecord,
        now: TimeMs,
        by_age: bool,
    ) -> Vec<Change> {
        let is_full = meta.events_next - meta.events_first >= EVENTS_MAX + EVENTS_CHUNK;
        if !is_full && !by_age {
            return Vec::new();
        }
        let (before, mut first) = (meta.events_first, meta.events_first);
        if is_full {
            first = (meta.events_next - EVENTS_MAX).min(self.meta.events_next);
        }
        let (mut record, mut seqs) = (self.history.clone(), Vec::new());
        for (whose, class, ring) in self.rings() {
            let age = self.limits(whose, now).age.filter(|_| by_age);
            let age = age.map(|age| match class {
                EventClass::Administration => age.max(ADMINISTRATION_AGE),
                _ => age,
            });
            let is_old = |entry: &&Entry| age.is_some_and(|age| self.is_older(entry.at, age, now));
            let surplus = (ring.len() as u64).saturating_sub(EVENTS_MAX) * u64::from(is_full);
            let old = ring.clone().take_while(is_old).count();
            let gone = old.max(usize::try_from(surplus).unwrap_or(0));
            for entry in ring.take(gone) {
                let (last, at) = (entry.seq, now);
                let removed = record.removed.entry(whose.cloned()).or_default();
                removed.add(RemovedEvents { count: 1, last, at });
                record.audit_removed += u64::from(entry.checksum != 0);
                record.checksum = record.checksum.wrapping_sub(entry.checksum);
                first = first.max(entry.seq + 1);
                seqs.push(entry.seq);
            }
        }
        for ring in self.index.events.0.values() {
            let place = |seq: u64| ring.partition_point(|entry| entry.seq < seq);
            for entry in ring.range(place(before)..place(first)) {
                record.checksum = record.checksum.wrapping_add(entry.checksum);
            }
        }
        meta.events_first = first;
        seqs.sort_unstable();
        let removed = (!seqs.is_empty()).then_some(Change::EventsRemoved(seqs));
        let record = (record != self.history).then_some(Change::History(record));
        removed.into_iter().chain(record).collect()
    }
}
