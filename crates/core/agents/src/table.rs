//! The records of all agents, with their indexes. All maps are shared between agents, because even
//! a map with one entry would use much of a sleeping agent's memory budget.
//!
//! The maps hold resident agents only. Read one agent's entries through `home`, which also finds
//! those of a cold agent.
//!
//! `docs/internals/architecture.md` defines fiber, stash and the other terms used here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{AgentId, Id, JobId, Name, TimeMs};

use crate::{
    AgentChange, AgentName, AgentRecord, AgentState, BlobRef, Digest, MessageRecord, Record,
    RecordKey, RequestRecord, SharedKey, StashRecord, StepRecord, StepState, StepWait,
    Subscription, Text, TimerRecord, TurnArchive, TurnRecord,
};

pub(crate) type PerAgent<K, V> = BTreeMap<(AgentId, K), Arc<V>>;

/// All agents, their journals and mailboxes, and the shared keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentTable {
    pub(crate) agents: BTreeMap<AgentId, Arc<AgentRecord>>,
    /// The journals, by step name.
    pub(crate) steps: PerAgent<Text, StepRecord>,
    /// The latest stash (saved program state) of each fiber (branch of the program), by fiber name.
    pub(crate) stashes: PerAgent<Text, StashRecord>,
    pub(crate) messages: PerAgent<u64, MessageRecord>,
    pub(crate) timers: PerAgent<Text, TimerRecord>,
    pub(crate) subscriptions: PerAgent<Text, Subscription>,
    pub(crate) outside_work: PerAgent<Text, crate::OutsideWork>,
    /// Calls from API clients, and the outcomes of approvals.
    pub(crate) requests: PerAgent<Id, RequestRecord>,
    /// Finished turns, by number.
    pub(crate) turns: PerAgent<u64, TurnRecord>,
    /// Archived turns, by the number of the first.
    pub(crate) turn_archives: PerAgent<u64, TurnArchive>,
    /// The IDs of the keys that encrypt masked values.
    pub(crate) sealing_keys: BTreeSet<u64>,
    pub(crate) namespaces: BTreeMap<Name, NamespaceEntry>,
    /// The last version given to any shared key. With one counter, a key that is deleted and created
    /// again never repeats a version.
    pub(crate) key_version: u64,
    pub(crate) types: crate::types::TypeIndex,
    pub(crate) cold: crate::cold::ColdPart,

    // The remaining fields are indexes, derived from the records above.
    /// Pairs of parent and child.
    pub(crate) children: BTreeSet<(AgentId, AgentId)>,
    /// Pairs of family and top-level fork.
    pub(crate) forks: BTreeSet<(AgentId, AgentId)>,
    /// The number of agents and versions of types that use each program.
    pub(crate) programs: BTreeMap<Digest, usize>,
    pub(crate) states: BTreeMap<AgentState, usize>,
    /// Agents that have or need a run.
    pub(crate) active: BTreeSet<AgentId>,
    /// Agents with a frozen process, by the time of the freeze.
    pub(crate) frozen: BTreeSet<(TimeMs, AgentId)>,
    pub(crate) idle_index: crate::cold::IdleIndex,
    /// Idle agents, by the time from which their journals may be moved out of memory.
    pub(crate) archivable: BTreeSet<(TimeMs, AgentId)>,
    /// Agents by the time from which their finished turns may be moved out of memory.
    pub(crate) turns_archivable: BTreeSet<(TimeMs, AgentId)>,
    /// Agents that need to run but whose journals are archived, each with the next archive to load.
    pub(crate) waking: BTreeSet<(AgentId, BlobRef)>,
    pub(crate) inline_results: crate::pack::InlineResults,
    pub(crate) open_steps: BTreeSet<(AgentId, Text)>,
    pub(crate) open_requests: BTreeSet<(AgentId, Id)>,
    /// Waiting steps by event, then by their order of arrival.
    pub(crate) waiters: BTreeSet<(WaitKey, u64, AgentId, Text)>,
    /// Message ids by recipient and subject.
    pub(crate) subjects: BTreeSet<(AgentId, Text, u64)>,
    /// Subscribers by namespace and topic.
    pub(crate) subscribers: BTreeSet<(Name, Text, AgentId)>,
    /// The types whose schedule has yet to reach all their agents.
    pub(crate) broadcasting: BTreeSet<AgentId>,
    /// Records by the time at which a tick must next process them.
    pub(crate) deadlines: BTreeSet<(TimeMs, RecordKey)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NamespaceEntry {
    pub agents: BTreeMap<AgentName, AgentId>,
    pub keys: BTreeMap<Text, Arc<SharedKey>>,
    /// The estimated memory of the namespace's records.
    pub bytes: u64,
    pub directory_bytes: u64,
    /// The sum of [`crate::ArchivedPoints::bytes`].
    pub point_bytes: u64,
    /// The number of agents that wait for a process.
    pub backlog: usize,
    pub parked: BTreeSet<AgentId>,
    /// The other agents that only a person can resume.
    pub halted: BTreeSet<AgentId>,
    /// Finished top-level agents that are not being deleted, by finish time.
    pub finished: BTreeSet<(TimeMs, AgentId)>,
    /// The agents whose journal or state is near its limit.
    pub filling: BTreeSet<AgentId>,
    /// The steps that wait for an approval.
    pub approvals: BTreeSet<(AgentId, Text)>,
}

