//! The node's task queue, a pure state machine driven by the session loop. The control plane grants
//! each job a number of concurrency slots. Queued tasks hide the round trip to the leader, so the
//! target queue length follows measured throughput.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prism_protocol::AssignedTask;
use prism_types::{JobId, Millis, TaskRef};

/// Tasks wanted in the buffer before anything is known of their length.
pub const TARGET_MIN: u32 = 16;
/// Most tasks wanted in the buffer.
const TARGET_MAX: u32 = 16_384;
/// The buffer should last this long, seconds.
const TARGET_SECONDS: f64 = 0.5;
/// What the runtime is given ahead of free lanes should last this long: short tasks follow one another without a word
/// between, and long ones are not given ahead at all.
const AHEAD: Millis = Millis(250);
/// Most tasks that the runtime is given ahead of free lanes, of one job.
const AHEAD_MAX: usize = 64;

#[derive(Debug, Default)]
struct JobQueue {
    lanes: u32,
    running: BTreeSet<TaskRef>,
    waiting: VecDeque<AssignedTask>,
    /// How long its last tasks ran, on average, and how many in a row were short.
    took: Millis,
    short: usize,
}

impl JobQueue {
    /// How many to give ahead. Never more than were seen to be short: the first of a list may have had nothing to do.
    fn ahead(&self) -> usize {
        let each_lane = (AHEAD.0 / self.took.0.max(1)) as usize;
        let all = each_lane * self.lanes as usize;
        all.min(self.short).min(AHEAD_MAX)
    }
}

/// What of a job may be handed to the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayStart {
    /// Nothing now.
    Nothing,
    /// Tasks for its free lanes.
    FillLanes,
    /// More, which follow by themselves.
    GiveAhead,
}

/// The node's queue.
#[derive(Debug, Default)]
pub struct Queue {
    jobs: BTreeMap<JobId, JobQueue>,
    waiting: u32,
    running: u32,
    finished: u32,
    /// Finished per second, averaged.
    rate: f64,
}

impl Queue {
    /// Takes tasks in, and the number of lanes of their job.
    pub fn assign(&mut self, job: JobId, lanes: u32, tasks: Vec<AssignedTask>) {
        self.waiting += u32::try_from(tasks.len()).unwrap_or(u32::MAX);
        let q = self.jobs.entry(job).or_default();
        q.lanes = lanes;
        q.waiting.extend(tasks);
    }

    /// Takes in a task that runs already (found after a restart).
    pub(crate) fn adopt(&mut self, task: TaskRef) {
        if self.jobs.entry(task.job).or_default().running.insert(task) {
            self.running += 1;
        }
    }

    /// The tasks to hand to the runtime now, at most `limit`, each with the lanes of its job; they count as running from here on.
    /// Those of jobs that may not begin now go on waiting.
    pub fn starts(
        &mut self,
        limit: usize,
        may: impl Fn(&JobId) -> MayStart,
    ) -> Vec<(JobId, AssignedTask, u32)> {
        let mut out = Vec::new();
        for (job, q) in &mut self.jobs {
            if q.waiting.is_empty() {
                continue;
            }
            let ahead = match may(job) {
                MayStart::Nothing => continue,
                MayStart::GiveAhead => q.ahead(),
                MayStart::FillLanes => 0,
            };
            let room = if q.lanes == 0 {
                0
            } else {
                q.lanes as usize + ahead
            };
            // Topped up by halves, so that one message brings several.
            let full = q.running.len() + ahead / 2 > room;
            if full && q.running.len() >= q.lanes as usize {
                continue;
            }
            while out.len() < limit && q.running.len() < room {
                let Some(task) = q.waiting.pop_front() else {
                    break;
                };
                q.running.insert(TaskRef {
                    job: *job,
                    index: task.index,
                    attempt: task.attempt,
                });
                out.push((*job, task, q.lanes));
            }
        }
        let n = u32::try_from(out.len()).unwrap_or(u32::MAX);
        self.waiting -= n;
        self.running += n;
        out
    }

    /// A task of a job has run for so long.
    pub fn took(&mut self, job: JobId, wall: Millis) {
        let Some(q) = self.jobs.get_mut(&job) else {
            return;
        };
        q.took = match q.short {
            0 => wall,
            _ => Millis((3 * q.took.0 + wall.0) / 4),
        };
        q.short = if wall <= AHEAD { q.short + 1 } else { 0 };
    }

    /// A running task is over. False if it was not known to run.
    pub fn over(&mut self, task: TaskRef) -> bool {
        let known = self.remove_running(task);
        self.finished += u32::from(known);
        known
    }

    /// The runtime has returned a task that was given ahead. False if it was not known to be there.
    pub(crate) fn returned(&mut self, task: TaskRef) -> bool {
        if let Some(q) = self.jobs.get_mut(&task.job) {
            q.short = 0;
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

    /// Takes a task out that has not started. False if it does not wait here.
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

    /// Takes out everything of a job that has not started.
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

    /// Tasks that run.
    pub(crate) fn running(&self) -> impl Iterator<Item = TaskRef> {
        self.jobs.values().flat_map(|q| q.running.iter().copied())
    }

    /// Tasks that wait.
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

    /// Whether anything of a job is here for which something holds.
    pub(crate) fn any(&self, of: impl Fn(&JobId) -> bool) -> bool {
        self.jobs.keys().any(of)
    }

    /// How many of a job may run at once; 0 if nothing of it is here.
    pub(crate) fn lanes(&self, job: JobId) -> u32 {
        self.jobs.get(&job).map_or(0, |q| q.lanes)
    }

    /// Whether anything of a job is here.
    pub fn holds(&self, job: JobId) -> bool {
        self.jobs.contains_key(&job)
    }

    /// How many run and wait.
    pub fn counts(&self) -> (u32, u32) {
        (self.running, self.waiting)
    }

    /// Whether the buffer holds enough for a while: then reports may be joined before they are told.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting > 0 && self.waiting >= self.target() / 4
    }

    /// Folds what finished in the last `seconds` into the rate.
    pub fn measure(&mut self, seconds: f64) {
        if seconds <= 0.0 {
            return;
        }
        let now = f64::from(self.finished) / seconds;
        self.finished = 0;
        // Follows a rise at once and a fall slowly: an empty buffer costs more than a long one.
        self.rate = if now > self.rate {
            now
        } else {
            0.8 * self.rate + 0.2 * now
        };
    }

    /// How many tasks the buffer should hold.
    pub fn target(&self) -> u32 {
        let wanted = (self.rate * TARGET_SECONDS).min(f64::from(TARGET_MAX));
        (wanted as u32).max(TARGET_MIN)
    }
}
