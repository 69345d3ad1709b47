//! The event loop that runs a node's sandboxes and workload instances. It passes messages and
//! driver events to the `InstanceManager` state machine, and executes the effects that it returns.

mod agents;
mod hooks;
mod pausing;
mod reconcile;
mod services;

use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use prism_driver::DriverEvent;
use prism_lifecycle::{
    Effect, Input, InstanceManager, NodeTime, ObservedRun, SavedInstance, StartRequest,
};
use prism_protocol::ToControl;
use prism_spec::InstanceSpec;
use prism_telemetry::trace;
use prism_types::{DesiredState, DriftReport, InstanceId, InstancePhase, Millis, StopCause};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::error::OperationError;
use super::handle::{ExecutorInbox, ExecutorMessage};
use super::instrument::{OperationKind, OperationMeter};
use super::waking::ListenerWatches;
use super::{execs, members, operations, ports, probes, start, unknown};
use crate::lease::boot_now;
use crate::session::{WorkerShared, now, ticker};
use crate::staging::secrets;

const MESSAGE_BATCH: usize = 64;
const DEPENDENCY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct InstanceExecutor {
    shared: Arc<WorkerShared>,
    inbox: ExecutorInbox,
    manager: InstanceManager,
    session: Option<mpsc::Sender<ToControl>>,
    /// Cancels the starts in flight.
    starts: BTreeMap<InstanceId, CancellationToken>,
    /// Runs that were stopped for overfilling a volume, with the explanation.
    volume_kills: BTreeMap<InstanceId, String>,
    /// Stops in progress that the executor started without a request from the manager.
    forced_stops: BTreeMap<InstanceId, JoinHandle<()>>,
    listener_watches: ListenerWatches,
    pause_requests: Vec<pausing::PauseRequest>,
    agent_tasks: BTreeMap<InstanceId, agents::AgentTask>,
    /// Events of the drivers that have not recovered yet, by driver index.
    held_events: BTreeMap<usize, Vec<DriverEvent>>,
    /// Drift reports that wait for a session.
    unsent_drift: VecDeque<DriftReport>,
    last_spec: Option<Arc<InstanceSpec>>,
    /// Starts that are deferred until the next handshake with a leader. `Some` while the node is
    /// suspended because it is out of its cluster.
    suspended: Option<Vec<StartRequest>>,
    /// Whether a run has started or exited since a suspended node last chose what to stop.
    has_due_stops: bool,
}

fn node_time() -> NodeTime {
    NodeTime {
        boot: boot_now(),
        wall: now(),
    }
}

impl InstanceExecutor {
    pub(super) async fn run(
        mut self,
        mut messages: mpsc::Receiver<ExecutorMessage>,
        stop: CancellationToken,
    ) {
        prism_spawn::task(crate::offers::announce_volumes(self.shared.clone()));
        prism_spawn::task(super::blocked::watch(
            self.shared.clone(),
            self.inbox.clone(),
        ));
        prism_spawn::task(super::agents::disk_limit::enforce(
            self.shared.clone(),
            self.inbox.clone(),
        ));
        let mut maintenance = ticker(Duration::from_millis(self.shared.config.heartbeat.0));
        let mut dependencies = ticker(DEPENDENCY_INTERVAL);
        let mut router = self.shared.membership.watch_router(0);
        let mut batch = Vec::new();
        loop {
            let wake = self.manager.next_wake();
            let delay = wake.map_or(0, |at| at.0.saturating_sub(boot_now().0));
            tokio::select! {
                biased;
                () = stop.cancelled() => return self.shared.agents.host.shut_down(),
                _ = maintenance.tick() => self.run_maintenance(),
                Some(_) = router.next() => self.on_router_lost(),
                _ = dependencies.tick(), if self.manager.has_gated_starts() => self.check_dependencies(),
                _ = messages.recv_many(&mut batch, MESSAGE_BATCH) => {
                    batch.drain(..).for_each(|message| self.on_message(message));
                }
                () = tokio::time::sleep(Duration::from_millis(delay)), if wake.is_some() => {}
            }
            if std::mem::take(&mut self.has_due_stops) {
                self.stop_suspended();
            }
            if wake.is_some() {
                self.step(Input::Tick);
            }
        }
    }