/// An event that steps wait for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum WaitKey {
    Message(AgentId, Option<Text>),
    /// The callee and the call's id, which is the calling step's effect key (idempotency key).
    Call(AgentId, Id),
    Approval(AgentId, Id),
    Join(AgentId),
    Key(Name, Text),
    Job(JobId),
}

impl AgentTable {
    /// Rebuilds a table from its stored records, in any order.
    pub fn load(records: impl IntoIterator<Item = Record>) -> Self {
        let (agents, rest): (Vec<_>, Vec<_>) = records
            .into_iter()
            .partition(|record| matches!(record, Record::Agent(_)));
        let mut table = Self::default();
        for record in agents.into_iter().chain(rest) {
            table.apply(&AgentChange::Put(record));
        }
        table
    }

    /// The agents that have a frozen process, starting with the one that has been idle longest.
    pub fn frozen(&self) -> impl ExactSizeIterator<Item = &Arc<AgentRecord>> {
        self.frozen.iter().map(|(_, id)| &self.agents[id])
    }

    /// Applies one change of a [`crate::Decision`]. The agent must be resident or new.
    pub fn apply(&mut self, change: &AgentChange) {
        let Some(key) = change.key() else { return };
        if let Some(old) = self.resident_record(&key) {
            self.link(&key, &old, false);
        }
        if let AgentChange::Put(new) = change {
            self.link(&key, new, true);
        }
    }

    /// Adds or removes a record and its index entries. One function does both, so they cannot differ.
    fn link(&mut self, key: &RecordKey, record: &Record, add: bool) {
        let mut deadline = None;
        match record {
            Record::Agent(r) => {
                self.link_agent(r, add);
                deadline = r.next_timer();
            }
            Record::Step(r) => {
                self.link_step(r, add);
                // A running program requests its own retry. The end of the backoff needs a deadline only
                // if a run was suspended on the step (`awaited`) and must be woken.
                deadline = r
                    .due
                    .filter(|_| r.state != StepState::Retrying || r.awaited != 0);
            }
            Record::Stash(r) => update_map(&mut self.stashes, (r.agent, r.fiber.clone()), r, add),
            Record::Message(r) => {
                update_map(&mut self.messages, (r.agent, r.id), r, add);
                if let Some(subject) = &r.subject {
                    update_set(&mut self.subjects, (r.agent, subject.clone(), r.id), add);
                }
            }
            Record::Timer(r) => {
                update_map(&mut self.timers, (r.agent, r.name.clone()), r, add);
                deadline = Some(r.due);
            }
            Record::Subscription(r) => {
                update_map(&mut self.subscriptions, (r.agent, r.topic.clone()), r, add);
                let entry = (r.namespace.clone(), r.topic.clone(), r.agent);
                update_set(&mut self.subscribers, entry, add);
            }
            Record::OutsideWork(r) => {
                update_map(&mut self.outside_work, (r.agent, r.key.clone()), r, add);
            }
            Record::Request(r) => {
                update_map(&mut self.requests, (r.agent, r.id), r, add);
                if r.outcome.is_none() {
                    update_set(&mut self.open_requests, (r.agent, r.id), add);
                }
                deadline = Some(r.due);
            }
            Record::Turn(r) => {
                update_map(&mut self.turns, (r.message.agent, r.number), r, add);
                deadline = Some(r.expires());
            }
            Record::TurnArchive(r) => {
                update_map(&mut self.turn_archives, (r.agent, r.first), r, add);
                deadline = Some(r.expires());
            }
            Record::SealingKey(key) => update_set(&mut self.sealing_keys, *key, add),
            Record::Key(_) => {}
            Record::KeyVersion(version) => self.key_version = *version,
            Record::Type(r) => {
                self.link_type(r, add);
                if r.is_broadcasting() {
                    update_set(&mut self.broadcasting, r.id, add);
                }
                deadline = r.sweep.is_some().then_some(TimeMs(0));
            }
        }
        if let Some(at) = deadline {
            update_set(&mut self.deadlines, (at, key.clone()), add);
        }
        self.inline_results.link(key, record, add);
        let weight = record.weight();
        self.idle_index.link(key, record, weight, add);
        self.link_namespace(key, record, weight, add);
    }

