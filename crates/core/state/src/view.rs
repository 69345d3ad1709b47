//! Read-only queries on the state.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use prism_spec::{FileSpec, JobSpec};
use prism_types::{
    Id, InstanceId, JobId, Millis, NodeId, NodeNo, Reason, Rejection, TaskRef, TaskState, TimeMs,
    TokenId, nearest,
};

use crate::{
    Cell, DeniedRecord, DrainStage, GossipRecord, Job, JoinTokenRecord, KeyRecord, MemberRecord,
    MetaRecord, Node, QueueKey, ServerRecord, State, TokenRecord,
};

/// A read-only view of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskView {
    /// The task's index in its job.
    pub index: u32,
    /// The current state.
    pub state: TaskState,
    /// The reason for the latest failure, cancellation or early stop.
    pub reason: Option<Reason>,
    /// The latest attempt number; 0 if the task was never scheduled.
    pub attempt: u32,
    /// Failures that counted against `retries`.
    pub failures: u32,
    /// How many times the task's node was lost.
    pub losses: u32,
    /// The node that runs or last ran the task, unless that node was removed.
    pub node: Option<NodeId>,
    /// When the next retry is due.
    pub due: Option<TimeMs>,
}

/// The work that a node should be running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredWork {
    /// Assigned tasks, by job.
    pub jobs: Vec<DesiredJob>,
    /// Active instances.
    pub instances: Vec<InstanceId>,
}

/// The tasks of one job that are assigned to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredJob {
    /// The job.
    pub job: JobId,
    /// How many of the tasks the node may run concurrently.
    pub slots: u32,
    /// Whether the node must return the tasks that have not started.
    pub recall: bool,
    /// The tasks.
    pub tasks: Vec<DesiredTask>,
}

impl DesiredJob {
    /// Each task with the reference of its current attempt.
    pub fn runs(&self) -> impl Iterator<Item = (TaskRef, &DesiredTask)> {
        self.tasks.iter().map(|t| {
            let task = TaskRef {
                job: self.job,
                index: t.index,
                attempt: t.attempt,
            };
            (task, t)
        })
    }

    /// Whether the node needs an update for this job. `slots` is the node's current slot count, or
    /// `None` if it does not know the job.
    pub fn needs_update(&self, slots: Option<u32>) -> bool {
        let recall = self.recall && self.tasks.iter().any(|t| !t.started);
        let stop = self.tasks.iter().any(|t| t.stop.is_some());
        recall || stop || slots != Some(self.slots)
    }
}

/// A task that is assigned to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DesiredTask {
    /// The task's index in its job.
    pub index: u32,
    /// The attempt number.
    pub attempt: u32,
    /// Whether the node has reported the task as started.
    pub started: bool,
    /// If set, the node must stop the task for this reason.
    pub stop: Option<Reason>,
}

impl State {
    /// The cluster's id, once it is initialised.
    pub fn cluster(&self) -> Option<Id> {
        self.meta.cluster
    }

    /// Cluster-wide metadata.
    pub fn meta(&self) -> &MetaRecord {
        &self.meta
    }

    /// The encoding in which the cluster writes records.
    pub fn data_format(&self) -> crate::DataFormat {
        self.meta.data_format
    }

