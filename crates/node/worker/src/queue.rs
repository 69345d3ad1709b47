//! The node's task queue, a pure state machine driven by the session loop. The control plane grants
//! each job a number of concurrency slots. Queued tasks hide the round trip to the leader, so the
//! target queue length follows measured throughput.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_protocol::AssignedTask;
use prism_types::{JobId, Millis, TaskRef};

/// Minimum target queue length, used until task durations are known.
pub const TARGET_MIN: u32 = 16;
/// Maximum target queue length.
const TARGET_MAX: u32 = 16_384;
/// The queue should hold this many seconds of work.
const TARGET_SECONDS: f64 = 0.5;
/// How much work the runtime receives beyond its free slots. Short tasks then run back to back
/// without a round trip, and long tasks are never sent ahead.
const LOOKAHEAD: Millis = Millis(250);
/// Maximum number of one job's tasks that the runtime receives beyond its free slots.
const LOOKAHEAD_TASKS_MAX: usize = 64;

#[derive(Debug, Default)]
struct JobQueue {
    slots: u32,
    running: BTreeSet<TaskRef>,
    waiting: VecDeque<AssignedTask>,
    /// Moving average of recent task durations. `short_streak` counts consecutive short tasks.
    mean_duration: Millis,
    short_streak: usize,
}

impl JobQueue {
    /// How many tasks to send ahead. Capped by the number seen to be short, because the first tasks
    /// of a list may be unusually quick.
    fn ahead(&self) -> usize {
        let per_slot = (LOOKAHEAD.0 / self.mean_duration.0.max(1)) as usize;
        let all = per_slot * self.slots as usize;
        all.min(self.short_streak).min(LOOKAHEAD_TASKS_MAX)
    }
}

/// Which of a job's tasks may be sent to the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayStart {
    /// None for now.
    Nothing,
    /// Enough to fill the job's free slots.
    FillSlots,
    /// Additional ones too, which the runtime starts as slots become free.
    SendAhead,
}

/// The node's queue.
#[derive(Debug, Default)]
pub struct Queue {
    jobs: BTreeMap<JobId, JobQueue>,
    waiting: u32,
    running: u32,
    finished: u32,
    /// Smoothed number of tasks finished per second.
    rate: f64,
}

impl Queue {
    /// Queues tasks and sets their job's number of concurrency slots.
    pub fn assign(&mut self, job: JobId, slots: u32, tasks: Vec<AssignedTask>) {
        // The job's last task here may have finished while a change of slots was on its way.
        if tasks.is_empty() && !self.contains(job) {
            return;
        }
        self.waiting += u32::try_from(tasks.len()).unwrap_or(u32::MAX);
        let q = self.jobs.entry(job).or_default();
        q.slots = slots;
        q.waiting.extend(tasks);
    }

    /// Adopts a running task that was found after a restart.
    pub(crate) fn adopt(&mut self, task: TaskRef) {
        if self.jobs.entry(task.job).or_default().running.insert(task) {
            self.running += 1;
        }
    }

    /// Takes up to `limit` tasks to send to the runtime, each with its job's slot count. They count
    /// as running from now on. Tasks of jobs that may not start stay queued.
    pub fn take_startable(
        &mut self,
        limit: usize,
        may_start: impl Fn(&JobId) -> MayStart,
    ) -> Vec<(JobId, AssignedTask, u32)> {
        let mut out = Vec::new();
        for (job, q) in &mut self.jobs {
            if q.waiting.is_empty() {
                continue;
            }
            let ahead = match may_start(job) {
                MayStart::Nothing => continue,
                MayStart::SendAhead => q.ahead(),
                MayStart::FillSlots => 0,
            };
            let capacity = if q.slots == 0 {
                0
            } else {
                q.slots as usize + ahead
            };
            // Refill only when half of the lookahead is used, so that each message carries several tasks.
            let full = q.running.len() + ahead / 2 > capacity;
            if full && q.running.len() >= q.slots as usize {
                continue;
            }
            while out.len() < limit && q.running.len() < capacity {
                let Some(task) = q.waiting.pop_front() else {
                    break;
                };
                q.running.insert(TaskRef {
                    job: *job,
                    index: task.index,
                    attempt: task.attempt,
                });
                out.push((*job, task, q.slots));
            }
        }
        let n = u32::try_from(out.len()).unwrap_or(u32::MAX);
        self.waiting -= n;
        self.running += n;
        out
    }