    fn run_maintenance(&mut self) {
        let shared = self.shared.clone();
        // Also keeps a pool thread alive. Without one, `spawn_blocking` panics at the process limit.
        prism_spawn::blocking(move || crate::service::sweep_forks(&shared));
        self.shared.table.maintain();
        self.enforce_data_guards();
        if self.manager.has_unknown() {
            for id in unknown::take_expired(&self.shared.config.data_dir) {
                self.step(Input::UnknownExpired(id));
            }
        }
    }

    fn on_message(&mut self, message: ExecutorMessage) {
        match message {
            ExecutorMessage::Suspend => {
                self.suspended.get_or_insert_default();
                self.stop_suspended();
            }
            ExecutorMessage::Input(input @ Input::Wanted(_)) => {
                self.step(input);
                self.shared.data_guards.first_handshake.cancel();
                self.resume_starts();
                self.send_drift();
            }
            ExecutorMessage::Input(Input::Order(mut order)) => {
                order.spec = order.spec.map(|spec| self.share_spec(spec));
                self.step(Input::Order(order));
            }
            ExecutorMessage::Input(input) => {
                if let Input::Completed { id, .. } | Input::PullFailed { id, .. } = &input {
                    self.starts.remove(id);
                }
                self.step(input);
            }
            ExecutorMessage::Event(index, event) => self.on_event(index, event),
            ExecutorMessage::Prepared(id, pinned_image, reply) => {
                self.step(Input::Prepared { id, pinned_image });
                drop(reply.send(self.shared.table.save_error(id)));
            }
            ExecutorMessage::OpenSession(statuses, reply) => {
                self.session = Some(statuses);
                self.step(Input::SessionOpened);
                drop(reply.send(self.manager.holdings()));
            }
            ExecutorMessage::SetPaused(id, paused, reply) => self.request_pause(id, paused, reply),
            ExecutorMessage::Renewed(until) => {
                self.renew_agents(until);
                self.enforce_data_guards();
            }
            ExecutorMessage::VolumeFull(id, why) => self.stop_for_volume(id, why),
            ExecutorMessage::Recovered(index, runs) => self.on_recovered(index, runs),
            ExecutorMessage::Inventory(index, runs, reply) => {
                let _gone_at_shutdown = reply.send(self.on_inventory(index, runs));
            }
        }
    }

    /// Reuses the previous spec if it is equal. Each message from the network carries its own copy,
    /// which replicas can share.
    fn share_spec(&mut self, spec: Arc<InstanceSpec>) -> Arc<InstanceSpec> {
        self.last_spec.take_if(|last| *last != spec);
        self.last_spec.get_or_insert(spec).clone()
    }

    /// A supervisor from an older version ignores a lease that begins during a run.
    fn enforce_data_guards(&mut self) {
        for record in crate::data_guards::renew(&self.shared) {
            self.force_stop(record, Millis(0));
        }
    }

    fn stop_for_volume(&mut self, id: InstanceId, why: String) {
        let Some(record) = self.manager.record(id).filter(|record| record.is_running()) else {
            return;
        };
        // A service gets its grace period, so that a database can shut down cleanly.
        let grace = match record.spec.is_sandbox() || record.spec.agent.is_some() {
            true => Millis(0),
            false => record.spec.grace.unwrap_or(self.shared.config.grace),
        };
        self.force_stop(record.clone(), grace);
        self.volume_kills.insert(id, why);
    }

