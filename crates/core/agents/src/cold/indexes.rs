//! Merges the indexes in memory with those of cold agents.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use prism_cold::{key_after, merge_sorted, prefix_end};
use prism_types::{AgentId, Name, TimeMs};

use super::{ColdPart, key};
use crate::limits::BATCH_CHANGES;
use crate::query::LAST_ID;
use crate::table::WaitKey;
use crate::{AgentName, AgentRecord, AgentTable, RecordKey, StepRecord, Text};

pub(super) type IdRange = (Bound<AgentId>, Bound<AgentId>);

pub(super) const ALL_IDS: IdRange = (Bound::Unbounded, Bound::Unbounded);

impl ColdPart {
    /// The IDs and values of an index whose keys are `prefix` followed by an ID.
    pub(super) fn by_id(
        &self,
        prefix: String,
        range: IdRange,
    ) -> impl DoubleEndedIterator<Item = (AgentId, Vec<u8>)> {
        let start = match range.0 {
            Bound::Included(id) => format!("{prefix}{id}"),
            Bound::Excluded(id) => key_after(&format!("{prefix}{id}")),
            Bound::Unbounded => prefix.clone(),
        };
        let end = match range.1 {
            Bound::Included(id) => key_after(&format!("{prefix}{id}")),
            Bound::Excluded(id) => format!("{prefix}{id}"),
            Bound::Unbounded => prefix_end(&prefix),
        };
        let keys = &self.keys;
        keys.range(start, end).filter_map(move |(key, value)| {
            let id = key[prefix.len()..].parse::<AgentId>();
            Some((keys.or_fault(&key, id)?, value))
        })
    }

    fn ids(&self, prefix: String, range: IdRange) -> impl DoubleEndedIterator<Item = AgentId> {
        self.by_id(prefix, range).map(|(id, _)| id)
    }

    /// The entries of an index whose keys are `prefix` followed by a time and an ID.
    fn timed_ids(&self, prefix: String) -> impl Iterator<Item = (TimeMs, AgentId)> {
        let parse = |rest: &str| {
            let (time, id) = rest.split_at_checked(key::TIME_DIGITS)?;
            let time = TimeMs(u64::from_str_radix(time, 16).ok()?);
            Some((time, id.parse::<AgentId>().ok()?))
        };
        self.keys.prefix(&prefix).filter_map(move |(key, _)| {
            let entry = parse(&key[prefix.len()..]).ok_or("the key has no time and ID");
            self.keys.or_fault(&key, entry)
        })
    }

    /// The deadlines in a namespace or in all, earliest first.
    fn deadlines(
        &self,
        namespace: Option<&Name>,
    ) -> impl Iterator<Item = (TimeMs, AgentId)> + use<'_> {
        self.timed_ids(namespace.map_or_else(|| key::DEADLINES.to_owned(), key::deadlines))
    }

    fn earliest_deadline(&self, namespace: Option<&Name>) -> Option<TimeMs> {
        let load = || Some(self.deadlines(namespace).next()?.0);
        self.next_deadline
            .get_or_load(&namespace.cloned(), load)
            .copied()
    }
}

