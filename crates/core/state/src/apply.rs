//! Applies changes to records and indexes. This is the only code that mutates the state, and its cost depends only on
//! the size of the change.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{JobId, Name, NodeId, NodeNo, TaskState, TimeMs, TokenId};

use crate::cluster::history::checksum;
use crate::cluster::node_failures;
use crate::codec::encode_event;
use crate::state::{Index, TaskShape};
use crate::{
    BLOCK, Block, Cell, Change, DrainStage, Job, JobRecord, KeyRecord, MemberRecord, Node,
    NodeRecord, Ranges, State, SweepRecord, TokenRecord, Usage,
};

// The `put_*` and `take_*` methods stay out of line. Inlined with their B-tree code, they make
// `apply_one` one very large function, which is slow to optimise.
impl State {
    /// Applies changes that `decide` produced for exactly this state, or that `load` read in order.
    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            self.apply_one(change);
        }
    }

    /// Sets the time of the changes that follow. Only scheduling uses it; no decision or stored record depends on it.
    pub fn set_time(&mut self, now: TimeMs) {
        self.index.clock.now = now;
    }

    #[expect(
        clippy::too_many_lines,
        reason = "a table, with a line for each and no catch-all"
    )]
    fn apply_one(&mut self, change: &Change) {
        match change {
            Change::FormatUpgraded => self.meta.data_format = crate::DataFormat::Named,
            Change::Meta(meta) => self.meta = meta.clone(),
            Change::Pool(change) => self.pools.apply(change),
            Change::Federation(change) => self.apply_federation(change),
            Change::Verification(id, task, run) => self.put_first_run(*id, *task, run.as_ref()),
            Change::Volume(record) => self.volumes.put((**record).clone()),
            Change::VolumeRemoved(key, node) => self.volumes.take(key, *node),
            Change::Node(record) => {
                self.put_node(record);
                self.derive_volumes(record.id);
            }
            Change::NodeRemoved(id) => {
                if let Some(node) = self.nodes.remove(id) {
                    self.index.draining.remove(id);
                    self.index.node_by_no.remove(&node.record.no);
                    self.derive_volumes(*id);
                    self.index.node_by_name.remove(&node.record.name);
                }
            }
            Change::JobAdded(record, spec) => {
                self.index.job_added(record, spec);
                let job = Job::new(record.clone(), Arc::clone(spec));
                self.index.footprints.add_spec(&job);
                self.jobs.insert(record.id, job);
                self.requeue(record.id);
            }
            Change::Spec(id, spec) => self.put_spec(*id, spec),
            Change::Job(record) => self.put_job(record),
            Change::JobRemoved(job) => self.take_job(job.id),
            Change::Block { job, number, block } => self.put_block(*job, *number, block),
            Change::Slots { job, node, slots } => self.put_slots(*job, *node, *slots),
            Change::Attempts(id, task, attempts) => self.put_attempts(*id, *task, attempts),
            Change::Sweep(id, record) => self.put_sweep(*id, record),
            Change::Beam(id, beam, record) => {
                if let Some(sweep) = self.jobs.get_mut(id).and_then(|j| j.sweep.as_mut()) {
                    sweep.put_beam(*beam, record.clone());
                }
            }
            Change::Instance(record) => self.put_instance(record),
            Change::InstanceRemoved(id) => self.take_instance(*id),
            Change::Schedule(record) => {
                self.schedules.insert(record.id, (**record).clone());
            }
            Change::ScheduledSpec(id, spec) => self.put_scheduled_spec(*id, spec),
            Change::ScheduleRemoved(id) => self.take_schedule(*id),
            Change::Template(r) => drop(
                self.templates
                    .insert((r.namespace.clone(), r.name.clone()), (**r).clone()),
            ),
            Change::TemplateRemoved(namespace, name) => {
                drop(self.templates.remove(&(namespace.clone(), name.clone())))
            }
            Change::KeptMounts(r) => {
                let key = (r.namespace.clone(), r.name.clone());
                self.kept_mounts.insert(key, (**r).clone());
            }
            Change::KeptMountsRemoved(namespace, name) => {
                self.kept_mounts.remove(&(namespace.clone(), name.clone()));
            }
            Change::Stack(record) => self.put_stack(record),
            Change::StackRemoved(namespace, name) => self.take_stack(namespace, name),
            Change::Workload(record) => self.put_workload(record),
            Change::WorkloadRemoved(id) => self.take_workload(*id),
            Change::Revision(id, revision) => self.put_revision(*id, revision),
            Change::RevisionRemoved(id, revision) => self.take_revision((*id, *revision)),
            Change::Agent(change) => self.apply_agent_change(change),
            Change::AgentProgram(digest, program) => self.put_agent_program(*digest, program),
            Change::AgentProgramRemoved(digest) => _ = self.agent_programs.remove(digest),
            Change::AgentJobUsage(job, usage) => _ = self.agent_job_usage.insert(*job, *usage),
            Change::AgentJobUsageRemoved(job) => _ = self.agent_job_usage.remove(job),
            Change::Token(record) => self.put_token(record),
            Change::TokenRemoved(id) => self.take_token(*id),
            Change::Namespace(record) => {
                let name = record.name.clone();
                self.namespaces.0.insert(name, record.clone());
            }
            Change::NamespaceRemoved(name) => {
                self.namespaces.0.remove(name);
                self.index.clock.last_release_turn.remove(name);
                self.index.footprints.of.remove(name);
            }
            Change::JoinToken(record) => self.put_join_token(record),
            Change::JoinTokenRemoved(id) => {
                if let Some(old) = self.join_tokens.remove(id) {
                    self.index.join_token_timer.remove(&(old.expires, *id));
                }
            }
            Change::Member(record) => self.put_member(record),
            Change::MemberRemoved(id) => self.take_member(*id),
            Change::Server(record) => {
                self.servers.insert(record.id, record.clone());
            }
            Change::Denied(record) => {
                self.denied.insert(record.whom, record.clone());
            }
            Change::DeniedRemoved(target) => {
                self.denied.remove(target);
            }
            Change::Rotation(record) => self.rotation = Some((**record).clone()),
            Change::Gossip(record) => self.gossip = Some(record.clone()),
            Change::Key(key, record) => self.put_key(key, record),
            Change::KeyRemoved(key) => self.take_key(key),
            // Blobs are tracked through the specs that reference them, so that a reloaded state is identical.
            Change::Blob(..) | Change::BlobRemoved(_) => {}
            // Results and events live only in the store. The state only counts them.
            Change::Results { job, records, .. } => {
                if let Some(job) = self.jobs.get(job) {
                    self.index.footprints.add_results(job, records);
                }
            }
            Change::Event(event) => {
                let format = self.data_format();
                let sum = || checksum(&encode_event(event, format));
                self.index.events.add(event, sum);
            }
            Change::EventsRemoved(seqs) => self.index.events.remove(seqs),
            Change::History(record) => self.history = record.clone(),
            Change::Owner(id, owner) => {
                self.owners.insert(*id, owner.clone());
            }
            Change::OwnerRemoved(id) => {
                self.owners.remove(id);
            }
            Change::Webhook(r) => drop(
                self.webhooks
                    .insert((r.namespace.clone(), r.name.clone()), (**r).clone()),
            ),
            Change::WebhookRemoved(namespace, name) => {
                drop(self.webhooks.remove(&(namespace.clone(), name.clone())))
            }
            Change::Secret(r) => drop(
                self.secrets
                    .insert((r.namespace.clone(), r.name.clone()), r.clone()),
            ),
            Change::SecretRemoved(namespace, name) => {
                drop(self.secrets.remove(&(namespace.clone(), name.clone())))
            }
            Change::Retention(record) => self.retention = Some(*record),
            Change::Removed(record) => self.put_removed(record),
            Change::RemovedForgotten(id) => self.take_removed(*id),
        }
    }

    #[inline(never)]
    fn put_join_token(&mut self, record: &crate::JoinTokenRecord) {
        if let Some(old) = self.join_tokens.insert(record.id, record.clone()) {
            self.index.join_token_timer.remove(&(old.expires, old.id));
        }
        self.index
            .join_token_timer
            .insert((record.expires, record.id));
    }

    #[inline(never)]
    fn take_member(&mut self, id: NodeId) {
        if let Some(old) = self.members.remove(&id) {
            self.index.member_by_name.remove(&old.name);
        }
    }

    #[inline(never)]
    fn put_token(&mut self, record: &TokenRecord) {
        self.index.token_by_hash.insert(record.hash, record.id);
        self.tokens.insert(record.id, record.clone());
    }

    #[inline(never)]
    fn take_token(&mut self, id: TokenId) {
        if let Some(token) = self.tokens.remove(&id) {
            self.index.token_by_hash.remove(&token.hash);
        }
    }

    #[inline(never)]
    fn put_member(&mut self, record: &MemberRecord) {
        if let Some(old) = self.members.insert(record.id, record.clone()) {
            self.index.member_by_name.remove(&old.name);
        }
        self.index
            .member_by_name
            .insert(record.name.clone(), record.id);
    }

    #[inline(never)]
    fn put_node(&mut self, record: &Arc<NodeRecord>) {
        self.index.node_by_no.insert(record.no, record.id);
        if record.drain.is_some_and(|d| d.phase != DrainStage::Done) {
            self.index.draining.insert(record.id);
        } else {
            self.index.draining.remove(&record.id);
        }
        match self.nodes.get_mut(&record.id) {
            Some(node) => {
                self.index.node_by_name.remove(&node.record.name);
                if node.record.cordoned && !record.cordoned {
                    node.failures = node_failures::NodeFailures::default();
                }
                node.record = Arc::clone(record);
            }
            None => {
                self.nodes.insert(record.id, Node::new(Arc::clone(record)));
            }
        }
        self.index
            .node_by_name
            .insert(record.name.clone(), record.id);
    }

    #[inline(never)]
    fn put_job(&mut self, record: &JobRecord) {
        let Some(job) = self.jobs.get_mut(&record.id) else {
            return;
        };
        for done in job.record.waiting_for.difference(&record.waiting_for) {
            remove_from(&mut self.index.dependents, done, &record.id);
        }
        for dep in record.waiting_for.difference(&job.record.waiting_for) {
            let waiting = self.index.dependents.entry(*dep).or_default();
            waiting.insert(record.id);
        }
        let was_finished = job.record.state.is_final();
        self.index.unfinished += u32::from(was_finished && !record.state.is_final());
        self.index.unfinished -= u32::from(!was_finished && record.state.is_final());
        if was_finished != record.state.is_final() {
            self.index
                .update_usage(&job.spec.namespace, |u| match was_finished {
                    true => u.jobs += 1,
                    false => u.jobs -= 1,
                });
        }
        self.index.footprints.uncount(job);
        job.record = record.clone();
        self.index.footprints.count(job);
        self.requeue(record.id);
    }

    /// Removes a finished job. No queue, timer or node refers to it any more.
    #[inline(never)]
    fn take_job(&mut self, id: JobId) {
        let Some(job) = self.jobs.remove(&id) else {
            return;
        };
        let (index, spec) = (&mut self.index, &job.spec);
        index.footprints.remove(&job);
        if let Some(named) = index.jobs_by_name.get_mut(&spec.name) {
            remove_from(named, &spec.namespace, &id);
            if named.is_empty() {
                index.jobs_by_name.remove(&spec.name);
            }
        }
        if let Some(group) = &spec.group {
            let group = (spec.namespace.clone(), group.clone());
            remove_from(&mut index.jobs_by_group, &group, &id);
        }
        for other in &job.record.waiting_for {
            remove_from(&mut index.dependents, other, &id);
        }
    }

    #[inline(never)]
    fn put_spec(&mut self, id: JobId, spec: &Arc<prism_spec::JobSpec>) {
        // The job's queue position depends on its spec, so dequeue it first.
        self.set_queued(id, false);
        if let Some(job) = self.jobs.get_mut(&id) {
            self.index.footprints.take_spec(job);
            job.revise(Arc::clone(spec));
            self.index.footprints.add_spec(job);
        }
        self.requeue(id);
    }

    #[inline(never)]
    fn put_sweep(&mut self, id: JobId, record: &SweepRecord) {
        if let Some(sweep) = self.jobs.get_mut(&id).and_then(|j| j.sweep.as_mut()) {
            sweep.record = record.clone();
        }
        self.requeue(id);
    }

    /// Updates the job's entries in the scheduling queue and the deadline timers.
    fn requeue(&mut self, id: JobId) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let deadline = job.deadline();
        if let Some(old) = std::mem::replace(&mut job.budget_timer, deadline) {
            self.index.budgets.remove(&(old, id));
        }
        self.index.budgets.extend(deadline.map(|at| (at, id)));
        let queued = job.needs_capacity();
        self.set_queued(id, queued);
    }

    fn set_queued(&mut self, id: JobId, queued: bool) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let entry = (Reverse(job.spec.priority), id);
        // Most changes do not affect whether the job is queued.
        if queued == self.index.queue.contains(&entry) {
            return;
        }
        let same_shape = self.index.queue_by_shape.entry(TaskShape::of(job));
        if queued {
            self.index.clock.turns += 1;
            job.stats.ticket = self.index.clock.turns;
            job.stats.waits_since = self.index.clock.now;
            self.index.queue.insert(entry);
            same_shape.or_default().insert(entry);
        } else {
            self.index.queue.remove(&entry);
            if let Entry::Occupied(mut same_shape) = same_shape {
                same_shape.get_mut().remove(&entry);
                if same_shape.get().is_empty() {
                    same_shape.remove();
                }
            }
        }
    }

    #[inline(never)]
    fn put_block(&mut self, id: JobId, number: u32, block: &Block) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let old = job.block_cells(number);
        let new = block.to_vec();
        let start = number * BLOCK;
        for (index, (old, new)) in (start..).zip(old.iter().zip(&new)) {
            if old != new {
                if let (TaskState::Completed, Some(no)) = (new.state, old.placed_on()) {
                    node_failures::note_completed(&mut self.nodes, &self.index, job, (index, no));
                }
                job.stats.note(index, *old, *new);
                job.stats.note_run(index, *old, *new, self.index.clock.now);
                reindex_task_state(job, &mut self.index.retry_timers, index, *old, *new);
                reindex_task_node(
                    job,
                    &mut self.nodes,
                    &self.index.node_by_no,
                    index,
                    *old,
                    *new,
                );
            }
        }
        job.blocks.insert(number, block.clone());
        self.requeue(id);
    }

    #[inline(never)]
    fn put_slots(&mut self, id: JobId, no: NodeNo, slots: u32) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let old_grant = job.granted_on(no);
        let before = job.slots.remove(&no).unwrap_or(0);
        job.slots_total = job.slots_total - before + slots;
        if job.slots_total == 0 {
            let clock = &mut self.index.clock;
            clock.turns += 1;
            job.stats.ticket = clock.turns;
            clock
                .last_release_turn
                .insert(job.spec.namespace.clone(), clock.turns);
        }
        if slots > before || job.slots_total == 0 {
            job.stats.waits_since = self.index.clock.now;
        }
        if slots > 0 {
            job.slots.insert(no, slots);
        }
        if job.spec.aggregate_resources.is_some() {
            let others = job.aggregate_node.filter(|on| *on != no);
            job.aggregate_node = others.or(Some(no).filter(|_| slots > 0 && job.beams_finished()));
        }
        let new_grant = job.granted_on(no);
        self.index.update_usage(&job.spec.namespace, |u| {
            u.instances = u.instances - before + slots;
            u.resources = u.resources.minus(&old_grant, 1).plus(&new_grant, 1);
        });
        let node = self.index.node_by_no.get(&no);
        if let Some(node) = node.and_then(|id| self.nodes.get_mut(id)) {
            node.reserved = node.reserved.minus(&old_grant, 1).plus(&new_grant, 1);
            if slots > 0 {
                node.slots.insert(id, slots);
            } else {
                node.slots.remove(&id);
            }
        }
        self.requeue(id);
    }

    #[inline(never)]
    fn take_key(&mut self, key: &Arc<str>) {
        if let Some(old) = self.keys.remove(key) {
            let entry = (old.expires, Arc::clone(key));
            self.index.key_timer.remove(&entry);
            remove_from(&mut self.index.keys_by_caller, &caller_of(key), &entry);
        }
    }

    #[inline(never)]
    fn put_key(&mut self, key: &Arc<str>, record: &KeyRecord) {
        self.take_key(key);
        self.keys.insert(Arc::clone(key), record.clone());
        let entry = (record.expires, Arc::clone(key));
        let caller_keys = self.index.keys_by_caller.entry(caller_of(key));
        caller_keys.or_default().insert(entry.clone());
        self.index.key_timer.insert(entry);
    }
}

