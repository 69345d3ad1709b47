//! Event retention. The newest events are kept without gaps. Older ones are kept in a ring per namespace and event
//! class, so busy jobs cannot evict another namespace's events or records of access changes.

use std::collections::{BTreeMap, VecDeque, vec_deque};

use prism_types::{Millis, Name, TimeMs};
use serde::{Deserialize, Serialize};

use crate::{
    Change, ClusterChange, EventRecord, MetaRecord, State, Subject, Visibility, audit_digest,
};

/// Maximum number of events per ring. Trimming by count also spares this many of the newest events overall.
const EVENTS_MAX: u64 = 10_000;
/// Events are trimmed in batches of this size, so that most decisions need not remove any.
const TRIM_BATCH: u64 = 500;
/// Minimum age at which administration events expire.
pub(crate) const ADMINISTRATION_AGE_MIN: Millis = Millis(400 * Millis::DAY.0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EventClass {
    /// State changes of work and nodes.
    Lifecycle,
    /// Audit events for submitting, running and copying.
    Use,
    /// Audit events for cancelling and deleting.
    Removal,
    /// Changes to tokens, namespaces and members.
    Administration,
}

impl EventClass {
    fn of(event: &EventRecord) -> Self {
        let verb = event.kind.rsplit('_').next().unwrap_or_default();
        let is_removal =
            ["cancel", "remove", "delete"].contains(&verb) && !event.kind.contains("file");
        match (&event.subject, event.audit.is_some()) {
            (Subject::Token(_) | Subject::Namespace(_), _) => Self::Administration,
            (_, false) => Self::Lifecycle,
            (Subject::Cluster | Subject::Node(_), true) => Self::Administration,
            _ if is_removal => Self::Removal,
            _ => Self::Use,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    seq: u64,
    at: TimeMs,
    /// The checksum of an audit event; 0 for other events.
    checksum: u64,
}

/// Index of the stored events by ring, oldest first. State equality ignores events, so it ignores this index too.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventRings(BTreeMap<(Option<Name>, EventClass), VecDeque<Entry>>);

impl PartialEq for EventRings {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

/// A stored audit event's contribution to [`HistoryRecord::checksum`]. Never 0.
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

    /// Removes the events in `seqs`, which must be sorted. They are at the front of their rings,
    /// unless events of a deleted namespace with the same name precede them.
    pub fn remove(&mut self, seqs: &[u64]) {
        let is_removed = |entry: &Entry| seqs.binary_search(&entry.seq).is_ok();
        let mut found = 0;
        for ring in self.0.values_mut() {
            found += ring
                .drain(..ring.iter().take_while(|e| is_removed(e)).count())
                .len();
        }
        self.0.retain(|_, ring| {
            if found < seqs.len() {
                ring.retain(|entry| !is_removed(entry));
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
    /// The number of removed events.
    pub count: u64,
    /// The highest removed sequence number.
    pub last: u64,
    /// Time of the latest removal.
    pub at: TimeMs,
}

impl RemovedEvents {
    fn add(&mut self, more: Self) {
        self.count += more.count;
        self.last = self.last.max(more.last);
        self.at = self.at.max(more.at);
    }
}

/// `history`: a summary of the events before [`MetaRecord::events_first`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRecord {
    /// Checksum of the retained audit events. Their hash chain has gaps, so this detects an altered or deleted event.
    pub checksum: u64,
    /// How many audit events were removed.
    pub audit_removed: u64,
    /// Removed events, by namespace.
    pub removed: BTreeMap<Option<Name>, RemovedEvents>,
}

impl State {
    /// After a restore events are numbered from the next multiple of this.
    pub const RESTORE_STEP: u64 = 1_000_000_000;

    /// Totals of the removed events in the namespaces that `visibility` covers.
    pub fn removed_events(&self, visibility: &Visibility) -> Option<RemovedEvents> {
        let is_visible = |namespace: &Option<Name>| match namespace {
            Some(namespace) => visibility.searches(namespace),
            None => *visibility == Visibility::everything(),
        };
        let mut sum = RemovedEvents::default();
        let visible = self.history.removed.iter().filter(|(of, _)| is_visible(of));
        visible.for_each(|(_, more)| sum.add(*more));
        (sum.count > 0).then_some(sum)
    }

    /// Whether any event of `namespace` is retained. The namespace itself may have been deleted.
    pub fn has_events_of(&self, namespace: &Name) -> bool {
        self.index
            .cluster
            .events
            .0
            .keys()
            .any(|(name, _)| name.as_ref() == Some(namespace))
    }

    /// Whether `event` is visible to the caller. An unrestricted, unfiltered view includes the
    /// events of the cluster and of deleted namespaces. Other views exclude the events of an
    /// earlier namespace with the same name.
    pub fn is_event_visible(&self, visibility: &Visibility, event: &EventRecord) -> bool {
        let name = event
            .namespace
            .as_ref()
            .filter(|name| visibility.searches(name));
        let from = name.map(|name| self.namespace(name).map(|n| n.events_from));
        match from {
            Some(Some(from)) if from <= event.seq => true,
            Some(None) => visibility.allowed.is_none(),
            _ => *visibility == Visibility::everything(),
        }
    }

    /// Each ring, with the namespace whose retention policy applies. Events of a deleted namespace
    /// fall under the cluster's policy, even if the name has been reused.
    fn rings(
        &self,
    ) -> impl Iterator<Item = (Option<&Name>, EventClass, vec_deque::Iter<'_, Entry>)> {
        self.index
            .cluster
            .events
            .0
            .iter()
            .flat_map(|((name, class), ring)| {
                let current = name.as_ref().and_then(|name| self.namespace(name));
                let from = current.map_or(u64::MAX, |namespace| namespace.events_from);
                let first_current = ring.partition_point(|entry| entry.seq < from);
                [
                    (None, *class, ring.range(..first_current)),
                    (name.as_ref(), *class, ring.range(first_current..)),
                ]
            })
    }

    /// On restore, skips the sequence numbers that the original cluster may have used after the backup.
    pub(crate) fn skip_event_numbers(&self) -> Vec<Change> {
        let (mut meta, mut record) = (self.meta.clone(), self.history.clone());
        for entry in self
            .index
            .cluster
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
        vec![
            Change::Cluster(ClusterChange::History(record)),
            Change::Cluster(ClusterChange::Meta(meta)),
        ]
    }

    /// Removes events that exceed their ring's capacity and, with `by_age`, expired events. `meta`
    /// is the current decision's copy of the record.
    pub(crate) fn trim_events(
        &self,
        meta: &mut MetaRecord,
        now: TimeMs,
        by_age: bool,
    ) -> Vec<Change> {
        let is_full = meta.events_next - meta.events_first >= EVENTS_MAX + TRIM_BATCH;
        if !is_full && !by_age {
            return Vec::new();
        }
        let (before, mut first) = (meta.events_first, meta.events_first);
        if is_full {
            first = (meta.events_next - EVENTS_MAX).min(self.meta.events_next);
        }
        let (mut record, mut seqs) = (self.history.clone(), Vec::new());
        for (namespace, class, ring) in self.rings() {
            let age = self.limits(namespace, now).age.filter(|_| by_age);
            let age = age.map(|age| match class {
                EventClass::Administration => age.max(ADMINISTRATION_AGE_MIN),
                _ => age,
            });
            let is_old = |entry: &&Entry| age.is_some_and(|age| self.is_older(entry.at, age, now));
            let surplus = (ring.len() as u64).saturating_sub(EVENTS_MAX) * u64::from(is_full);
            let old = ring.clone().take_while(is_old).count();
            let remove_count = old.max(usize::try_from(surplus).unwrap_or(0));
            for entry in ring.take(remove_count) {
                let (last, at) = (entry.seq, now);
                let removed = record.removed.entry(namespace.cloned()).or_default();
                removed.add(RemovedEvents { count: 1, last, at });
                record.audit_removed += u64::from(entry.checksum != 0);
                record.checksum = record.checksum.wrapping_sub(entry.checksum);
                first = first.max(entry.seq + 1);
                seqs.push(entry.seq);
            }
        }
        for ring in self.index.cluster.events.0.values() {
            let position = |seq: u64| ring.partition_point(|entry| entry.seq < seq);
            for entry in ring.range(position(before)..position(first)) {
                record.checksum = record.checksum.wrapping_add(entry.checksum);
            }
        }
        meta.events_first = first;
        seqs.sort_unstable();
        let removed =
            (!seqs.is_empty()).then_some(Change::Cluster(ClusterChange::EventsRemoved(seqs)));
        let record =
            (record != self.history).then_some(Change::Cluster(ClusterChange::History(record)));
        removed.into_iter().chain(record).collect()
    }
}
