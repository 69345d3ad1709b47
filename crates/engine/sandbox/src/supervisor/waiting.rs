//! Queues launches that wait for startup capacity or a job's concurrency slot. The daemon sends
//! tasks early, and some are prepared up to exec so that they start as soon as a slot is free.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use prism_runtime::Launch;
use prism_types::{JobId, RunId};

/// So long tasks wait behind lanes of which none comes free.
const STUCK: Duration = Duration::from_millis(500);

/// What every pipe holds, also that of an account which has used its share of them up.
const PIPE_LEAST: u64 = 4 << 10;

/// After so many tasks, a job that has spoiled its sandboxes gets another that may be used again.
const BET_AGAIN: u32 = 64;

/// One job's tasks.
#[derive(Debug, Default)]
struct JobSlots {
    width: u32,
    /// Tasks that are ready or live.
    taken: u32,
    waiting: VecDeque<Launch>,
    /// Prepared, or on their way to it, in order.
    held: VecDeque<RunId>,
    /// When those that wait are stuck, unless a lane comes free before.
    stuck: Option<Instant>,
    /// Whether one of them has printed so much that its pipe may have been full.
    prints_much: bool,
    /// Sandboxes that were built to be used again, less the times that one was.
    not_reused: u32,
    ended: u32,
}

impl JobSlots {
    fn without_lane(&self) -> impl Iterator<Item = &RunId> {
        self.held
            .iter()
            .chain(self.waiting.iter().map(|launch| &launch.id))
    }

    fn may_hold(&self) -> bool {
        !self.waiting.is_empty() && self.held.len() < self.width as usize
    }
}

/// What was accepted and has not begun, in order.
#[derive(Debug, Default)]
pub struct LaunchQueue {
    ready: VecDeque<Launch>,
    lanes: HashMap<JobId, JobSlots>,
    ids: HashSet<RunId>,
    /// How many are held, and the most that are.
    held: usize,
    held_max: usize,
    /// What was held and may go on.
    released: Vec<RunId>,
}

/// The job whose lanes a launch takes.
fn job_of(launch: &Launch) -> Option<JobId> {
    (launch.lanes > 0)
        .then(|| launch.id.as_task().map(|task| task.job))
        .flatten()
}

/// Takes these out of a queue; the others keep their order.
fn split(queue: &mut VecDeque<Launch>, gone: &HashSet<&RunId>) -> Vec<Launch> {
    let (out, stay): (Vec<_>, Vec<_>) = std::mem::take(queue)
        .into_iter()
        .partition(|l| gone.contains(&l.id));
    queue.extend(stay);
    out
}

impl LaunchQueue {
    /// Nothing waits; at most so many are held at once.
    pub fn new(held_max: usize) -> Self {
        Self {
            held_max,
            ..Self::default()
        }
    }

    /// Takes a launch in.
    pub fn push(&mut self, launch: Launch) {
        self.ids.insert(launch.id.clone());
        let Some(job) = job_of(&launch) else {
            self.ready.push_back(launch);
            return;
        };
        let lanes = self.lanes.entry(job).or_default();
        lanes.width = launch.lanes;
        lanes.waiting.push_back(launch);
        self.refill(job);
    }

    /// The next one to prepare, and whether it is to be held before its program. Without, it has its lane until
    /// [`LaunchQueue::over`].
    pub fn pop(&mut self) -> Option<(Launch, bool)> {
        if let Some(launch) = self.ready.pop_front() {
            self.ids.remove(&launch.id);
            return Some((launch, false));
        }
        if self.held >= self.held_max {
            return None;
        }
        let lanes = self.lanes.values_mut().find(|lanes| lanes.may_hold())?;
        let launch = lanes.waiting.pop_front()?;
        lanes.held.push_back(launch.id.clone());
        self.held += 1;
        self.ids.remove(&launch.id);
        Some((launch, true))
    }

    /// Takes back what [`LaunchQueue::pop`] has just given and could not begin, to give it again first.
    pub fn put_back(&mut self, launch: Launch, held: bool) {
        self.ids.insert(launch.id.clone());
        let lanes = job_of(&launch).and_then(|job| self.lanes.get_mut(&job));
        match lanes.filter(|_| held) {
            Some(lanes) => {
                lanes.held.retain(|id| *id != launch.id);
                self.held -= 1;
                lanes.waiting.push_front(launch);
            }
            None => self.ready.push_front(launch),
        }
    }

    /// Takes in one that has begun in vain and is over, before the others.
    pub fn push_first(&mut self, launch: Launch) {
        self.ids.insert(launch.id.clone());
        let Some(job) = job_of(&launch) else {
            self.ready.push_front(launch);
            return;
        };
        let lanes = self.lanes.entry(job).or_default();
        lanes.width = launch.lanes;
        lanes.waiting.push_front(launch);
        self.refill(job);
    }

    /// What was held and has a lane now.
    pub fn take_released(&mut self) -> Vec<RunId> {
        std::mem::take(&mut self.released)
    }