    /// Records the duration of one of a job's tasks.
    pub fn record_duration(&mut self, job: JobId, wall: Millis) {
        let Some(q) = self.jobs.get_mut(&job) else {
            return;
        };
        q.mean_duration = match q.short_streak {
            0 => wall,
            _ => Millis((3 * q.mean_duration.0 + wall.0) / 4),
        };
        q.short_streak = if wall <= LOOKAHEAD {
            q.short_streak + 1
        } else {
            0
        };
    }

    /// Marks a running task as finished. Returns false if it was not running.
    pub fn finish(&mut self, task: TaskRef) -> bool {
        let known = self.remove_running(task);
        self.finished += u32::from(known);
        known
    }

    /// Removes a task that was sent ahead and that the runtime has returned. Returns false if it is unknown.
    pub(crate) fn returned(&mut self, task: TaskRef) -> bool {
        if let Some(q) = self.jobs.get_mut(&task.job) {
            q.short_streak = 0;
        }
        self.remove_running(task)
    }

    fn remove_running(&mut self, task: TaskRef) -> bool {
        let Some(q) = self.jobs.get_mut(&task.job) else {
            return false;
        };
        let known = q.running.remove(&task);
        if q.running.is_empty() && q.waiting.is_empty() {
            self.jobs.remove(&task.job);
        }
        self.running -= u32::from(known);
        known
    }

    /// Removes a task that has not started. Returns false if it is not queued.
    pub fn withdraw(&mut self, task: TaskRef) -> bool {
        let Some(q) = self.jobs.get_mut(&task.job) else {
            return false;
        };
        let at = q
            .waiting
            .iter()
            .position(|t| t.index == task.index && t.attempt == task.attempt);
        if let Some(at) = at {
            q.waiting.remove(at);
            self.waiting -= 1;
        }
        if q.running.is_empty() && q.waiting.is_empty() {
            self.jobs.remove(&task.job);
        }
        at.is_some()
    }

    /// Removes and returns all of a job's tasks that have not started.
    pub(crate) fn recall(&mut self, job: JobId) -> Vec<TaskRef> {
        let Some(q) = self.jobs.get_mut(&job) else {
            return Vec::new();
        };
        let out: Vec<TaskRef> = q
            .waiting
            .drain(..)
            .map(|t| TaskRef {
                job,
                index: t.index,
                attempt: t.attempt,
            })
            .collect();
        self.waiting -= u32::try_from(out.len()).unwrap_or(u32::MAX);
        if q.running.is_empty() {
            self.jobs.remove(&job);
        }
        out
    }

    /// The running tasks.
    pub(crate) fn running(&self) -> impl Iterator<Item = TaskRef> {
        self.jobs.values().flat_map(|q| q.running.iter().copied())
    }

    /// The queued tasks.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = TaskRef> {
        self.jobs.iter().flat_map(|(job, q)| {
            q.waiting.iter().map(|t| TaskRef {
                job: *job,
                index: t.index,
                attempt: t.attempt,
            })
        })
    }

    /// Whether a task runs here.
    pub(crate) fn is_running(&self, task: TaskRef) -> bool {
        self.jobs
            .get(&task.job)
            .is_some_and(|q| q.running.contains(&task))
    }

    /// Whether any job in the queue satisfies `predicate`.
    pub(crate) fn any(&self, predicate: impl Fn(&JobId) -> bool) -> bool {
        self.jobs.keys().any(predicate)
    }

    /// A job's number of concurrency slots, or 0 if it is not in the queue.
    pub(crate) fn slots(&self, job: JobId) -> u32 {
        self.jobs.get(&job).map_or(0, |q| q.slots)
    }

    /// Whether the job has queued or running tasks.
    pub fn contains(&self, job: JobId) -> bool {
        self.jobs.contains_key(&job)
    }

    /// The numbers of running and queued tasks.
    pub fn counts(&self) -> (u32, u32) {
        (self.running, self.waiting)
    }

    /// Whether enough work is queued that reports can be delayed and batched.
    pub(crate) fn has_backlog(&self) -> bool {
        self.waiting > 0 && self.waiting >= self.target() / 4
    }

    /// Updates the rate with the tasks that finished in the last `seconds`.
    pub fn update_rate(&mut self, seconds: f64) {
        if seconds <= 0.0 {
            return;
        }
        let current = f64::from(self.finished) / seconds;
        self.finished = 0;
        // Rise immediately and fall slowly, because an empty queue costs more than a long one.
        self.rate = if current > self.rate {
            current
        } else {
            0.8 * self.rate + 0.2 * current
        };
    }

    /// The target queue length.
    pub fn target(&self) -> u32 {
        let wanted = (self.rate * TARGET_SECONDS).min(f64::from(TARGET_MAX));
        (wanted as u32).max(TARGET_MIN)
    }
}