impl AgentTable {
    /// All agents by ID, starting after `after`. Each cold one that is taken costs a read.
    pub fn agents_after(
        &self,
        after: Option<AgentId>,
    ) -> impl DoubleEndedIterator<Item = &Arc<AgentRecord>> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.agents_within((start, Bound::Unbounded))
    }

    pub(super) fn agents_within(
        &self,
        range: IdRange,
    ) -> impl DoubleEndedIterator<Item = &Arc<AgentRecord>> {
        let resident = self.agents.range(range).map(|(id, _)| *id);
        let cold = self.cold.ids(key::COLD_RECORD_PREFIX.to_owned(), range);
        merge_sorted(resident, cold).filter_map(|id| self.indexed(id))
    }

    /// The IDs of an agent's direct children within a range.
    pub fn child_ids(
        &self,
        parent: AgentId,
        range: (Bound<AgentId>, Bound<AgentId>),
    ) -> impl DoubleEndedIterator<Item = AgentId> {
        let all = (parent, AgentId::default())..=(parent, AgentId(LAST_ID));
        let resident = self.children.range(all).map(|(_, child)| *child);
        merge_sorted(
            resident.filter(move |id| range.contains(id)),
            self.cold.ids(key::children(parent), range),
        )
    }

    /// The top-level forks of a family, oldest first.
    pub fn family_forks(&self, family: AgentId) -> impl DoubleEndedIterator<Item = AgentId> {
        let all = (family, AgentId::default())..=(family, AgentId(LAST_ID));
        merge_sorted(
            self.forks.range(all).map(|(_, fork)| *fork),
            self.cold.ids(key::forks(family), ALL_IDS),
        )
    }

    /// An agent's direct children.
    pub fn children(&self, id: AgentId) -> impl Iterator<Item = &Arc<AgentRecord>> {
        (self.child_ids(id, ALL_IDS)).filter_map(|child| self.indexed(child))
    }

    pub(crate) fn cold_named(&self, namespace: &Name, name: &AgentName) -> Option<AgentId> {
        let keys = Some(self.cold_keys()).filter(|it| !it.is_unused())?;
        keys.record(&(key::names(namespace) + name.as_str()))
    }

    /// A namespace's agents whose names sort after `after` and start with `prefix`, by name.
    pub(crate) fn named_after<'a>(
        &'a self,
        namespace: &Name,
        after: &str,
        prefix: Text,
    ) -> impl Iterator<Item = &'a Arc<AgentRecord>> + use<'a> {
        let (keys, names) = (self.cold_keys(), key::names(namespace));
        let start = key_after(&format!("{names}{after}"));
        let end = prefix_end(&format!("{names}{prefix}"));
        let cold = keys.range(start, end).filter_map(move |(mut key, value)| {
            let id: AgentId = keys.decode(&key, &value)?;
            Some((key.split_off(names.len()), id))
        });
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let entry = self.namespaces.get(namespace);
        let resident = (entry.map(|entry| entry.agents.range::<str, _>(range)))
            .into_iter()
            .flatten()
            .take_while(move |(name, _)| name.as_str().starts_with(&*prefix))
            .map(|(name, id)| (name.as_str().to_owned(), *id));
        merge_sorted(resident, cold).filter_map(|(_, id)| self.indexed(id))
    }

    /// A namespace's finished top-level agents that are not being deleted, earliest finish first.
    pub fn finished_in<'a>(
        &'a self,
        namespace: &Name,
    ) -> impl Iterator<Item = (TimeMs, AgentId)> + use<'a> {
        let entry = self.namespaces.get(namespace);
        let resident = entry.into_iter().flat_map(|it| &it.finished).copied();
        merge_sorted(resident, self.cold.timed_ids(key::finished(namespace)))
    }

    /// The newest of a namespace's agents that have failed or reached their budget, newest first.
    pub fn newest_halted(&self, namespace: &Name, limit: usize) -> Vec<AgentId> {
        let entry = self.namespaces.get(namespace);
        let resident = entry.into_iter().flat_map(|it| &it.halted).copied();
        let cold = self.cold.ids(key::halted(namespace), ALL_IDS);
        merge_sorted(resident, cold).rev().take(limit).collect()
    }

    /// The number of a namespace's agents that have failed or reached their budget.
    pub fn halted_count(&self, namespace: &Name) -> usize {
        let resident = self
            .namespaces
            .get(namespace)
            .map_or(0, |it| it.halted.len());
        let key = format!("{}{namespace}", key::HALTED_COUNTS);
        resident + self.cold.keys.total(&key) as usize
    }

    pub(crate) fn subscribers<'a>(
        &'a self,
        namespace: &Name,
        topic: &Text,
    ) -> impl Iterator<Item = AgentId> + use<'a> {
        let bound = |id| (namespace.clone(), topic.clone(), id);
        let all = bound(AgentId::default())..=bound(AgentId(LAST_ID));
        merge_sorted(
            self.subscribers.range(all).map(|entry| entry.2),
            self.cold.ids(key::subscribers(namespace, topic), ALL_IDS),
        )
    }

    /// The steps that watch a shared key, by agent and name.
    pub(crate) fn watchers(&self, namespace: &Name, name: &Text) -> Vec<&Arc<StepRecord>> {
        let event = WaitKey::Key(namespace.clone(), name.clone());
        let mut steps = Vec::from_iter(self.waiting_for(event.clone()));
        for id in self.cold.ids(key::watchers(namespace, name), ALL_IDS) {
            if self.indexed(id).is_some() {
                steps.extend(self.home(id).waiting_for(event.clone()));
            }
        }
        steps.sort_by_key(|step| step.agent);
        steps
    }

    pub(crate) fn watcher_count(&self, namespace: &Name, name: &Text) -> usize {
        let resident = self.waiting_for(WaitKey::Key(namespace.clone(), name.clone()));
        let cold = self.cold.keys.totals(&key::watchers(namespace, name));
        resident.count() + cold.map(|(_, steps)| steps as usize).sum::<usize>()
    }

    /// The indexes from which a tick takes cold deadlines, each with its earliest one. Without a backlog,
    /// that is the index of all namespaces (`None`).
    pub(crate) fn cold_deadline_indexes(&self) -> impl Iterator<Item = (TimeMs, Option<&Name>)> {
        let has_backlog = self.has_backlog();
        let names = has_backlog.then(|| self.cold.namespace_counts().map(|it| it.0));
        let names = names
            .into_iter()
            .flatten()
            .filter(|it| !self.is_backlogged(it));
        let indexes = names.map(Some).chain((!has_backlog).then_some(None));
        indexes.filter_map(|name| Some((self.cold.earliest_deadline(name)?, name)))
    }

    /// One batch of the records that are due, earliest first.
    pub(crate) fn due_records(&self, now: TimeMs) -> Vec<&(TimeMs, RecordKey)> {
        let mut indexes = Vec::from_iter(self.cold_deadline_indexes().filter(|it| it.0 <= now));
        indexes.sort_unstable();
        let entries = (indexes.into_iter())
            .flat_map(|(_, name)| self.cold.deadlines(name).take_while(|it| it.0 <= now));
        let mut tables = vec![self];
        for (at, id) in entries.take(BATCH_CHANGES) {
            let table = self.cold_agent(id).map(|cold| cold.table());
            // An entry that no tick can clear would make the leader tick without end.
            let table = table.filter(|it| it.deadlines.first().is_some_and(|it| it.0 == at));
            let table = table.ok_or_else(|| format!("agent {id} has no such deadline"));
            tables.extend(self.cold.keys.or_fault(key::DEADLINES, table));
        }
        let mut due = Vec::from_iter(tables.into_iter().flat_map(|table| {
            let deadlines = table.deadlines.iter().take(BATCH_CHANGES);
            deadlines.take_while(move |it| it.0 <= now)
        }));
        due.sort();
        due.truncate(BATCH_CHANGES);
        due
    }
}
