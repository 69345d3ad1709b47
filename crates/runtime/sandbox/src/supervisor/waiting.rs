//! Queues launches that wait for startup capacity or a job's concurrency slot. The daemon sends
//! tasks early, and some are prepared up to exec so that they start as soon as a slot is free.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use prism_runtime::Launch;
use prism_types::{JobId, RunId};

/// Queued tasks count as stuck if none of their job's slots is freed for this long.
const STUCK_AFTER: Duration = Duration::from_millis(500);

/// Minimum pipe capacity in bytes, which applies once a user has exhausted the pipe buffer quota.
const PIPE_CAPACITY_MIN: u64 = 4 << 10;

/// A job whose sandboxes could not be reused gets another attempt after this many tasks.
const REUSE_RETRY_TASKS: u32 = 64;

/// One job's concurrency slots and queued tasks.
#[derive(Debug, Default)]
struct JobSlots {
    width: u32,
    /// Number of slots occupied by ready or active tasks.
    occupied: u32,
    waiting: VecDeque<Launch>,
    /// Tasks that are being prepared or are held just before exec, in order.
    held: VecDeque<RunId>,
    /// When the queued tasks become stuck, unless a slot is freed first.
    stuck: Option<Instant>,
    /// Whether any task has printed enough to possibly fill its pipe.
    may_fill_pipes: bool,
    /// Number of reusable sandboxes built, minus the number of reuses.
    not_reused: u32,
    finished: u32,
}

impl JobSlots {
    fn awaiting_slot(&self) -> impl Iterator<Item = &RunId> {
        self.held
            .iter()
            .chain(self.waiting.iter().map(|launch| &launch.id))
    }

    fn may_hold(&self) -> bool {
        !self.waiting.is_empty() && self.held.len() < self.width as usize
    }
}

/// Launches that were accepted but have not started, in order.
#[derive(Debug, Default)]
pub struct LaunchQueue {
    ready: VecDeque<Launch>,
    slots: HashMap<JobId, JobSlots>,
    ids: HashSet<RunId>,
    /// Number of tasks held before exec. At most `held_max`.
    held: usize,
    held_max: usize,
    /// Held tasks that now have a slot and may exec.
    released: Vec<RunId>,
}

/// The job whose concurrency limit applies to a launch, if any.
fn job_of(launch: &Launch) -> Option<JobId> {
    (launch.lanes > 0)
        .then(|| launch.id.as_task().map(|task| task.job))
        .flatten()
}

/// Removes the given launches from `queue`, preserving the order of the rest.
fn extract(queue: &mut VecDeque<Launch>, to_remove: &HashSet<&RunId>) -> Vec<Launch> {
    let (out, retained): (Vec<_>, Vec<_>) = std::mem::take(queue)
        .into_iter()
        .partition(|l| to_remove.contains(&l.id));
    queue.extend(retained);
    out
}

impl LaunchQueue {
    /// Creates an empty queue that holds at most `held_max` tasks before exec.
    pub fn new(held_max: usize) -> Self {
        Self {
            held_max,
            ..Self::default()
        }
    }

    /// Appends a launch.
    pub fn push(&mut self, launch: Launch) {
        self.ids.insert(launch.id.clone());
        let Some(job) = job_of(&launch) else {
            self.ready.push_back(launch);
            return;
        };
        let slots = self.slots.entry(job).or_default();
        slots.width = launch.lanes;
        slots.waiting.push_back(launch);
        self.refill(job);
    }

    /// Returns the next launch to prepare, and whether to hold it before exec. A task that is not
    /// held occupies a slot until [`LaunchQueue::finish`].
    pub fn pop(&mut self) -> Option<(Launch, bool)> {
        if let Some(launch) = self.ready.pop_front() {
            self.ids.remove(&launch.id);
            return Some((launch, false));
        }
        if self.held >= self.held_max {
            return None;
        }
        let slots = self.slots.values_mut().find(|slots| slots.may_hold())?;
        let launch = slots.waiting.pop_front()?;
        slots.held.push_back(launch.id.clone());
        self.held += 1;
        self.ids.remove(&launch.id);
        Some((launch, true))
    }