    fn force_stop(&mut self, record: SavedInstance, grace: Millis) {
        let id = record.id;
        // Many programs treat a second signal as a demand to exit at once.
        if self
            .forced_stops
            .get(&id)
            .is_none_or(JoinHandle::is_finished)
        {
            let stop = operations::force_stop(self.shared.clone(), record, grace);
            self.forced_stops.insert(id, prism_spawn::task(stop));
        }
    }

    fn on_event(&mut self, index: usize, event: DriverEvent) {
        if let Some(held) = self.held_events.get_mut(&index) {
            return held.push(event);
        }
        let driver = Arc::clone(&self.shared.drivers.all()[index].driver);
        match event {
            DriverEvent::Instance { id, run } if self.manager.record(id).is_none() => {
                prism_spawn::task(operations::stop_orphan(driver, id, run));
            }
            DriverEvent::Instance { id, mut run } => {
                if let ObservedRun::Exited(report) = &mut run
                    && self
                        .manager
                        .record(id)
                        .is_some_and(|it| it.spec.build_step().is_some())
                {
                    secrets::note_instance_blocked(&self.shared.config, id, report);
                }
                if let ObservedRun::Exited(report) = &mut run
                    && let Some(why) = self.volume_kills.remove(&id)
                {
                    report.cause = StopCause::DiskExceeded;
                    report.replace_detail(why);
                }
                if matches!(run, ObservedRun::Exited(_))
                    && let Some(record) = self.manager.record(id)
                    && let Some(blocked) = super::blocked::find_new(&self.shared, record)
                {
                    self.step(blocked);
                }
                if !self.hold_agent_exit(id, &mut run) && !self.hold_release_exit(id, &run) {
                    self.step(Input::Observed { id, run });
                    self.has_due_stops = self.suspended.is_some();
                }
            }
            DriverEvent::Status { id, status } => self.step(Input::DriverStatus { id, status }),
            DriverEvent::Drift(report) => self.report_drift(report),
            DriverEvent::Exec { id, exec, pid, run } => match run {
                ObservedRun::Running { since } => {
                    self.shared.table.exec_started(id, &exec, since, pid)
                }
                ObservedRun::Exited(report) => {
                    execs::on_exit(&self.shared, &self.inbox, driver, (id, exec), report);
                }
            },
        }
    }

    fn resume_starts(&mut self) {
        for request in self.suspended.take().unwrap_or_default() {
            let id = request.id;
            if self.manager.record(id).map(|record| record.desired) == Some(DesiredState::Running) {
                self.spawn_start(request);
            } else {
                let result = Err(OperationError::Cancelled("instance").to_string());
                self.step(Input::Completed { id, result });
            }
        }
    }

