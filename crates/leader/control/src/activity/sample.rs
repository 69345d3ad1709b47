//! The measurements that make up the cluster's activity, and how they are read from the state.

use std::collections::BTreeMap;

use prism_state::State;
use prism_types::{Name, NodeState, TaskState};

use super::DurationHistogram;
use crate::Control;

/// Amounts of one resource on the nodes that are not offline.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceLevel {
    /// The schedulable amount.
    pub capacity: f64,
    /// The amount allocated to work.
    pub allocated: f64,
    /// Measured use of the hosts, if any node reports it.
    pub used: Option<f64>,
}

impl ResourceLevel {
    fn add(&mut self, capacity: f64, allocated: f64, used: Option<f64>) {
        self.capacity += capacity;
        self.allocated += allocated;
        if let Some(used) = used {
            *self.used.get_or_insert(0.0) += used;
        }
    }

    fn merge(&mut self, other: Self) {
        self.add(other.capacity, other.allocated, other.used);
    }
}

/// Resource levels, summed over a number of samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceSamples {
    /// Number of samples.
    pub count: u32,
    /// CPUs.
    pub cpu: ResourceLevel,
    /// Bytes of memory.
    pub memory: ResourceLevel,
    /// GPUs.
    pub gpu: ResourceLevel,
}

impl ResourceSamples {
    pub(super) fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.cpu.merge(other.cpu);
        self.memory.merge(other.memory);
        self.gpu.merge(other.gpu);
    }
}

/// Task counts and times in one interval.
#[derive(Clone, Debug, Default)]
pub struct TaskActivity {
    /// Running tasks, summed over the interval's samples.
    pub running: u64,
    /// Other unfinished tasks, summed over the interval's samples.
    pub waiting: u64,
    /// Tasks that completed.
    pub completed: u64,
    /// Tasks that failed with no retries left.
    pub failed: u64,
    /// Run times of the completed and failed tasks.
    pub run_time: DurationHistogram,
    /// Times from a job's submission to its first placement.
    pub queue_time: DurationHistogram,
}

impl TaskActivity {
    /// Adds the activity of another interval or namespace.
    pub fn merge(&mut self, other: &Self) {
        self.running += other.running;
        self.waiting += other.waiting;
        self.completed += other.completed;
        self.failed += other.failed;
        self.run_time.merge(&other.run_time);
        self.queue_time.merge(&other.queue_time);
    }
}

/// Counts the running and waiting tasks of each namespace that has active jobs.
pub(super) fn unfinished_tasks(state: &State) -> BTreeMap<&Name, TaskActivity> {
    let mut by_namespace: BTreeMap<&Name, TaskActivity> = BTreeMap::new();
    for job in state.active_jobs() {
        let counts = job.counts();
        let running = counts.of(TaskState::Running);
        let tasks = by_namespace.entry(&job.spec().namespace).or_default();
        tasks.running += u64::from(running);
        tasks.waiting += u64::from(counts.total() - counts.finished() - running);
    }
    by_namespace
}

impl Control {
    /// Takes one sample of the cluster's resources.
    pub fn sample_resources(&self, state: &State) -> ResourceSamples {
        let units = |milli: u32| f64::from(milli) / 1000.0;
        let sessions = self.sessions();
        let mut sample = ResourceSamples {
            count: 1,
            ..ResourceSamples::default()
        };
        for node in state
            .nodes()
            .filter(|node| node.record().state != NodeState::Offline)
        {
            let (capacity, allocated) = (node.record().capacity, node.reserved());
            let live = sessions.get(&node.record().id).map(|session| &session.live);
            let cpus = live.and_then(|live| Some(live.readings.cpu? * f64::from(live.facts.cpus)));
            let cpus = cpus.filter(|cpus| cpus.is_finite());
            let memory = live.and_then(|live| Some(live.readings.memory_used? as f64));
            sample
                .cpu
                .add(units(capacity.cpu.0), units(allocated.cpu.0), cpus);
            sample
                .memory
                .add(capacity.memory.0 as f64, allocated.memory.0 as f64, memory);
            sample
                .gpu
                .add(units(capacity.gpu.0), units(allocated.gpu.0), None);
        }
        sample
    }
}
