//! The order and grouping of queued jobs.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;

use prism_types::{JobId, Name, Resources};

use crate::cluster::stage_fit::saves_stage_outputs;
use crate::{Job, State};

/// A job's sort key in the queue: highest priority first, then oldest.
pub type QueueKey = (Reverse<i32>, JobId);

/// The node requirements of a job's tasks. Jobs with the same shape fit the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskShape {
    /// Included so that a job never queues behind another namespace's jobs.
    namespace: Name,
    resources: Resources,
    image: prism_spec::ImageRef,
    isolation: prism_spec::IsolationSpec,
    single_instance: bool,
    mounts_host_dirs: bool,
    is_staged: bool,
    constraints: Vec<prism_spec::Constraint>,
    preempt: bool,
    restricts_nodes: bool,
    uses_bucket: bool,
    needs_format_5: bool,
    pools: prism_spec::NameFilter,
    has_local_secrets: bool,
    uses_services: bool,
    verify: bool,
    /// The timeout affects scheduling only on pool nodes, which have a limited lifetime.
    timeout_on_pools: Option<prism_types::Millis>,
    /// Makes the shape unique to one job, for example if it has separate aggregate resources or
    /// uses volumes, ports or devices.
    unique_job: Option<JobId>,
}

impl TaskShape {
    pub(crate) fn of(job: &Job) -> Self {
        let spec = &job.spec;
        let uses_pools = !spec.attached.offload.pools.is_empty();
        Self {
            namespace: spec.namespace.clone(),
            resources: spec.resources,
            image: spec.image.clone(),
            isolation: spec.isolation,
            single_instance: spec.single_instance,
            mounts_host_dirs: !spec.volumes.is_empty(),
            is_staged: spec.needs_staging(),
            constraints: spec.attached.placement.constraints.clone(),
            preempt: spec.attached.placement.preempt,
            uses_bucket: !spec.attached.inputs.is_empty(),
            needs_format_5: spec.attached.needs_format_5()
                || spec.project.needs_format_5()
                || saves_stage_outputs(spec),
            pools: spec.attached.offload.pools.clone(),
            has_local_secrets: uses_pools && spec.attached.has_local_secrets(),
            uses_services: uses_pools && !spec.attached.services.is_empty(),
            verify: spec.attached.verify,
            timeout_on_pools: spec.timeout.filter(|_| uses_pools),
            restricts_nodes: spec.attached.restricts_nodes(),
            unique_job: (spec.aggregate_resources.is_some()
                || !spec.attached.volumes.is_empty()
                || !spec.attached.publish.is_empty()
                || !spec.attached.devices.is_empty())
            .then(|| job.id()),
        }
    }
}

impl State {
    /// Updates the job's entries in the scheduling queue and the deadline timers.
    pub(super) fn requeue(&mut self, id: JobId) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let deadline = job.deadline();
        if let Some(old) = std::mem::replace(&mut job.budget_timer, deadline) {
            self.index.jobs.budgets.remove(&(old, id));
        }
        self.index.jobs.budgets.extend(deadline.map(|at| (at, id)));
        let queued = job.needs_capacity();
        self.set_queued(id, queued);
    }

    pub(super) fn set_queued(&mut self, id: JobId, queued: bool) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let entry = (Reverse(job.spec.priority), id);
        // Most changes do not affect whether the job is queued.
        if queued == self.index.jobs.queue.contains(&entry) {
            return;
        }
        let same_shape = self.index.jobs.queue_by_shape.entry(TaskShape::of(job));
        if queued {
            self.index.clock.turns += 1;
            job.stats.ticket = self.index.clock.turns;
            job.stats.waits_since = self.index.clock.now;
            self.index.jobs.queue.insert(entry);
            same_shape.or_default().insert(entry);
        } else {
            self.index.jobs.queue.remove(&entry);
            if let Entry::Occupied(mut same_shape) = same_shape {
                same_shape.get_mut().remove(&entry);
                if same_shape.get().is_empty() {
                    same_shape.remove();
                }
            }
        }
    }
}