    /// Undoes [`LaunchQueue::pop`] for a launch that could not start, putting it first again.
    pub fn put_back(&mut self, launch: Launch, held: bool) {
        self.ids.insert(launch.id.clone());
        let slots = job_of(&launch).and_then(|job| self.slots.get_mut(&job));
        match slots.filter(|_| held) {
            Some(slots) => {
                slots.held.retain(|id| *id != launch.id);
                self.held -= 1;
                slots.waiting.push_front(launch);
            }
            None => self.ready.push_front(launch),
        }
    }

    /// Requeues a launch at the front after its failed attempt has finished.
    pub fn push_first(&mut self, launch: Launch) {
        self.ids.insert(launch.id.clone());
        let Some(job) = job_of(&launch) else {
            self.ready.push_front(launch);
            return;
        };
        let slots = self.slots.entry(job).or_default();
        slots.width = launch.lanes;
        slots.waiting.push_front(launch);
        self.refill(job);
    }

    /// The launches that are not prepared yet.
    pub fn launches_mut(&mut self) -> impl Iterator<Item = &mut Launch> {
        let waiting = self.slots.values_mut().flat_map(|slots| &mut slots.waiting);
        self.ready.iter_mut().chain(waiting)
    }

    /// Takes the held tasks that have been given a slot.
    pub fn take_released(&mut self) -> Vec<RunId> {
        std::mem::take(&mut self.released)
    }

    fn slots_of(&self, id: &RunId) -> Option<&JobSlots> {
        self.slots.get(&id.as_task()?.job)
    }

    /// Number of tasks in the same job that are waiting for a slot, including held ones.
    pub fn backlog_len(&self, id: &RunId) -> usize {
        self.slots_of(id)
            .map_or(0, |slots| slots.waiting.len() + slots.held.len())
    }

    /// The queued tasks of a task's job that are not prepared yet, in order.
    pub fn waiting_behind(&self, id: &RunId) -> impl Iterator<Item = &Launch> {
        self.slots_of(id)
            .into_iter()
            .flat_map(|slots| &slots.waiting)
    }

    /// Whether tasks of its job may fill their pipes.
    pub fn may_fill_pipes(&self, id: &RunId) -> bool {
        self.slots_of(id).is_none_or(|slots| slots.may_fill_pipes)
    }

    /// Records a finished task's duration and the size of its largest stream. After a long task,
    /// the queued ones count as stuck even if slots are freed regularly.
    pub fn record_finished(&mut self, id: &RunId, took: Duration, bytes: u64) {
        if let Some(slots) = id.as_task().and_then(|task| self.slots.get_mut(&task.job)) {
            slots.finished = slots.finished.wrapping_add(1);
            if slots.finished.is_multiple_of(REUSE_RETRY_TASKS) {
                slots.not_reused = slots.not_reused.saturating_sub(1);
            }
            slots.may_fill_pipes |= bytes >= PIPE_CAPACITY_MIN;
            if took > STUCK_AFTER {
                slots.stuck = slots.stuck.map(|_| Instant::now());
            }
        }
    }

    /// Whether to pay the extra cost of building a reusable sandbox for a task. True if more tasks
    /// are queued, unless the job's sandboxes keep failing to be reused.
    pub fn should_build_reusable(&mut self, id: &RunId) -> bool {
        let slots = id.as_task().and_then(|task| self.slots.get_mut(&task.job));
        let is_worthwhile = |slots: &&mut JobSlots| {
            !slots.waiting.is_empty() && slots.not_reused < slots.width.saturating_mul(3)
        };
        slots
            .filter(is_worthwhile)
            .map(|slots| slots.not_reused += 1)
            .is_some()
    }

    /// Records that a task has reused a sandbox.
    pub fn record_reuse(&mut self, id: &RunId) {
        if let Some(slots) = id.as_task().and_then(|task| self.slots.get_mut(&task.job)) {
            slots.not_reused = slots.not_reused.saturating_sub(1);
        }
    }

