//! Reads of the table.

use std::ops::Bound;
use std::sync::Arc;

use prism_types::{AgentId, Id, JobId, Name, TimeMs};

use crate::table::{PerAgent, WaitKey};
use crate::{
    AgentName, AgentRecord, AgentState, AgentTable, BlobKind, BlobRef, Digest, MessageRecord,
    Payload, Record, RecordKey, RequestRecord, SharedKey, StashRecord, StepRecord, StepWait, Text,
};

pub(crate) const LAST_ID: Id = Id(u128::MAX);

pub(crate) fn of_agent<K: Ord + Default, V>(
    map: &PerAgent<K, V>,
    agent: AgentId,
) -> impl Iterator<Item = &Arc<V>> {
    map.range((agent, K::default())..)
        .take_while(move |(key, _)| key.0 == agent)
        .map(|(_, value)| value)
}

impl AgentTable {
    /// Whether there are no agents and no keys.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.agent_count() == 0
    }

    /// Whether a namespace has agents, types or keys.
    pub fn uses_namespace(&self, namespace: &Name) -> bool {
        self.namespaces.contains_key(namespace) || self.count_in(namespace) > 0
    }

    /// An agent by id.
    pub fn agent(&self, id: AgentId) -> Option<&Arc<AgentRecord>> {
        (self.agents.get(&id)).or_else(|| Some(self.cold_agent(id)?.agent()))
    }

    /// An agent by name.
    pub fn named(&self, namespace: &Name, name: &AgentName) -> Option<&Arc<AgentRecord>> {
        let entry = self.namespaces.get(namespace);
        let resident = entry.and_then(|entry| entry.agents.get(name).copied());
        self.indexed(resident.or_else(|| self.cold_named(namespace, name))?)
    }

    /// All agents, by id. Each cold one that is taken costs a read.
    pub fn agents(&self) -> impl DoubleEndedIterator<Item = &Arc<AgentRecord>> {
        self.agents_after(None)
    }

    /// A namespace's agents by name, starting after `after`.
    pub fn agents_in<'a>(
        &'a self,
        namespace: &Name,
        after: Option<&AgentName>,
    ) -> impl Iterator<Item = &'a Arc<AgentRecord>> + use<'a> {
        let after = after.map_or("", AgentName::as_str);
        self.named_after(namespace, after, Text::default())
    }

    /// The agents that have or need a run.
    pub fn active(&self) -> impl Iterator<Item = AgentId> {
        self.active.iter().copied()
    }

    /// The number of all agents.
    pub fn agent_count(&self) -> usize {
        self.agents.len() + self.cold.count(|_| true)
    }

    /// The number of agents in a state.
    pub fn count(&self, state: AgentState) -> usize {
        self.states.get(&state).copied().unwrap_or(0) + self.cold.count(|it| it == state)
    }

    /// The number of a namespace's cold agents that have not finished.
    pub fn cold_unfinished_in(&self, namespace: &Name) -> usize {
        self.cold.count_in(namespace, |state| !state.is_finished())
    }

    /// The number of agents and versions of types with this program.
    pub fn program_users(&self, program: &Digest) -> usize {
        let cold = self.cold_classes_of(program).map(|(_, agents)| agents);
        let cold = cold.sum::<usize>() + self.cold.past_program_users(program);
        self.programs.get(program).copied().unwrap_or(0) + cold
    }

    /// The estimated memory of a namespace's resident records. See also [`Self::uses_namespace`].
    pub fn namespace_bytes(&self, namespace: &Name) -> u64 {
        self.namespaces
            .get(namespace)
            .map_or(0, |entry| entry.bytes)
    }

    /// A step, unless it is archived.
    pub fn step(&self, agent: AgentId, name: &str) -> Option<&Arc<StepRecord>> {
        self.home(agent).steps.get(&(agent, name.into()))
    }

    /// Whether the program has cancelled a step or fiber that encloses this name.
    pub fn is_below_withdrawn(&self, agent: AgentId, name: &str) -> bool {
        name.match_indices('/')
            .flat_map(|(at, _)| [&name[..at], &name[..=at]])
            .any(|outer| {
                self.step(agent, outer)
                    .is_some_and(|step| step.is_withdrawn())
            })
    }

    /// An agent's steps by name, without the archived ones.
    pub fn steps(&self, agent: AgentId) -> impl Iterator<Item = &Arc<StepRecord>> {
        of_agent(&self.home(agent).steps, agent)
    }

    /// An agent's open steps, by name.
    pub fn open_steps(&self, agent: AgentId) -> impl Iterator<Item = &Arc<StepRecord>> {
        let home = self.home(agent);
        home.open_steps
            .range((agent, Text::default())..)
            .take_while(move |key| key.0 == agent)
            .filter_map(|key| home.steps.get(key))
    }

    /// An agent's stashes, without the archived ones.
    pub fn stashes(&self, agent: AgentId) -> impl Iterator<Item = &Arc<StashRecord>> {
        of_agent(&self.home(agent).stashes, agent)
    }

    /// A fiber's stash, unless it is archived.
    pub fn stash(&self, agent: AgentId, fiber: &str) -> Option<&Arc<StashRecord>> {
        self.home(agent).stashes.get(&(agent, fiber.into()))
    }

    /// The IDs of the keys that encrypt masked values.
    pub fn sealing_keys(&self) -> impl Iterator<Item = u64> {
        self.sealing_keys.iter().copied()
    }

    /// An agent's mailbox, oldest first.
    pub fn messages(&self, agent: AgentId) -> impl Iterator<Item = &Arc<MessageRecord>> {
        of_agent(&self.home(agent).messages, agent)
    }

    /// An outside call, or the outcome of an approval.
    pub fn request(&self, agent: AgentId, id: Id) -> Option<&Arc<RequestRecord>> {
        self.home(agent).requests.get(&(agent, id))
    }

    /// The method of a call to `callee`, for validating the reply.
    pub fn call_method(&self, callee: AgentId, call: Id) -> Option<&Text> {
        match self
            .waiting_for(WaitKey::Call(callee, call))
            .find_map(|step| step.wait.as_deref())
        {
            Some(StepWait::Call { method, .. }) => Some(method),
            _ => self.request(callee, call)?.method.as_ref(),
        }
    }

    /// The steps that wait for an approval, by agent id and effect key.
    pub fn approvals(&self) -> impl Iterator<Item = &Arc<StepRecord>> {
        self.waiting_between(
            WaitKey::Approval(AgentId::default(), Id(0)),
            WaitKey::Approval(AgentId(LAST_ID), LAST_ID),
        )
    }

    /// The step that waits for a job.
    pub fn job_step(&self, job: JobId) -> Option<&Arc<StepRecord>> {
        self.waiting_for(WaitKey::Job(job)).next()
    }

    /// All steps that wait for a job.
    pub fn job_steps(&self) -> impl Iterator<Item = &Arc<StepRecord>> {
        self.waiting_between(WaitKey::Job(JobId::default()), WaitKey::Job(JobId(LAST_ID)))
    }

    /// A shared key.
    pub fn key(&self, namespace: &Name, key: &str) -> Option<&Arc<SharedKey>> {
        self.namespaces.get(namespace)?.keys.get(key)
    }

    /// A namespace's keys by name, starting at `from`.
    pub fn keys<'a>(
        &'a self,
        namespace: &Name,
        from: &str,
    ) -> impl Iterator<Item = &'a Arc<SharedKey>> + use<'a> {
        let range = (Bound::Included(from), Bound::Unbounded);
        let keys = self
            .namespaces
            .get(namespace)
            .map(|entry| entry.keys.range::<str, _>(range));
        keys.into_iter().flatten().map(|(_, key)| key)
    }

    /// When [`crate::AgentCommand::Tick`] has work. The time may be in the past.
    pub fn next_timer(&self) -> Option<TimeMs> {
        let schedule = self.types.due.first().map(|(at, _)| *at);
        let deadline = self.deadlines.first().map(|(at, _)| *at);
        let broadcast = self.ready_broadcasts().next().map(|_| TimeMs(0));
        let cold = self.cold_deadline_indexes().map(|it| it.0).min();
        [schedule, deadline, broadcast, cold]
            .into_iter()
            .flatten()
            .min()
    }

    /// Visits every blob that a resident record names, with its namespace. A blob may be visited twice.
    pub fn visit_blobs(&self, mut visit: impl FnMut(&Name, BlobKind, BlobRef)) {
        for record in self.records() {
            let agent = || self.agent(record.key().agent()?);
            for blob in record.payloads().filter_map(Payload::blob) {
                if let Record::Key(key) = &record {
                    visit(&key.namespace, BlobKind::Payload, blob);
                } else if let Record::Type(of) = &record {
                    visit(&of.namespace, BlobKind::Payload, blob);
                } else if let Some(agent) = agent() {
                    visit(&agent.namespace, BlobKind::Payload, blob);
                }
            }
        }
        for agent in self.resident() {
            if let Some(blob) = agent.directory {
                visit(&agent.namespace, BlobKind::Directory, blob);
            }
            for blob in &agent.archives {
                visit(&agent.namespace, BlobKind::Archive, *blob);
            }
            for archive in self.turn_archives(agent.id) {
                visit(&agent.namespace, BlobKind::Payload, archive.blob);
            }
            for (kind, blob) in self.fork_point_blobs(agent) {
                visit(&agent.namespace, kind, blob);
            }
        }
    }

    /// Every resident record.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let keys = self
            .namespaces
            .values()
            .flat_map(|entry| entry.keys.values());
        self.resident()
            .cloned()
            .map(Record::Agent)
            .chain(self.steps.values().cloned().map(Record::Step))
            .chain(self.stashes.values().cloned().map(Record::Stash))
            .chain(self.messages.values().cloned().map(Record::Message))
            .chain(self.timers.values().cloned().map(Record::Timer))
            .chain(
                self.subscriptions
                    .values()
                    .cloned()
                    .map(Record::Subscription),
            )
            .chain(self.outside_work.values().cloned().map(Record::OutsideWork))
            .chain(self.requests.values().cloned().map(Record::Request))
            .chain(self.turns.values().cloned().map(Record::Turn))
            .chain(
                self.turn_archives
                    .values()
                    .cloned()
                    .map(Record::TurnArchive),
            )
            .chain(self.sealing_keys().map(Record::SealingKey))
            .chain(keys.cloned().map(Record::Key))
            .chain(self.record(&RecordKey::KeyVersion))
            .chain(self.types().cloned().map(Record::Type))
    }

    /// A stored record.
    pub fn record(&self, key: &RecordKey) -> Option<Record> {
        let home = key.agent().map_or(self, |id| self.home(id));
        home.resident_record(key)
    }

    pub(crate) fn resident_record(&self, key: &RecordKey) -> Option<Record> {
        Some(match key.clone() {
            RecordKey::Agent(id) => Record::Agent(self.agents.get(&id)?.clone()),
            RecordKey::Step(id, name) => Record::Step(self.steps.get(&(id, name))?.clone()),
            RecordKey::Stash(id, fiber) => Record::Stash(self.stashes.get(&(id, fiber))?.clone()),
            RecordKey::Message(id, number) => {
                Record::Message(self.messages.get(&(id, number))?.clone())
            }
            RecordKey::Timer(id, name) => Record::Timer(self.timers.get(&(id, name))?.clone()),
            RecordKey::Subscription(id, topic) => {
                Record::Subscription(self.subscriptions.get(&(id, topic))?.clone())
            }
            RecordKey::OutsideWork(id, key) => {
                Record::OutsideWork(self.outside_work.get(&(id, key))?.clone())
            }
            RecordKey::Request(id, request) => {
                Record::Request(self.requests.get(&(id, request))?.clone())
            }
            RecordKey::Key(namespace, key) => Record::Key(self.key(&namespace, &key)?.clone()),
            RecordKey::Turn(id, number) => Record::Turn(self.turns.get(&(id, number))?.clone()),
            RecordKey::TurnArchive(id, first) => {
                Record::TurnArchive(self.turn_archives.get(&(id, first))?.clone())
            }
            RecordKey::SealingKey(key) => Record::SealingKey(*self.sealing_keys.get(&key)?),
            RecordKey::KeyVersion if self.key_version == 0 => return None,
            RecordKey::KeyVersion => Record::KeyVersion(self.key_version),
            RecordKey::Type(namespace, name) => {
                Record::Type(self.type_named(&namespace, &name)?.clone())
            }
        })
    }

    /// Finds resident steps only. A cold agent can wait for a message or a key, but no other event.
    pub(crate) fn waiting_for(&self, event: WaitKey) -> impl Iterator<Item = &Arc<StepRecord>> {
        self.waiting_between(event.clone(), event)
    }

    pub(crate) fn waiting_between(
        &self,
        first: WaitKey,
        last: WaitKey,
    ) -> impl Iterator<Item = &Arc<StepRecord>> {
        self.waiters
            .range((first, 0, AgentId::default(), Text::default())..)
            .take_while(move |entry| entry.0 <= last)
            .filter_map(|(_, _, agent, name)| self.steps.get(&(*agent, name.clone())))
    }
}