    fn step(&mut self, input: Input) {
        self.note_pause_error(&input);
        crate::metering::observe(&self.shared, &input);
        for effect in self.manager.step(input, node_time()) {
            self.execute(effect);
        }
        self.answer_pause_requests();
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Save(record) => self.save(record),
            Effect::Forget(id) => {
                self.listener_watches.remove(id);
                self.shared.table.forget(id);
            }
            Effect::Start(request) => match &mut self.suspended {
                Some(waiting) => waiting.push(request),
                None => self.spawn_start(request),
            },
            Effect::CancelStart(id) => {
                if let Some(start) = self.starts.get(&id) {
                    start.cancel();
                }
            }
            Effect::Stop { id, grace } => {
                self.spawn_operation(id, OperationKind::Stop, |shared, record| {
                    operations::stop(shared, record, grace)
                });
            }
            Effect::SetPaused(id, paused) => self.begin_pause(id, paused),
            Effect::Release(id) => {
                self.agent_tasks.remove(&id);
                self.volume_kills.remove(&id);
                // A stop that is still draining must not reach the next run.
                if let Some(stop) = self.forced_stops.remove(&id) {
                    stop.abort();
                }
                self.spawn_operation(id, OperationKind::Release, operations::release);
            }
            Effect::Destroy(id) => {
                self.spawn_operation(id, OperationKind::Destroy, operations::destroy)
            }
            Effect::Probe {
                id,
                token,
                probe,
                timeout,
            } => {
                if let Some(record) = self.manager.record(id).cloned() {
                    let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
                    prism_spawn::task(probes::run(shared, inbox, record, token, probe, timeout));
                }
            }
            Effect::ScanPorts {
                id,
                token,
                discover,
            } => self.scan_ports(id, token, discover),
            Effect::Report { id, status } => {
                // Dropping the queue ends the session. The opening message of the next session includes this status.
                let message = ToControl::Status { id, status };
                self.session
                    .take_if(|queue| queue.try_send(message).is_err());
            }
            Effect::MarkUnknown(ids) => {
                if let Err(e) = unknown::mark(&self.shared, &ids) {
                    tracing::warn!(error = %e, "could not mark the sandboxes that are unknown to the cluster; keeping their files");
                }
            }
            Effect::Drift(report) => self.report_drift(report),
            // `reconcile` ends orphans itself, because only it knows their drivers.
            Effect::RemoveOrphan(_) => {}
        }
    }

    fn scan_ports(&self, id: InstanceId, token: u64, discover: bool) {
        if let Some(record) = self.manager.record(id).cloned() {
            let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
            prism_spawn::task(ports::run(shared, inbox, record, token, discover));
        }
    }

    fn save(&mut self, record: SavedInstance) {
        let (id, is_active) = (record.id, record.is_active());
        self.listener_watches
            .update(&self.shared, &self.inbox, &record);
        let before = self.shared.table.save(record.clone());
        if let Some(before) = &before {
            members::on_change(&self.shared, before, &record);
        }
        let before = before.and_then(|before| before.status());
        // Releasing the previous run retained the secrets for a restart, which is now cancelled.
        if !is_active && before.is_some_and(|s| matches!(s.phase, InstancePhase::Backoff { .. })) {
            // This task is queued behind any pending release, which needs the secrets to redact the output.
            let shared = self.shared.clone();
            prism_spawn::task(async move {
                if !shared.table.is_active(id) {
                    secrets::remove(&shared.config, id.0);
                }
            });
        }
    }

    fn spawn_start(&mut self, request: StartRequest) {
        let (id, limit) = (request.id, self.shared.config.sandboxes_max);
        if request.fresh && self.manager.records().len() > limit as usize {
            let result = Err(format!(
                "this node has reached its limit of {limit} sandboxes and workload instances; delete some"
            ));
            return self.inbox.input(Input::Completed { id, result });
        }
        let (cancel, inbox) = (CancellationToken::new(), self.inbox.clone());
        self.starts.insert(id, cancel.clone());
        self.spawn_operation(id, OperationKind::Start, |shared, record| {
            start::run(shared, inbox, request, record, cancel)
        });
    }

    /// Runs an operation and reports its completion, even after a panic.
    fn spawn_operation<F>(
        &self,
        id: InstanceId,
        kind: OperationKind,
        operation: impl FnOnce(Arc<WorkerShared>, SavedInstance) -> F,
    ) where
        F: Future<Output = Result<(), OperationError>> + Send + 'static,
    {
        let record = self.manager.record(id).expect("an operation has a record");
        let meter = OperationMeter::begin(kind, record, &self.shared.traces);
        let work = Box::pin(operation(self.shared.clone(), record.clone()));
        let work = AssertUnwindSafe(trace::in_context(meter.context(), work));
        let inbox = self.inbox.clone();
        prism_spawn::task(async move {
            let result = work
                .catch_unwind()
                .await
                .unwrap_or(Err(OperationError::Panicked));
            meter.finish(&result);
            inbox.input(match result {
                Err(OperationError::Pull(error)) => Input::PullFailed {
                    id,
                    error: error.to_string(),
                },
                result => Input::Completed {
                    id,
                    result: result.map_err(|e| e.to_string()),
                },
            });
        });
    }
}