    fn link_namespace(&mut self, key: &RecordKey, record: &Record, weight: u64, add: bool) {
        let name = match record {
            Record::Agent(agent) => &agent.namespace,
            Record::Key(key) => &key.namespace,
            Record::Type(record) => &record.namespace,
            _ => match key.agent().and_then(|id| self.agents.get(&id)) {
                Some(agent) => &agent.namespace,
                None => return,
            },
        };
        let entry = self.namespaces.entry(name.clone()).or_default();
        match record {
            Record::Agent(r) => {
                update_map(&mut entry.agents, r.name.clone(), &r.id, add);
                if let Some(at) = r.retained_since() {
                    update_set(&mut entry.finished, (at, r.id), add);
                }
                if r.awaits_process() {
                    entry.backlog = entry
                        .backlog
                        .saturating_add_signed(if add { 1 } else { -1 });
                }
                if r.is_filling() {
                    update_set(&mut entry.filling, r.id, add);
                }
                entry.directory_bytes = match add {
                    true => entry.directory_bytes + r.directory_bytes(),
                    false => entry.directory_bytes.saturating_sub(r.directory_bytes()),
                };
            }
            Record::TurnArchive(r) => {
                let bytes = r.points.map_or(0, |points| points.bytes);
                entry.point_bytes = match add {
                    true => entry.point_bytes + bytes,
                    false => entry.point_bytes.saturating_sub(bytes),
                };
            }
            Record::Key(r) => update_map(&mut entry.keys, r.key.clone(), r, add),
            _ => {}
        }
        match record {
            Record::Agent(r) if r.state() == AgentState::Parked => {
                update_set(&mut entry.parked, r.id, add)
            }
            Record::Agent(r) if r.is_halted() => update_set(&mut entry.halted, r.id, add),
            Record::Step(r) if matches!(r.wait.as_deref(), Some(StepWait::Approval { .. })) => {
                update_set(&mut entry.approvals, (r.agent, r.name.clone()), add);
            }
            _ => {}
        }
        entry.bytes = match add {
            true => entry.bytes + weight,
            false => entry.bytes.saturating_sub(weight),
        };
        if entry.bytes == 0 {
            self.namespaces.remove(name);
        }
    }

    fn link_agent(&mut self, agent: &Arc<AgentRecord>, add: bool) {
        let id = agent.id;
        update_map(&mut self.agents, id, agent, add);
        for program in agent.kept_programs() {
            update_count(&mut self.programs, program, add);
        }
        update_count(&mut self.states, agent.state(), add);
        self.link_member(agent, add);
        if let Some(parent) = agent.parent {
            update_set(&mut self.children, (parent, id), add);
        }
        if let Some(family) = agent.joined_family() {
            update_set(&mut self.forks, (family, id), add);
        }
        if agent.run.is_some() || agent.needs_run() {
            update_set(&mut self.active, id, add);
        }
        if let Some(at) = agent.frozen_since() {
            update_set(&mut self.frozen, (at, id), add);
        }
        if let Some(at) = agent.archive_at() {
            update_set(&mut self.archivable, (at, id), add);
        }
        if let Some(at) = agent.archive_turns_at() {
            update_set(&mut self.turns_archivable, (at, id), add);
        }
        if let Some(blob) = agent.archives.last().filter(|_| agent.needs_run()) {
            update_set(&mut self.waking, (id, *blob), add);
        }
    }

    fn link_step(&mut self, step: &Arc<StepRecord>, add: bool) {
        let (agent, name) = (step.agent, &step.name);
        update_map(&mut self.steps, (agent, name.clone()), step, add);
        if step.is_open() {
            update_set(&mut self.open_steps, (agent, name.clone()), add);
        }
        // A `receive` is set aside when a step awaited together with it finishes first. It is left out
        // of `waiters`, so that it takes no message that the program may never read.
        let Some(wait) = step.wait.as_deref().filter(|_| !step.is_set_aside()) else {
            return;
        };
        let (event, order) = match wait {
            StepWait::Message { subject, order } => {
                (WaitKey::Message(agent, subject.clone()), *order)
            }
            StepWait::Call { to, .. } => (WaitKey::Call(*to, step.effect_key), 0),
            StepWait::Approval { .. } => (WaitKey::Approval(agent, step.effect_key), 0),
            StepWait::Join(other) => (WaitKey::Join(*other), 0),
            StepWait::Key { namespace, key, .. } => {
                (WaitKey::Key(namespace.clone(), key.clone()), 0)
            }
            StepWait::Job { job, .. } => (WaitKey::Job(*job), 0),
        };
        update_set(&mut self.waiters, (event, order, agent, name.clone()), add);
    }
}

/// Inserts the entry if `add` is true, and removes it otherwise.
pub(crate) fn update_map<K: Ord, V: Clone>(map: &mut BTreeMap<K, V>, key: K, value: &V, add: bool) {
    if add {
        map.insert(key, value.clone());
    } else {
        map.remove(&key);
    }
}

/// Inserts the key if `add` is true, and removes it otherwise.
pub(crate) fn update_set<K: Ord>(set: &mut BTreeSet<K>, key: K, add: bool) {
    if add {
        set.insert(key);
    } else {
        set.remove(&key);
    }
}

/// Increments the key's count if `add` is true, and decrements it otherwise.
pub(crate) fn update_count<K: Ord + Copy>(counts: &mut BTreeMap<K, usize>, key: K, add: bool) {
    let count = counts.entry(key).or_default();
    *count = if add { *count + 1 } else { *count - 1 };
    if *count == 0 {
        counts.remove(&key);
    }
}