    /// Every job, oldest first; `rev()` for newest first.
    pub fn jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.values()
    }

    /// The jobs after `id`, oldest first. Used for pagination.
    pub fn jobs_after(&self, id: JobId) -> impl DoubleEndedIterator<Item = &Job> {
        use std::ops::Bound;
        self.jobs
            .range((Bound::Excluded(id), Bound::Unbounded))
            .map(|(_, j)| j)
    }

    /// The jobs before `id`. Use `rev()` to paginate newest first.
    pub fn jobs_before(&self, id: JobId) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.range(..id).map(|(_, j)| j)
    }

    /// A job by id.
    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.jobs.get(&id)
    }

    /// For a job that was cancelled by a failed dependency, returns the job at the root of the failure chain.
    pub fn root_failed_dependency(&self, id: JobId) -> Option<&Job> {
        let has_failed_dependency = |job: &Job| job.record.cancel == Some(Reason::DependencyFailed);
        let mut job = self
            .jobs
            .get(&id)
            .filter(|job| has_failed_dependency(job))?;
        while has_failed_dependency(job) {
            // The loop terminates because a dependency is always older than its dependent.
            let record = &job.record;
            let mut after = record.after.iter().filter_map(|id| self.jobs.get(id));
            job = after.find(|other| record.is_blocked_by(&other.record))?;
        }
        Some(job)
    }

    /// The time last passed to [`State::set_time`].
    pub fn time(&self) -> TimeMs {
        self.index.clock.now
    }

    /// Schedulable jobs with ready tasks or tasks that wait on nodes: highest priority first, then oldest.
    pub fn queue(&self) -> impl Iterator<Item = &Job> {
        self.index
            .queue
            .iter()
            .filter_map(|(_, id)| self.jobs.get(id))
    }

    /// The queued jobs, grouped by identical task requirements.
    pub fn queue_by_shape(&self) -> impl Iterator<Item = &BTreeSet<QueueKey>> {
        self.index.queue_by_shape.values()
    }

    /// The logical time at which a job of the namespace last released its final slot; 0 if none has.
    pub fn last_release_turn(&self, namespace: &prism_types::Name) -> u64 {
        self.index
            .clock
            .last_release_turn
            .get(namespace)
            .copied()
            .unwrap_or(0)
    }

    /// Whether a job is in the queue.
    pub fn is_queued(&self, job: &Job) -> bool {
        let entry = (Reverse(job.spec.priority), job.id());
        self.index.queue.contains(&entry)
    }

    /// How many preempted tasks of a job are still stopping on a node.
    pub fn preempting(&self, node: NodeId, job: JobId) -> u32 {
        let tasks = self
            .job(job)
            .and_then(|job| job.preempted.get(&self.node(node)?.record.no));
        tasks.map_or(0, |tasks| u32::try_from(tasks.len()).unwrap_or(u32::MAX))
    }

    /// One task.
    pub fn task(&self, job: JobId, index: u32) -> Option<TaskView> {
        let cell = self.jobs.get(&job)?.cell(index)?;
        Some(self.task_view(index, cell))
    }

    /// A job's tasks from number `from` on, in order.
    pub fn tasks(&self, job: JobId, from: u32) -> impl Iterator<Item = TaskView> + '_ {
        let cells = self
            .jobs
            .get(&job)
            .into_iter()
            .flat_map(move |j| j.cells(from));
        cells.map(|(index, cell)| self.task_view(index, cell))
    }

    fn task_view(&self, index: u32, cell: Cell) -> TaskView {
        TaskView {
            index,
            state: cell.state,
            reason: cell.reason,
            attempt: cell.attempt,
            failures: cell.failures.into(),
            losses: cell.losses.into(),
            node: cell.node().and_then(|no| self.node_id(no)),
            due: cell.due(),
        }
    }

    /// Every node, by id.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = &Node> {
        self.nodes.values()
    }

    /// A node by id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// A node by its compact number.
    pub fn node_by_no(&self, no: NodeNo) -> Option<&Node> {
        self.nodes.get(self.index.node_by_no.get(&no)?)
    }

    /// Resolves a compact node number to the node's ID.
    pub fn node_id(&self, no: NodeNo) -> Option<NodeId> {
        self.index.node_by_no.get(&no).copied()
    }

    /// A node by id or name.
    ///
    /// # Errors
    /// Fails if no node matches. The message suggests the closest name.
    pub fn find_node(&self, text: &str) -> Result<&Node, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.nodes.get(&id));
        let by_name = || {
            let name = text.parse().ok()?;
            self.nodes.get(self.index.node_by_name.get(&name)?)
        };
        by_id.or_else(by_name).ok_or_else(|| {
            not_found(
                "node",
                text,
                self.index.node_by_name.keys().map(|n| n.as_str()),
            )
        })
    }

    /// Every token, oldest first.
    pub fn tokens(&self) -> impl DoubleEndedIterator<Item = &TokenRecord> {
        self.tokens.values()
    }

    /// Whether a response is cached for this idempotency key.
    pub fn has_key(&self, key: &str) -> bool {
        self.keys.contains_key(key)
    }

    /// A token by id.
    pub fn token(&self, id: TokenId) -> Option<&TokenRecord> {
        self.tokens.get(&id)
    }

    /// The token with this SHA-256 of its secret, if it is valid at `now`.
    pub fn token_by_hash(&self, hash: &[u8; 32], now: TimeMs) -> Option<&TokenRecord> {
        let token = self.tokens.get(self.index.token_by_hash.get(hash)?)?;
        let expired = token.expires.is_some_and(|at| at <= now);
        (!expired).then_some(token)
    }

    /// Every join token, oldest first.
    pub fn join_tokens(&self) -> impl DoubleEndedIterator<Item = &JoinTokenRecord> {
        self.join_tokens.values()
    }

    /// Every member, oldest first.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = &MemberRecord> {
        self.members.values()
    }

    /// Every server, oldest first.
    pub fn servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.values().filter(|s| !s.gone)
    }

    /// Servers that were removed.
    pub fn removed_servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.values().filter(|s| s.gone)
    }

    /// A server by id, including removed servers.
    pub fn server(&self, id: NodeId) -> Option<&ServerRecord> {
        self.servers.get(&id)
    }

    /// A member by id.
    pub fn member(&self, id: NodeId) -> Option<&MemberRecord> {
        self.members.get(&id)
    }

    /// All entries of the deny list.
    pub fn denied(&self) -> impl Iterator<Item = &DeniedRecord> {
        self.denied.values()
    }

    /// Whether a node or certificate is on the deny list.
    pub fn is_denied(&self, target: &crate::DenyTarget) -> bool {
        self.denied.contains_key(target)
    }

    /// The gossip encryption keys, once they exist.
    pub fn gossip(&self) -> Option<&GossipRecord> {
        self.gossip.as_ref()
    }

    /// The cached response for an idempotency key.
    pub fn key(&self, key: &str) -> Option<&KeyRecord> {
        self.keys.get(key)
    }

    /// A lower bound on the time of the latest decision. A new leader's clock must not start
    /// earlier, or retries and leases would be delayed by its lag behind the previous leader.
    pub fn latest_time(&self) -> TimeMs {
        let jobs = self.jobs.values().map(|j| {
            let r = &j.record;
            let times = [Some(r.created), r.started, r.finished];
            times.into_iter().flatten().max().unwrap_or_default()
        });
        let nodes = self.nodes.values().map(|n| n.record.since);
        let instances = self.instances.values().map(|s| {
            let times = [Some(s.created), s.finished];
            times.into_iter().flatten().max().unwrap_or_default()
        });
        // A timer was set no earlier than its due time minus its maximum delay.
        let keys = self.index.key_timer.last();
        let keys = keys.map(|(at, _)| subtract(*at, crate::decide::IDEMPOTENCY_KEY_TTL));
        let due = self.index.retry_timers.iter().map(|(at, job, _)| {
            let spec = self.jobs.get(job).map(|j| j.spec.backoff);
            let longest = spec.map_or(Millis(0), |b| crate::jobs::backoff::max_delay(&b));
            subtract(*at, longest)
        });
        let timestamps = jobs
            .chain(nodes)
            .chain(instances)
            .chain(self.workloads().map(|w| w.updated))
            .chain(keys)
            .chain(due);
        timestamps.max().unwrap_or_default()
    }

    /// The minimum timestamp for new IDs, so that they sort in creation order even if a clock went backwards.
    pub fn latest_id_time(&self) -> TimeMs {
        let job = self.jobs.keys().next_back().map(|id| id.0);
        let instance = self.instances.keys().next_back().map(|id| id.0);
        let ids = job
            .into_iter()
            .chain(instance)
            .chain(self.workloads.keys().next_back().map(|id| id.0))
            .chain(self.removed.keys().next_back().copied())
            .map(|id| TimeMs(id.unix_ms()));
        let namespaces = self.namespaces.0.values().map(|space| space.created);
        let reopened = self
            .jobs
            .values()
            .filter_map(|job| Some(job.sweep()?.record.reopened));
        ids.chain(namespaces)
            .chain(reopened)
            .max()
            .unwrap_or_default()
            .after(Millis(1))
    }

    /// The earliest timer, at which [`crate::Command::Tick`] next has work to do.
    pub fn next_timer(&self) -> Option<TimeMs> {
        let i = &self.index;
        let due = i.retry_timers.first().map(|(at, ..)| *at);
        let instance = i.instances.timers.first().map(|(at, _)| *at);
        let key = i.key_timer.first().map(|(at, _)| *at);
        let join = i.join_token_timer.first().map(|(at, _)| *at);
        let draining = i.draining.iter().filter_map(|id| self.nodes.get(id));
        let drain = crate::cluster::decide::drain::next_due(self, draining);
        let budget = i.budgets.first().map(|(at, _)| *at);
        let agent = self.agents.next_timer();
        [due, budget, instance, key, join, drain, agent]
            .into_iter()
            .flatten()
            .min()
    }

    /// The work that a node should be running. A worker session starts by reconciling with it.
    pub fn desired_for(&self, id: NodeId) -> DesiredWork {
        let Some(node) = self.nodes.get(&id) else {
            return DesiredWork::default();
        };
        let no = node.record.no;
        let phase = node.record.drain.map(|drain| drain.phase);
        let drained = (phase == Some(DrainStage::Stopping)).then_some(Reason::Cancelled);
        let jobs = node.jobs.iter().filter_map(|id| self.jobs.get(id));
        let jobs = jobs.map(|job| DesiredJob {
            job: job.id(),
            slots: job.lanes_on(no),
            recall: job.record.paused || node.record.cordoned || job.preempted.contains_key(&no),
            tasks: job
                .tasks_on(no)
                .filter_map(|i| desired_task(job, i, drained))
                .collect(),
        });
        DesiredWork {
            jobs: jobs.collect(),
            instances: node.instances.iter().copied().collect(),
        }
    }
}