    /// Number of tasks held before exec.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Frees the slot of a finished run, or removes it from the held tasks.
    pub fn finish(&mut self, id: &RunId) {
        let Some(job) = id.as_task().map(|task| task.job) else {
            return;
        };
        let Some(slots) = self.slots.get_mut(&job) else {
            return;
        };
        if let Some(at) = slots.held.iter().position(|held| held == id) {
            slots.held.remove(at);
            self.held -= 1;
        } else {
            slots.occupied = slots.occupied.saturating_sub(1);
        }
        self.refill(job);
    }

    fn refill(&mut self, job: JobId) {
        let Some(slots) = self.slots.get_mut(&job) else {
            return;
        };
        while slots.occupied < slots.width {
            slots.stuck = None;
            if let Some(first) = slots.held.pop_front() {
                slots.occupied += 1;
                self.held -= 1;
                self.released.push(first);
                continue;
            }
            let Some(next) = slots.waiting.pop_front() else {
                break;
            };
            slots.occupied += 1;
            self.ready.push_back(next);
        }
        if !slots.waiting.is_empty() || !slots.held.is_empty() {
            slots
                .stuck
                .get_or_insert_with(|| Instant::now() + STUCK_AFTER);
        } else if slots.occupied == 0 {
            self.slots.remove(&job);
        }
    }

    /// The earliest time at which a job's queued tasks become stuck.
    pub fn stuck_at(&self) -> Option<Instant> {
        self.slots.values().filter_map(|slots| slots.stuck).min()
    }

    /// Returns the queued and held tasks that have become stuck since the last call.
    pub fn stuck(&mut self, now: Instant) -> Vec<RunId> {
        let mut out = Vec::new();
        for slots in self.slots.values_mut() {
            if slots.stuck.take_if(|at| *at <= now).is_some() {
                out.extend(slots.awaiting_slot().cloned());
            }
        }
        out
    }

    /// The subset of `ids` that is waiting for a slot, including held tasks.
    pub fn awaiting_slot(&self, ids: &[RunId]) -> Vec<RunId> {
        let wanted: HashSet<&RunId> = ids.iter().collect();
        let all = self.slots.values().flat_map(JobSlots::awaiting_slot);
        all.filter(|id| wanted.contains(id)).cloned().collect()
    }

    /// Removes and returns the given launches.
    pub fn remove(&mut self, ids: &[RunId]) -> Vec<Launch> {
        let to_remove: HashSet<&RunId> = ids.iter().filter(|id| self.ids.contains(*id)).collect();
        if to_remove.is_empty() {
            return Vec::new();
        }
        let mut out = extract(&mut self.ready, &to_remove);
        let freed: Vec<RunId> = out
            .iter()
            .filter(|l| job_of(l).is_some())
            .map(|l| l.id.clone())
            .collect();
        for slots in self.slots.values_mut() {
            out.extend(extract(&mut slots.waiting, &to_remove));
        }
        for id in &freed {
            self.finish(id);
        }
        self.slots.retain(|_, slots| {
            slots.occupied > 0 || !slots.waiting.is_empty() || !slots.held.is_empty()
        });
        for launch in &out {
            self.ids.remove(&launch.id);
        }
        out
    }

    /// Whether a launch is queued.
    pub fn contains(&self, id: &RunId) -> bool {
        self.ids.contains(id)
    }