/// Extracts the caller from an idempotency key, which the gateway prefixes with `caller:`.
fn caller_of(key: &str) -> Arc<str> {
    key.split_once(':').map_or("", |(caller, _)| caller).into()
}

/// Updates the counts, ready queue, preemptions and retry timer for a task's state change.
fn reindex_task_state(
    job: &mut Job,
    due: &mut BTreeSet<(TimeMs, JobId, u32)>,
    index: u32,
    old: Cell,
    new: Cell,
) {
    let id = job.record.id;
    job.counts.transition(old.state, new.state);
    match (
        old.state == TaskState::Queued,
        new.state == TaskState::Queued,
    ) {
        (true, false) => job.ready.remove(index),
        (false, true) => job.ready.insert(index),
        _ => {}
    }
    if old.is_preempted()
        && let Some(no) = old.node()
    {
        remove_from(&mut job.preempted, &no, &index);
    }
    if new.is_preempted()
        && let Some(no) = new.node()
    {
        job.preempted.entry(no).or_default().insert(index);
    }
    if let Some(at) = old.due() {
        due.remove(&(at, id, index));
    }
    if let Some(at) = new.due() {
        due.insert((at, id, index));
    }
}

/// Updates the indexes that record which node holds a task.
fn reindex_task_node(
    job: &mut Job,
    nodes: &mut BTreeMap<NodeId, Node>,
    by_no: &BTreeMap<NodeNo, NodeId>,
    index: u32,
    old: Cell,
    new: Cell,
) {
    let (from, to) = (old.placed_on(), new.placed_on());
    if from == to {
        return;
    }
    let id = job.record.id;
    if let Some(no) = from
        && let Some(tasks) = job.tasks_by_node.get_mut(&no)
    {
        tasks.remove(index);
        let last = tasks.is_empty();
        if last {
            job.tasks_by_node.remove(&no);
        }
        if let Some(node) = by_no.get(&no).and_then(|n| nodes.get_mut(n)) {
            node.tasks -= 1;
            if last {
                node.jobs.remove(&id);
                node.ports.remove(id.0, &job.spec.attached.publish);
            }
        }
    }
    if let Some(no) = to {
        let tasks: &mut Ranges = job.tasks_by_node.entry(no).or_default();
        tasks.insert(index);
        if let Some(node) = by_no.get(&no).and_then(|n| nodes.get_mut(n)) {
            node.tasks += 1;
            if tasks.len() == 1 {
                node.jobs.insert(id);
                node.ports.insert(id.0, &job.spec.attached.publish);
            }
        }
    }
}

