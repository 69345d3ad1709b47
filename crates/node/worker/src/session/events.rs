//! Handles the runtime events of tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use prism_runtime::RunEvent;
use prism_telemetry::{catalog, global};
use prism_types::{RunId, RunReport, StopCause, TaskRef};

use super::Worker;
use crate::launch;

impl Worker {
    pub(super) fn on_events(&mut self, batch: Vec<RunEvent>) {
        self.on_batch(batch);
        while let Ok(more) = self.events.try_recv() {
            self.on_batch(more);
        }
    }

    fn on_batch(&mut self, batch: Vec<RunEvent>) {
        let mut returned = Vec::new();
        for mut event in batch {
            if self.shared.bytecode.on_event(&event) {
                continue;
            }
            match &mut event {
                RunEvent::Exited { id, report } => self.detach(id, report),
                RunEvent::Returned { id } => self.shared.gpus.release(id),
                _ => {}
            }
            match event {
                RunEvent::Started { id, at, .. } => match id.as_task() {
                    Some(task) => {
                        self.reports.task_started(task, at);
                        self.watch_metrics(task);
                    }
                    None => tracing::warn!(%id, "the runtime reported an unknown run"),
                },
                RunEvent::Exited { id, report } => match id.as_task() {
                    Some(task) => {
                        crate::entered_tasks::on_exit(&self.shared, task);
                        self.queue.record_duration(task.job, report.wall);
                        if self.queue.finish(task) {
                            let wall = Duration::from_millis(report.wall.0);
                            global().observe(&catalog::TASK_DURATION, [], wall);
                            let spec = self.jobs.get(&task.job).cloned();
                            let counts_failures =
                                spec.as_ref().is_some_and(|s| s.max_failures.is_some());
                            if counts_failures && report.failure().is_some() {
                                self.unrecorded_failures.insert(task);
                            }
                            self.reports.task_finished(task, report, spec);
                        } else if !self.reports.has_outcome(task) {
                            self.unexpected.insert(task);
                            self.reports.task_finished(task, report, None);
                        }
                    }
                    None => tracing::warn!(%id, "the runtime reported an unknown run"),
                },
                RunEvent::Restarted => self.on_restarted(),
                RunEvent::Returned { id } => {
                    returned.extend(id.as_task().filter(|task| self.queue.returned(*task)));
                }
            }
        }
        self.return_tasks(returned);
    }

    /// Handles a supervisor restart. The new supervisor reports the runs that had started. Tasks
    /// that the old one had only queued are reported as lost here.
    fn on_restarted(&mut self) {
        tracing::warn!("the supervisor died and was replaced; its runs are reported as lost");
        global().add(&catalog::SUPERVISOR_RESTARTS, [], 1);
        self.capabilities.clear();
        if self.reprobe_at.is_some() {
            self.resend_hello();
        }
        let known: BTreeSet<RunId> = match self.shared.runtime.observe() {
            Ok(observed) => observed.into_iter().map(|o| o.id).collect(),
            Err(e) => {
                // The supervisor may be crash-looping. The next restart retries this.
                tracing::warn!(error = %e, "the new supervisor did not list its runs");
                return;
            }
        };
        let lost = || RunReport {
            cause: StopCause::Lost,
            ..RunReport::not_started(super::now(), "the supervisor died before starting it")
        };
        let tasks: Vec<TaskRef> = self.queue.running().collect();
        for task in tasks {
            if !known.contains(&RunId::task(task)) && self.queue.finish(task) {
                let spec = self.jobs.get(&task.job).cloned();
                self.shared.gpus.release(&RunId::task(task));
                self.reports.task_finished(task, lost(), spec);
            }
        }
    }

    /// Watches a task's output if its sweep has a metric.
    pub(super) fn watch_metrics(&mut self, task: TaskRef) {
        let Some(spec) = self.jobs.get(&task.job) else {
            return;
        };
        if let Some(sweep) = spec.sweep()
            && sweep.tracked_metric().is_some()
            && !sweep.is_aggregate(task.index)
        {
            let dir = launch::task_logs(&self.shared.config.data_dir, task);
            self.reports.watch(task, dir, spec);
        }
    }
}