    /// Whether [`LaunchQueue::pop`] would return a launch.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
            || self.held < self.held_max && self.slots.values().any(JobSlots::may_hold)
    }

    /// Whether no launch is queued.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Number of queued launches.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Iterates over the queued launches.
    pub fn iter(&self) -> impl Iterator<Item = &Launch> {
        let waiting = self.slots.values().flat_map(|slots| &slots.waiting);
        self.ready.iter().chain(waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prism_runtime::{Image, Isolation, Limits, Scratch};
    use prism_types::{Bytes, MilliCpu, TaskRef};

    fn task(index: u32, slots: u32) -> Launch {
        let job = JobId::new(1, 1);
        Launch {
            id: RunId::task(TaskRef {
                job,
                index,
                attempt: 1,
            }),
            isolation: Isolation::Plain,
            image: Image::Host,
            layers: Vec::new(),
            volumes: Vec::new(),
            devices: Vec::new(),
            network: None,
            service: None,
            scratch: Scratch::Memory { bytes: Bytes(0) },
            program: None,
            files: Vec::new(),
            limits: Limits {
                cpu: MilliCpu(0),
                memory: Bytes(0),
                memory_reserved: None,
                pids: 1,
                nofile: 1,
                io_bytes_per_s: 0,
                timeout: None,
                log_bytes: 0,
            },
            workload: None,
            hostname: String::new(),
            logs: "/".into(),
            lanes: slots,
            forbids_setuid: false,
            reuses_scratch: false,
            monitor: None,
            lease: None,
        }
    }

    fn next(queue: &mut LaunchQueue) -> Launch {
        let (launch, held) = queue.pop().unwrap();
        assert!(!held);
        launch
    }

    #[test]
    fn held_tasks_are_released_in_order_as_slots_free_up() {
        let mut queue = LaunchQueue::new(2);
        (0..5).for_each(|i| queue.push(task(i, 1)));
        let first = next(&mut queue);
        let (second, held) = queue.pop().unwrap();
        assert!(held && second.id == task(1, 1).id);
        // A job holds at most as many tasks as it has slots.
        assert!(queue.pop().is_none() && !queue.is_ready() && queue.take_released().is_empty());
        queue.finish(&first.id);
        assert_eq!(queue.take_released(), [task(1, 1).id]);
        assert_eq!(queue.pop().unwrap().0.id, task(2, 1).id);
        // The death of a held task does not free a slot.
        queue.finish(&task(2, 1).id);
        assert!(queue.take_released().is_empty() && queue.held() == 0);
        assert_eq!(queue.pop().unwrap().0.id, task(3, 1).id);
        queue.finish(&task(1, 1).id);
        assert_eq!(queue.take_released(), [task(3, 1).id]);
        queue.finish(&task(3, 1).id);
        assert_eq!(
            next(&mut queue).id,
            task(4, 1).id,
            "a free lane needs no holding"
        );
        queue.finish(&task(4, 1).id);
        assert!(queue.is_empty() && queue.slots.is_empty());
    }

    #[test]
    fn a_job_stays_within_its_concurrency_limit() {
        let mut queue = LaunchQueue::default();
        (0..4).for_each(|i| queue.push(task(i, 2)));
        let (a, b) = (next(&mut queue), next(&mut queue));
        assert!(queue.pop().is_none() && !queue.is_ready() && queue.len() == 2);
        queue.finish(&b.id);
        assert_eq!(next(&mut queue).id, task(2, 2).id, "in order");
        queue.finish(&a.id);
        assert_eq!(next(&mut queue).id, task(3, 2).id);
        queue.finish(&task(2, 2).id);
        queue.finish(&task(3, 2).id);
        assert!(
            queue.is_empty() && queue.slots.is_empty(),
            "nothing is kept of a job that is over"
        );
    }

    #[test]
    fn removing_a_task_frees_its_slot() {
        let mut queue = LaunchQueue::default();
        (0..4).for_each(|i| queue.push(task(i, 1)));
        let out = queue.remove(&[task(0, 1).id, task(2, 1).id, task(9, 1).id]);
        assert_eq!(out.len(), 2);
        assert_eq!(next(&mut queue).id, task(1, 1).id);
        assert!(queue.pop().is_none(), "one lane");
        queue.finish(&task(1, 1).id);
        assert_eq!(next(&mut queue).id, task(3, 1).id);
        assert!(queue.is_empty());
    }

    #[test]
    fn without_a_concurrency_limit_all_tasks_are_ready() {
        let mut queue = LaunchQueue::default();
        (0..3).for_each(|i| queue.push(task(i, 0)));
        assert_eq!(std::iter::from_fn(|| queue.pop()).count(), 3);
        queue.finish(&task(0, 0).id);
        assert!(queue.is_empty());
    }

    #[test]
    fn the_latest_concurrency_limit_applies() {
        let mut queue = LaunchQueue::default();
        queue.push(task(0, 1));
        queue.push(task(1, 1));
        queue.push(task(2, 3));
        assert_eq!(std::iter::from_fn(|| queue.pop()).count(), 3);
    }
}