    fn lanes_of(&self, id: &RunId) -> Option<&JobSlots> {
        self.lanes.get(&id.as_task()?.job)
    }

    /// How many of a task's job wait for a lane, held or not.
    pub fn behind(&self, id: &RunId) -> usize {
        self.lanes_of(id)
            .map_or(0, |lanes| lanes.waiting.len() + lanes.held.len())
    }

    /// The queued tasks of a task's job that are not prepared yet, in order.
    pub fn waiting_behind(&self, id: &RunId) -> impl Iterator<Item = &Launch> {
        self.lanes_of(id)
            .into_iter()
            .flat_map(|lanes| &lanes.waiting)
    }

    /// Whether tasks of its job may fill their pipes.
    pub fn prints_much(&self, id: &RunId) -> bool {
        self.lanes_of(id).is_none_or(|lanes| lanes.prints_much)
    }

    /// A task has run so long, and written so many bytes to a stream. Behind long ones others are stuck, though lanes come free in turn.
    pub fn note_ended(&mut self, id: &RunId, took: Duration, bytes: u64) {
        if let Some(lanes) = id.as_task().and_then(|task| self.lanes.get_mut(&task.job)) {
            lanes.ended = lanes.ended.wrapping_add(1);
            if lanes.ended.is_multiple_of(BET_AGAIN) {
                lanes.not_reused = lanes.not_reused.saturating_sub(1);
            }
            lanes.prints_much |= bytes >= PIPE_LEAST;
            if took > STUCK {
                lanes.stuck = lanes.stuck.map(|_| Instant::now());
            }
        }
    }

    /// Whether a task's sandbox is to be built for use by more, which costs more: if others wait, and unless the job spoils each.
    pub fn bets_on_reuse(&mut self, id: &RunId) -> bool {
        let lanes = id.as_task().and_then(|task| self.lanes.get_mut(&task.job));
        let pays = |lanes: &&mut JobSlots| {
            !lanes.waiting.is_empty() && lanes.not_reused < lanes.width.saturating_mul(3)
        };
        lanes
            .filter(pays)
            .map(|lanes| lanes.not_reused += 1)
            .is_some()
    }

    /// A task has got the sandbox of an earlier one.
    pub fn note_reused(&mut self, id: &RunId) {
        if let Some(lanes) = id.as_task().and_then(|task| self.lanes.get_mut(&task.job)) {
            lanes.not_reused = lanes.not_reused.saturating_sub(1);
        }
    }

    /// How many are held.
    pub fn held(&self) -> usize {
        self.held
    }

    /// A run that came from here is over.
    pub fn over(&mut self, id: &RunId) {
        let Some(job) = id.as_task().map(|task| task.job) else {
            return;
        };
        let Some(lanes) = self.lanes.get_mut(&job) else {
            return;
        };
        if let Some(at) = lanes.held.iter().position(|held| held == id) {
            lanes.held.remove(at);
            self.held -= 1;
        } else {
            lanes.taken = lanes.taken.saturating_sub(1);
        }
        self.refill(job);
    }

    fn refill(&mut self, job: JobId) {
        let Some(lanes) = self.lanes.get_mut(&job) else {
            return;
        };
        while lanes.taken < lanes.width {
            lanes.stuck = None;
            if let Some(first) = lanes.held.pop_front() {
                lanes.taken += 1;
                self.held -= 1;
                self.released.push(first);
                continue;
            }
            let Some(next) = lanes.waiting.pop_front() else {
                break;
            };
            lanes.taken += 1;
            self.ready.push_back(next);
        }
        if !lanes.waiting.is_empty() || !lanes.held.is_empty() {
            lanes.stuck.get_or_insert_with(|| Instant::now() + STUCK);
        } else if lanes.taken == 0 {
            self.lanes.remove(&job);
        }
    }

    /// When some are stuck next.
    pub fn stuck_at(&self) -> Option<Instant> {
        self.lanes.values().filter_map(|lanes| lanes.stuck).min()
    }

    /// Those that are stuck by now, held or not; each time that they are, once.
    pub fn stuck(&mut self, now: Instant) -> Vec<RunId> {
        let mut out = Vec::new();
        for lanes in self.lanes.values_mut() {
            if lanes.stuck.take_if(|at| *at <= now).is_some() {
                out.extend(lanes.without_lane().cloned());
            }
        }
        out
    }

    /// Those of these that wait for a lane, held or not.
    pub fn without_lane(&self, ids: &[RunId]) -> Vec<RunId> {
        let wanted: HashSet<&RunId> = ids.iter().collect();
        let all = self.lanes.values().flat_map(JobSlots::without_lane);
        all.filter(|id| wanted.contains(id)).cloned().collect()
    }