impl Index {
    /// Updates a namespace's usage, and removes the entry if it drops to zero.
    pub(crate) fn update_usage(&mut self, namespace: &Name, change: impl FnOnce(&mut Usage)) {
        let usage = match self.usage.get_mut(namespace) {
            Some(usage) => usage,
            None => self.usage.entry(namespace.clone()).or_default(),
        };
        change(usage);
        if *usage == Usage::default() {
            self.usage.remove(namespace);
        }
    }

    fn job_added(&mut self, record: &JobRecord, spec: &prism_spec::JobSpec) {
        let id = record.id;
        let namespace = &spec.namespace;
        let named = self.jobs_by_name.entry(spec.name.clone()).or_default();
        named.entry(namespace.clone()).or_default().insert(id);
        if let Some(group) = &spec.group {
            let group = (namespace.clone(), group.clone());
            self.jobs_by_group.entry(group).or_default().insert(id);
        }
        if !record.state.is_final() {
            self.unfinished += 1;
            self.update_usage(namespace, |u| u.jobs += 1);
        }
        for dep in &record.waiting_for {
            self.dependents.entry(*dep).or_default().insert(id);
        }
    }
}

pub(crate) fn remove_from<K: Ord, V: Ord>(map: &mut BTreeMap<K, BTreeSet<V>>, key: &K, id: &V) {
    if let Some(set) = map.get_mut(key) {
        set.remove(id);
        if set.is_empty() {
            map.remove(key);
        }
    }
}