fn subtract(at: TimeMs, by: Millis) -> TimeMs {
    TimeMs(at.0.saturating_sub(by.0))
}

fn desired_task(job: &Job, index: u32, drained: Option<Reason>) -> Option<DesiredTask> {
    let cell = job.cell(index)?;
    Some(DesiredTask {
        index,
        attempt: cell.attempt,
        started: cell.state == TaskState::Running,
        stop: job
            .stop_reason(index)
            .or(drained)
            .or(cell.is_preempted().then_some(Reason::Cancelled)),
    })
}

/// Builds a not-found rejection that suggests the closest known name.
pub(crate) fn not_found<'a>(
    kind: &str,
    text: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Rejection {
    let text: String = text.chars().take(80).collect();
    let hint = match nearest(&text, known) {
        Some(near) => format!("; did you mean {near}"),
        None => String::new(),
    };
    Rejection::new(
        Reason::NotFound,
        format!("there is no {kind} {text:?}{hint}"),
    )
}

/// All files uploaded with a job.
pub fn files_of(spec: &JobSpec) -> impl Iterator<Item = &FileSpec> {
    let sweep = spec.sweep();
    let runners = sweep.into_iter().flat_map(|s| &s.runners);
    let aggregate = sweep.and_then(|s| s.aggregate.as_ref());
    spec.files
        .iter()
        .chain(runners.flat_map(|r| &r.files))
        .chain(aggregate.into_iter().flat_map(|a| &a.files))
}