    /// Takes out what will not begin.
    pub fn take_out(&mut self, ids: &[RunId]) -> Vec<Launch> {
        let gone: HashSet<&RunId> = ids.iter().filter(|id| self.ids.contains(*id)).collect();
        if gone.is_empty() {
            return Vec::new();
        }
        let mut out = split(&mut self.ready, &gone);
        let freed: Vec<RunId> = out
            .iter()
            .filter(|l| job_of(l).is_some())
            .map(|l| l.id.clone())
            .collect();
        for lanes in self.lanes.values_mut() {
            out.extend(split(&mut lanes.waiting, &gone));
        }
        for id in &freed {
            self.over(id);
        }
        self.lanes.retain(|_, lanes| {
            lanes.taken > 0 || !lanes.waiting.is_empty() || !lanes.held.is_empty()
        });
        for launch in &out {
            self.ids.remove(&launch.id);
        }
        out
    }

    /// Whether it waits here.
    pub fn contains(&self, id: &RunId) -> bool {
        self.ids.contains(id)
    }

    /// Whether any may begin now.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
            || self.held < self.held_max && self.lanes.values().any(JobSlots::may_hold)
    }

    /// Whether none waits.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Launch> {
        let behind = self.lanes.values().flat_map(|lanes| &lanes.waiting);
        self.ready.iter().chain(behind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prism_runtime::{Image, Isolation, Limits, Scratch};
    use prism_types::{Bytes, MilliCpu, TaskRef};

    fn task(index: u32, lanes: u32) -> Launch {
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
                pids: 1,
                nofile: 1,
                io_bytes_per_s: 0,
                timeout: None,
                log_bytes: 0,
            },
            workload: None,
            hostname: String::new(),
            logs: "/".into(),
            lanes,
            reuses_scratch: false,
            monitor: None,
            lease: None,
        }
    }

    fn next(w: &mut LaunchQueue) -> Launch {
        let (launch, held) = w.pop().unwrap();
        assert!(!held);
        launch
    }

    #[test]
    fn what_is_held_goes_on_in_order_when_a_lane_is_free() {
        let mut w = LaunchQueue::new(2);
        (0..5).for_each(|i| w.push(task(i, 1)));
        let first = next(&mut w);
        let (second, held) = w.pop().unwrap();
        assert!(held && second.id == task(1, 1).id);
        // No more of a job are held than it has lanes.
        assert!(w.pop().is_none() && !w.is_ready() && w.take_released().is_empty());
        w.over(&first.id);
        assert_eq!(w.take_released(), [task(1, 1).id]);
        assert_eq!(w.pop().unwrap().0.id, task(2, 1).id);
        // One that is held dies: the lane is still another's.
        w.over(&task(2, 1).id);
        assert!(w.take_released().is_empty() && w.held() == 0);
        assert_eq!(w.pop().unwrap().0.id, task(3, 1).id);
        w.over(&task(1, 1).id);
        assert_eq!(w.take_released(), [task(3, 1).id]);
        w.over(&task(3, 1).id);
        assert_eq!(
            next(&mut w).id,
            task(4, 1).id,
            "a free lane needs no holding"
        );
        w.over(&task(4, 1).id);
        assert!(w.is_empty() && w.lanes.is_empty());
    }

    #[test]
    fn a_job_takes_no_more_than_its_lanes_and_the_next_follows_an_end() {
        let mut w = LaunchQueue::default();
        (0..4).for_each(|i| w.push(task(i, 2)));
        let (a, b) = (next(&mut w), next(&mut w));
        assert!(w.pop().is_none() && !w.is_ready() && w.len() == 2);
        w.over(&b.id);
        assert_eq!(next(&mut w).id, task(2, 2).id, "in order");
        w.over(&a.id);
        assert_eq!(next(&mut w).id, task(3, 2).id);
        w.over(&task(2, 2).id);
        w.over(&task(3, 2).id);
        assert!(
            w.is_empty() && w.lanes.is_empty(),
            "nothing is kept of a job that is over"
        );
    }

    #[test]
    fn what_is_taken_out_gives_its_lane_back() {
        let mut w = LaunchQueue::default();
        (0..4).for_each(|i| w.push(task(i, 1)));
        let out = w.take_out(&[task(0, 1).id, task(2, 1).id, task(9, 1).id]);
        assert_eq!(out.len(), 2);
        assert_eq!(next(&mut w).id, task(1, 1).id);
        assert!(w.pop().is_none(), "one lane");
        w.over(&task(1, 1).id);
        assert_eq!(next(&mut w).id, task(3, 1).id);
        assert!(w.is_empty());
    }

    #[test]
    fn without_lanes_everything_is_ready() {
        let mut w = LaunchQueue::default();
        (0..3).for_each(|i| w.push(task(i, 0)));
        assert_eq!(std::iter::from_fn(|| w.pop()).count(), 3);
        w.over(&task(0, 0).id);
        assert!(w.is_empty());
    }

    #[test]
    fn the_width_given_last_holds() {
        let mut w = LaunchQueue::default();
        w.push(task(0, 1));
        w.push(task(1, 1));
        w.push(task(2, 3));
        assert_eq!(std::iter::from_fn(|| w.pop()).count(), 3);
    }
}
