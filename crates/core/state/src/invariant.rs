//! State invariants, checked by tests and the simulation.

use std::collections::BTreeMap;

use prism_spec::JobSpec;
use prism_types::{JobState, Name, NodeId, Resources, TaskState};

use crate::{EarlyFinish, Job, State, Usage};

impl State {
    /// Checks every invariant that can be verified from a single state.
    ///
    /// # Errors
    /// Describes the first violated invariant and its subject.
    pub fn check_invariants(&self) -> Result<(), String> {
        self.check_usage()?;
        self.check_workloads()?;
        self.check_services()?;
        self.check_agents()?;
        self.check_volumes()?;
        let mut granted: BTreeMap<NodeId, Resources> = BTreeMap::new();
        for job in self.jobs.values() {
            self.check_job(job)?;
            for node_no in job.slots.keys() {
                let Some(id) = self.node_id(*node_no) else {
                    return Err(format!(
                        "{}: concurrency slots on an unknown node",
                        job.id()
                    ));
                };
                let sum = granted.entry(id).or_default();
                *sum = sum.plus(&job.granted_on(*node_no), 1);
            }
        }
        for instance in self.instances.values().filter(|s| !s.state.is_final()) {
            if let Some(node) = instance.node {
                let sum = granted.entry(node).or_default();
                *sum = sum.plus(&instance.spec.reserves(), 1);
            }
        }
        for (id, node) in &self.nodes {
            let sum = granted.remove(id).unwrap_or_default();
            if sum != node.reserved {
                return Err(format!(
                    "{id}: granted {sum:?}, indexed {:?}",
                    node.reserved
                ));
            }
            if !sum.fits(&node.record.capacity) {
                return Err(format!(
                    "{id}: granted {sum:?} of {:?}",
                    node.record.capacity
                ));
            }
        }
        match granted.first_key_value() {
            Some((id, _)) => Err(format!("{id}: a grant on an unknown node")),
            None => Ok(()),
        }
    }

    /// Recomputes the usage of every namespace and compares it with the index.
    fn check_usage(&self) -> Result<(), String> {
        let mut counted: BTreeMap<Name, Usage> = BTreeMap::new();
        for job in self.jobs.values() {
            let usage = counted.entry(job.spec.namespace.clone()).or_default();
            usage.jobs += u32::from(!job.record.state.is_final());
            usage.instances += job.slots_total;
            for node_no in job.slots.keys() {
                usage.resources = usage.resources.plus(&job.granted_on(*node_no), 1);
            }
        }
        for instance in self.instances.values() {
            let usage = counted.entry(instance.spec.namespace.clone()).or_default();
            usage.sandboxes += u32::from(instance.counts_as_sandbox());
            let placed = instance.node.is_some_and(|id| self.nodes.contains_key(&id));
            let slots = u32::from(placed && !instance.state.is_final() && !instance.disconnected);
            usage.resources = usage.resources.plus(&instance.spec.charged(), slots);
            usage.resources.disk.0 += instance.kept_disk().0;
        }
        counted.retain(|_, usage| *usage != Usage::default());
        if counted != self.index.access.usage {
            return Err(format!(
                "in use {counted:?}, indexed {:?}",
                self.index.access.usage
            ));
        }
        Ok(())
    }

    pub(crate) fn check_job(&self, job: &Job) -> Result<(), String> {
        let id = job.id();
        let fail = |violation: &str| Err(format!("{id}: {violation}"));
        let mut counts = crate::Counts::default();
        for (_, cell) in job.cells(0) {
            counts.0[cell.state as usize] += 1;
            // An extension may have lowered the limit since.
            if u32::from(cell.failures) > job.spec.retries + 1 && job.spec.revision() == 0 {
                return fail("a task failed more often than allowed");
            }
            if u32::from(cell.losses) > JobSpec::LOSSES_MAX + 1 {
                return fail("a task was lost more often than allowed");
            }
        }
        if counts != job.counts || counts.total() != job.record.tasks {
            return fail("its counts do not add up");
        }
        let all_finished = counts.finished() == job.record.tasks;
        if job.record.state.is_final() != all_finished {
            return fail("the job and its tasks disagree on whether it has finished");
        }
        let completed = counts.of(TaskState::Completed) == job.record.tasks;
        // A sweep that finished early has beams that never started.
        let finished_early = job.early_finish() != EarlyFinish::No && !completed;
        if (job.record.state == JobState::Completed) != completed && !finished_early {
            return fail("the job and its tasks disagree on whether it completed");
        }
        if all_finished != job.record.finished.is_some() {
            return fail("its finish time does not match its state");
        }
        if job.slots.values().sum::<u32>() != job.slots_total
            || job.exceeds_concurrency() && job.spec.revision() == 0
        {
            return fail("its slots do not add up or exceed its concurrency");
        }
        for (node_no, slots) in &job.slots {
            if *slots > job.placed_on(*node_no) {
                return fail("it has more slots on a node than tasks");
            }
        }
        let queued = self
            .index
            .jobs
            .queue
            .contains(&(std::cmp::Reverse(job.spec.priority), id));
        if queued != job.needs_capacity() {
            return fail("the queue disagrees on whether it has work to schedule");
        }
        Ok(())
    }
}
