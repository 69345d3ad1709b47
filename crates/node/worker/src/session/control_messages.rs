//! Handles control plane messages and starts the tasks they assign.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use prism_lifecycle::Input;
use prism_protocol::resume::Mismatch;
use prism_protocol::{CallerConnection, JobBundle, ToControl, ToWorker};
use prism_runtime::{BootMs, Launch, RuntimeError};
use prism_types::{InstanceId, JobId, Millis, Rejection, RunId, RunReport, TaskRef};
use tokio::sync::mpsc;

use super::{LAUNCH_BATCH, Worker, is_single_instance, now, services};
use crate::lease::boot_now;
use crate::queue::MayStart;
use crate::staging::data_requester::LeaderRefusal;
use crate::staging::subpath_guard::written_by_job;
use crate::{inputs, launch};

/// A message that the control plane should not have sent.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProtocolViolation {
    #[error("received a comparison outside a session handshake")]
    Comparison,
    #[error("received a list of unwanted work outside a session handshake")]
    UnwantedList,
    #[error("{0}")]
    Mismatch(Mismatch),
    #[error(transparent)]
    AgentFrame(#[from] Rejection),
}

impl Worker {
    /// Handles a batch of control plane messages.
    ///
    /// # Errors
    /// Fails if a message violates the protocol.
    pub(super) async fn on_control_messages(
        &mut self,
        orders: impl Iterator<Item = ToWorker>,
        agents: &mut CallerConnection,
    ) -> Result<(), ProtocolViolation> {
        let was_open = self.reports.is_open();
        for order in orders {
            match order {
                ToWorker::Desired { tasks, instances } => {
                    self.reported_inventory = None;
                    self.on_desired(
                        &tasks.into_iter().collect(),
                        instances.into_iter().collect(),
                    );
                }
                ToWorker::Compare(sums) => self.on_compare(&sums)?,
                ToWorker::Unwanted { tasks, instances } => self.on_unwanted(&tasks, &instances)?,
                ToWorker::Job(bundle) => self.on_job(*bundle).await,
                ToWorker::Assign {
                    job,
                    lanes: slots,
                    tasks,
                } => {
                    if is_single_instance(&self.jobs, &job)
                        && self.lease.valid_until(boot_now()).is_none()
                    {
                        self.reports.renew(boot_now());
                    }
                    self.live().extend(tasks.iter().map(|t| TaskRef {
                        job,
                        index: t.index,
                        attempt: t.attempt,
                    }));
                    self.queue.assign(job, slots, tasks);
                }
                ToWorker::Stop { tasks, .. } => self.on_stop(&tasks),
                ToWorker::Ack(tasks) => self.on_ack(&tasks),
                ToWorker::Recall(job) => {
                    let tasks = self.queue.recall(job);
                    self.return_tasks(tasks);
                }
                ToWorker::JobOver(job) => self.on_job_finished(job),
                ToWorker::Renewed { sent } => self.on_renewed(BootMs(sent)),
                ToWorker::Apply(mut orders) => {
                    // Apply replica starts last. A start must see the stops in its batch, so that
                    // it can wait for their volumes.
                    orders.sort_by_key(|order| order.replica.is_some() && order.spec.is_some());
                    for order in orders {
                        if let Some(spec) = &order.spec
                            && services::needs_table(spec)
                        {
                            self.shared.membership.announce(&spec.namespace);
                        }
                        self.instances.input(Input::Order(order));
                    }
                }
                ToWorker::Services(update) => self.shared.membership.on_update(update),
                ToWorker::ServicesKept(keys) => self.shared.membership.on_kept(&keys),
                ToWorker::ServiceScope(_) => self.shared.membership.on_table_complete(),
                ToWorker::Traces(links) => self.shared.traces.extend(&links),
                ToWorker::Given(request_id, response) => {
                    self.on_given(request_id, response.map_err(LeaderRefusal))
                }
                ToWorker::LogOwners(owners) => self.on_log_owners(owners),
                ToWorker::InstancesKept(kept) => self.instances.input(Input::Kept(kept)),
                ToWorker::Left => self.on_left(),
                ToWorker::Refused(why) => self.on_refused(why),
                ToWorker::Agent(frame) => agents.receive(frame)?,
            }
        }
        if !was_open && self.reports.is_open() {
            agents.open();
        }
        Ok(())
    }

