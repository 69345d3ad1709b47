//! Computes the memory that a local run needs: that of one job, or of a pipeline's stages.

use std::collections::BTreeSet;

use prism_spec::JobSpec;
use prism_types::{Bytes, Resources};

/// The jobs of a run, with the number of tasks that each has left.
#[derive(Clone, Debug)]
pub struct RunDemand<'a> {
    jobs: Vec<JobDemand<'a>>,
}

#[derive(Clone, Debug)]
struct JobDemand<'a> {
    spec: &'a JobSpec,
    tasks_left: u32,
    /// The positions of the jobs that finish before this one starts.
    upstream: BTreeSet<usize>,
}

impl<'a> RunDemand<'a> {
    /// The demand of a job or sweep.
    pub fn of_job(spec: &'a JobSpec) -> Self {
        let job = JobDemand {
            spec,
            tasks_left: spec.task_count(),
            upstream: BTreeSet::new(),
        };
        Self { jobs: vec![job] }
    }

    /// The demand of a pipeline's stages, in any order.
    pub fn of_stages(specs: &[&'a JobSpec]) -> Self {
        let position = |name| specs.iter().position(|spec| spec.name == name);
        let needs = |spec: &&JobSpec| {
            let stages = spec.stage_needs().into_iter();
            Vec::from_iter(stages.filter_map(|need| position(need.stage)))
        };
        let direct = Vec::from_iter(specs.iter().map(needs));
        let jobs = specs.iter().zip(&direct).map(|(spec, needs)| {
            let (mut upstream, mut unvisited) = (BTreeSet::new(), needs.clone());
            while let Some(stage) = unvisited.pop() {
                if upstream.insert(stage) {
                    unvisited.extend(&direct[stage]);
                }
            }
            JobDemand {
                spec,
                tasks_left: spec.task_count(),
                upstream,
            }
        });
        Self {
            jobs: jobs.collect(),
        }
    }

    /// The specs of the run's jobs.
    pub fn specs(&self) -> impl Iterator<Item = &'a JobSpec> {
        self.jobs.iter().map(|job| job.spec)
    }

    /// Updates the number of incomplete tasks. A job for which `count` returns `None` has all its tasks left.
    pub(crate) fn set_tasks_left(&mut self, count: impl Fn(&JobSpec) -> Option<u32>) {
        for job in &mut self.jobs {
            job.tasks_left = count(job.spec).unwrap_or(job.spec.task_count());
        }
    }

    /// An upper bound of the memory in use at one time: that of a job and of all that can run beside it.
    pub(crate) fn peak_memory(&self, machine: &Resources) -> Bytes {
        let jobs = || self.jobs.iter().enumerate();
        // A lone job keeps memory for one task, which `job retry` may restart.
        let unfinished = jobs().filter(|(_, job)| job.tasks_left > 0 || self.jobs.len() == 1);
        let with_concurrent = unfinished.map(|(position, job)| {
            let concurrent = jobs().filter(|(at, other)| {
                let is_ordered = job.upstream.contains(at) || other.upstream.contains(&position);
                *at == position || !is_ordered && other.tasks_left > 0
            });
            let amounts = concurrent.map(|(_, other)| other.peak_memory(machine));
            amounts.fold(0, u64::saturating_add)
        });
        Bytes(with_concurrent.max().unwrap_or(0))
    }

    /// The memory that the run's largest task reserves.
    pub(crate) fn largest_task_memory(&self) -> Bytes {
        let amounts = self.jobs.iter().map(JobDemand::largest_task_memory);
        Bytes(amounts.max().unwrap_or(0))
    }
}

impl JobDemand<'_> {
    /// The total requested by as many of the remaining tasks as can run concurrently.
    fn peak_memory(&self, machine: &Resources) -> u64 {
        let max_tasks = self.spec.concurrency.unwrap_or(u32::MAX);
        let per_task = self.spec.reserves();
        let concurrent = per_task.times_in(machine, max_tasks.min(self.tasks_left).max(1));
        let total = per_task.memory.0.saturating_mul(concurrent.max(1).into());
        let for_retry = self.spec.memory_step().map_or(0, |step| {
            let limits = Resources {
                memory: step.max,
                ..self.spec.resources
            };
            self.spec.isolation.reserves(limits).memory.0
        });
        total
            .max(self.largest_task_memory())
            .max(for_retry.min(machine.memory.0))
    }

    fn largest_task_memory(&self) -> u64 {
        let per_task = self.spec.reserves();
        let aggregate = self.spec.aggregate_reserves().unwrap_or(per_task);
        aggregate.memory.max(per_task.memory).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The peak, in MiB, of stages that each have one task of 100 MiB and the given `after`.
    fn peak_mib(stages: &[(&str, &str)]) -> u64 {
        let specs = Vec::from_iter(stages.iter().map(|(name, after)| {
            let text = format!(
                "job: {name}\ncommand: [x]\nresources: {{memory: 100Mi}}\nafter: [{after}]"
            );
            let document = prism_spec::parse_file("a.yaml", text.as_bytes()).unwrap();
            document.resolve(Default::default()).unwrap().spec
        }));
        let demand = RunDemand::of_stages(&Vec::from_iter(&specs));
        demand.peak_memory(&Resources::default()).0 >> 20
    }

    #[test]
    fn a_chain_of_stages_reserves_for_one_stage() {
        assert_eq!(peak_mib(&[("c", "b"), ("a", ""), ("b", "a")]), 100);
    }

    #[test]
    fn stages_that_can_overlap_are_added_up() {
        let diamond = [("a", ""), ("b", "a"), ("c", "a"), ("d", "b, c")];
        assert_eq!(peak_mib(&diamond), 200);
    }
}
