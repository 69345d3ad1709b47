//! Read-only queries that span several areas.

use prism_types::{
    InstanceId, JobId, Millis, NodeId, Reason, Rejection, TaskRef, TaskState, TimeMs, nearest,
};

use crate::{DrainStage, Job, State};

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
    /// The time last passed to [`State::set_time`].
    pub fn time(&self) -> TimeMs {
        self.index.clock.now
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
        let keys = self.index.cluster.key_timer.last();
        let keys = keys.map(|(at, _)| subtract(*at, crate::decide::IDEMPOTENCY_KEY_TTL));
        let due = self.index.jobs.retry_timers.iter().map(|(at, job, _)| {
            let spec = self.jobs.get(job).map(|j| j.spec.backoff);
            let longest = spec.map_or(Millis(0), |b| crate::jobs::backoff::max_delay(&b));
            subtract(*at, longest)
        });
        let timestamps = jobs
            .chain(self.latest_cold_job_time())
            .chain(nodes)
            .chain(instances)
            .chain(self.workloads().map(|w| w.updated))
            .chain(keys)
            .chain(due);
        timestamps.max().unwrap_or_default()
    }

    /// The minimum timestamp for new IDs, so that they sort in creation order even if a clock went backwards.
    pub fn latest_id_time(&self) -> TimeMs {
        let job = self.jobs().next_back().map(|job| job.id().0);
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
            .chain(self.latest_cold_reopening())
            .max()
            .unwrap_or_default()
            .after(Millis(1))
    }

    /// The earliest timer, at which [`crate::ClusterCommand::Tick`] next has work to do.
    pub fn next_timer(&self) -> Option<TimeMs> {
        let i = &self.index;
        let due = i.jobs.retry_timers.first().map(|(at, ..)| *at);
        let instance = i.instances.timers.first().map(|(at, _)| *at);
        let key = i.cluster.key_timer.first().map(|(at, _)| *at);
        let join = i.access.join_token_timer.first().map(|(at, _)| *at);
        let draining = i
            .cluster
            .draining
            .iter()
            .filter_map(|id| self.nodes.get(id));
        let drain = crate::cluster::decide::drain::next_due(self, draining);
        let budget = i.jobs.budgets.first().map(|(at, _)| *at);
        let agent = self.agents.next_timer();
        let renewal = self.allowances.timers.first().map(|(at, _)| *at);
        [renewal, due, budget, instance, key, join, drain, agent]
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
            slots: job.slots_on(no),
            recall: job.record.paused
                || job.exceeds_concurrency()
                || node.record.cordoned
                || job.preempted.contains_key(&no),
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