    /// Extends the lease of single-instance work after a leader acknowledged a renewal.
    fn on_renewed(&mut self, sent: BootMs) {
        let until = self.lease.renew(sent, boot_now());
        self.instances.renew(until);
        let wanted =
            |t: &TaskRef| is_single_instance(&self.jobs, &t.job) && !self.unwanted.contains(t);
        let running = self.queue.running().filter(wanted);
        let ids: Vec<RunId> = running.map(RunId::task).collect();
        if ids.is_empty() {
            return;
        }
        if let Err(e) = self.shared.runtime.renew(&ids, until) {
            tracing::warn!(error = %e, "could not renew leases; the runs will be killed unless the next renewal succeeds");
        }
    }

    /// Stops all work that the control plane does not want, and marks the session as open.
    pub(super) fn on_desired(
        &mut self,
        wanted: &BTreeSet<TaskRef>,
        instances: BTreeSet<InstanceId>,
    ) {
        self.reports.mark_open();
        self.logs.on_session();
        // Failures that were recorded while disconnected will never be acknowledged.
        self.unrecorded_failures
            .retain(|task| wanted.contains(task));
        let waiting: Vec<TaskRef> = self
            .queue
            .waiting()
            .filter(|t| !wanted.contains(t))
            .collect();
        for task in waiting {
            self.queue.withdraw(task);
            self.live().remove(&task);
        }
        let running = self.queue.running();
        self.unwanted = running.filter(|t| !wanted.contains(t)).collect();
        let stop: Vec<RunId> = self.unwanted.iter().copied().map(RunId::task).collect();
        self.instances.input(Input::Wanted(instances));
        self.stop_runs(&stop, Millis(0));
    }

    /// Handles outcomes that the control plane has committed. A task whose exit was reported while
    /// it was unknown here may have been assigned again since, and must release its slot.
    fn on_ack(&mut self, tasks: &[TaskRef]) {
        self.unrecorded_failures
            .retain(|task| !tasks.contains(task));
        let mut reassigned = Vec::new();
        if !self.unexpected.is_empty() {
            reassigned.extend(tasks.iter().filter(|t| self.unexpected.remove(t)));
        }
        let mut runs = Vec::new();
        for task in reassigned {
            self.live().remove(task);
            if !self.queue.withdraw(*task) && self.queue.finish(*task) {
                runs.push(RunId::task(*task));
            }
        }
        self.stop_runs(&runs, Millis(0));
        self.reports.acknowledged(tasks);
    }

    async fn on_job(&mut self, bundle: JobBundle) {
        let job = bundle.job;
        let spec = bundle.spec.clone();
        if let Err(e) = self.write_inputs(Arc::new(bundle)).await {
            tracing::error!(%job, error = %e, "could not write a job's files; its tasks cannot start");
            self.input_errors.insert(job, e.to_string());
        }
        self.logs.set_namespace(job.0, spec.namespace.clone());
        if crate::staging::is_needed(&spec) {
            self.staging.require(job);
        }
        if spec.attached.uses_services() {
            self.shared.membership.announce(&spec.namespace);
        }
        let single = spec.single_instance;
        self.shared.entered_tasks.add_job(job, &spec);
        self.update_time_limit(job, &spec);
        self.jobs.insert(job, spec);
        self.stop_unlinked_tasks();
        if single {
            self.reports.renew(boot_now());
        }
        let adopted: Vec<TaskRef> = self.queue.running().filter(|t| t.job == job).collect();
        for task in adopted {
            self.watch_metrics(task);
        }
    }

    /// Applies the time limit of `job update` to the tasks that the runtime already has. After a
    /// restart the previous spec is unknown, and repeating a limit changes nothing.
    fn update_time_limit(&self, job: JobId, spec: &prism_spec::JobSpec) {
        let is_updated = spec.labels.contains_key(prism_spec::REVISION_LABEL) && !spec.time_counts;
        let previous = self.jobs.get(&job);
        if !is_updated || previous.is_some_and(|it| it.timeout == spec.timeout) {
            return;
        }
        let running = self.queue.running().filter(|task| task.job == job);
        let ids: Vec<RunId> = running.map(RunId::task).collect();
        if !ids.is_empty()
            && let Err(e) = self.shared.runtime.set_time_limit(&ids, spec.timeout)
        {
            tracing::warn!(%job, error = %e, "running tasks keep the time limit that they started with");
        }
    }

    /// Writes a job's files, retrying once in case the failure was transient.
    async fn write_inputs(&self, bundle: Arc<JobBundle>) -> io::Result<()> {
        let mut result = Ok(());
        for _ in 0..2 {
            let (bundle, data_dir) = (bundle.clone(), self.shared.config.data_dir.clone());
            let work = move || inputs::write(&data_dir, &bundle);
            result = prism_spawn::blocking(work)
                .await
                .unwrap_or_else(|e| Err(io::Error::other(e)));
            match &result {
                Ok(()) => break,
                Err(e) => tracing::warn!(error = %e, "an attempt to write a job's files failed"),
            }
        }
        result
    }

    fn on_job_finished(&mut self, job: JobId) {
        if self.queue.contains(job) {
            return;
        }
        if self
            .jobs
            .remove(&job)
            .is_none_or(|spec| crate::staging::is_needed(&spec))
        {
            self.staging.forget(job);
            crate::staging::release(&self.shared, job);
        }
        self.input_errors.remove(&job);
        let data_dir = self.shared.config.data_dir.clone();
        prism_spawn::blocking(move || inputs::remove(&data_dir, job));
    }

    fn on_stop(&mut self, tasks: &[TaskRef]) {
        let mut running: BTreeMap<Millis, Vec<RunId>> = BTreeMap::new();
        let mut unstarted = Vec::new();
        for task in tasks {
            if self.queue.withdraw(*task) {
                unstarted.push(*task);
            } else if self.queue.is_running(*task) {
                let grace = self.jobs.get(&task.job).and_then(|spec| spec.grace);
                let grace = grace.unwrap_or(self.shared.config.grace);
                running.entry(grace).or_default().push(RunId::task(*task));
            }
        }
        self.return_tasks(unstarted);
        for (grace, running) in running {
            self.stop_runs(&running, grace);
        }
    }

    pub(super) fn stop_runs(&self, ids: &[RunId], grace: Millis) {
        if ids.is_empty() {
            return;
        }
        if let Err(e) = self.shared.runtime.stop(ids, grace) {
            tracing::warn!(error = %e, "could not ask the runtime to stop runs; the next session stops them");
        }
    }

    pub(super) fn return_tasks(&mut self, tasks: Vec<TaskRef>) {
        // An empty response would trigger another scheduling round and another recall.
        if tasks.is_empty() {
            return;
        }
        let mut live = self.live();
        for task in &tasks {
            live.remove(task);
        }
        drop(live);
        self.reports.push(ToControl::Returned(tasks));
    }

    /// Returns the queued tasks under memory or disk pressure, so that they can run elsewhere.
    pub(super) fn return_queued_tasks(&mut self) {
        let jobs: Vec<JobId> = self.jobs.keys().copied().collect();
        for job in jobs {
            let tasks = self.queue.recall(job);
            self.return_tasks(tasks);
        }
    }

    /// Sends the last messages before the daemon exits.
    pub(super) async fn leave(
        &mut self,
        to_control: &mpsc::Sender<ToControl>,
        from_control: &mut mpsc::Receiver<ToWorker>,
    ) {
        self.instances.stop();
        self.return_unstarted_tasks(to_control).await;
        self.flush_model_usage(to_control, from_control).await;
    }

    /// Otherwise the leader could not know that the queued tasks never started, and would count an
    /// attempt for each.
    async fn return_unstarted_tasks(&mut self, to_control: &mpsc::Sender<ToControl>) {
        const LINGER: std::time::Duration = std::time::Duration::from_millis(100);
        let jobs = self.jobs.keys();
        let tasks: Vec<TaskRef> = jobs.flat_map(|job| self.queue.recall(*job)).collect();
        if tasks.is_empty() || !self.reports.is_open() {
            return;
        }
        let no_credits = ToControl::Heartbeat {
            readings: self.meter.last(),
            credits: 0,
        };
        for message in [no_credits, ToControl::Returned(tasks)] {
            // If this fails, the tasks count as attempted.
            let _ = to_control.try_send(message);
        }
        // These messages are not acknowledged, and the connection closes on return, so allow time to send them.
        let _ = tokio::time::timeout(LINGER, to_control.closed()).await;
    }

    /// Starts tasks in the free slots, unless the node is under pressure.
    pub(super) fn start_tasks(&mut self) {
        if self.pressure {
            return;
        }
        let lease = self.lease.valid_until(boot_now());
        self.stage_jobs();
        let shared = self.shared.clone();
        let _launching = shared.write_gate.launching.lock();
        let jobs = &self.jobs;
        let lacks_gpu = |spec: &Arc<prism_spec::JobSpec>| {
            let (gpus, wanted) = (&self.shared.gpus, spec.resources.gpu);
            let rules = &spec.attached.placement;
            // A task that would have to wait for GPUs held by sandboxes, or for its kind of GPU, is
            // returned instead, once the leader knows why.
            spec.has_gpus()
                && gpus.select(wanted, rules).is_none()
                && !crate::offers::reports_gpu_shortage(&self.shared, wanted, rules)
        };
        let may_start = |job: &JobId| {
            let has_failed = self.unrecorded_failures.iter().any(|task| task.job == *job);
            let written = jobs
                .get(job)
                .map(|spec| written_by_job(spec))
                .unwrap_or_default();
            if has_failed
                || shared.write_gate.blocks(&written)
                || self.staging.is_waiting(job)
                || jobs.get(job).is_some_and(lacks_gpu)
                || lease.is_none() && is_single_instance(jobs, job)
            {
                MayStart::Nothing
            } else if jobs.get(job).is_some_and(|job| {
                job.max_failures.is_some()
                    || job.concurrency == Some(1)
                    || job.has_gpus()
                    || !written.is_empty()
                    || job.attached.has_network()
                    || !job.attached.services.is_empty()
            }) {
                // Do not queue these tasks in the runtime ahead of a free slot: one could start
                // after a failure or during a freeze, or be returned and lose its turn.
                MayStart::FillSlots
            } else {
                MayStart::SendAhead
            }
        };
        let starts = self.queue.take_startable(LAUNCH_BATCH, may_start);
        if !starts.is_empty() {
            self.launch_tasks(starts, lease);
        }
    }

    fn launch_tasks(
        &mut self,
        starts: Vec<(JobId, prism_protocol::AssignedTask, u32)>,
        lease: Option<BootMs>,
    ) {
        let mut batch: Vec<Launch> = Vec::with_capacity(starts.len());
        for (job, task, slots) in starts {
            let task_ref = TaskRef {
                job,
                index: task.index,
                attempt: task.attempt,
            };
            let input_error = self.input_errors.get(&job);
            let built = match self.jobs.get(&job).filter(|_| input_error.is_none()) {
                Some(spec) => self
                    .staging_failure(job)
                    .and_then(|()| {
                        launch::task(
                            &self.shared.config,
                            &*self.shared.files,
                            job,
                            spec,
                            &task,
                            (slots, lease.filter(|_| spec.single_instance)),
                        )
                    })
                    .and_then(|launch| self.attach(task_ref, spec, launch)),
                None => Err(RuntimeError::Invalid(input_error.map_or_else(
                    || "the node never received the job's spec".to_owned(),
                    |why| format!("its files could not be written on this node: {why}"),
                ))),
            };
            match built {
                Ok(launch) => batch.push(launch),
                Err(RuntimeError::Busy(_)) => {
                    self.queue.returned(task_ref);
                    self.return_tasks(vec![task_ref]);
                }
                Err(e) => self.not_started(task_ref, &e),
            }
        }
        let tasks: Vec<TaskRef> = batch.iter().filter_map(|l| l.id.as_task()).collect();
        if let Err(e) = self.shared.runtime.launch(batch) {
            for task in tasks {
                self.not_started(task, &e);
            }
        }
    }

    fn not_started(&mut self, task: TaskRef, error: &RuntimeError) {
        self.queue.finish(task);
        self.live().remove(&task);
        let mut report = RunReport::not_started(now(), error.to_string());
        self.detach(&RunId::task(task), &mut report);
        if matches!(error, RuntimeError::Unavailable(_)) {
            // The task may still have started. This uses an attempt number, but none of the task's retries.
            report.cause = prism_types::StopCause::Lost;
        }
        self.reports.task_finished(task, report, None);
    }
}
