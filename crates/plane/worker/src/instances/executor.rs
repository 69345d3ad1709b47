//! Feeds the instance manager and dispatches its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use prism_driver::{DriverEvent, DriverResult};
use prism_lifecycle::{
    Effect, Input, InstanceManager, NodeTime, ObservedRun, SavedInstance, StartRequest,
};
use prism_protocol::ToControl;
use prism_types::{DesiredState, InstanceId, InstancePhase, Millis, StopCause};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::drivers::RegisteredDriver;
use super::handle::{ExecutorInbox, ExecutorMessage};
use super::{execs, operations, probes, start, unknown};
use crate::lease::boot_now;
use crate::session::{WorkerShared, now};
use crate::staging::secrets;

const MESSAGE_BATCH: usize = 64;

pub(super) struct InstanceExecutor {
    shared: Arc<WorkerShared>,
    inbox: ExecutorInbox,
    manager: InstanceManager,
    session: Option<mpsc::Sender<ToControl>>,
    /// Cancels the starts in flight.
    starts: BTreeMap<InstanceId, CancellationToken>,
    /// Runs that were killed for overfilling a volume, with the explanation.
    volume_kills: BTreeMap<InstanceId, String>,
    /// The starts that wait for a handshake. `Some` while the node is out of its cluster.
    suspended: Option<Vec<StartRequest>>,
}

fn node_time() -> NodeTime {
    NodeTime {
        boot: boot_now(),
        wall: now(),
    }
}

async fn watch_fingerprint(shared: Arc<WorkerShared>, registered: Arc<RegisteredDriver>) {
    loop {
        tokio::time::sleep(Duration::from_millis(shared.config.heartbeat.0)).await;
        if registered.refresh().await {
            shared.offers_changed.notify_one();
        }
    }
}

impl InstanceExecutor {
    pub(super) async fn recover(
        shared: Arc<WorkerShared>,
        inbox: ExecutorInbox,
    ) -> DriverResult<Self> {
        let records = shared.table.select(|record| Some(record.clone()));
        let known: BTreeSet<InstanceId> = records.iter().map(|record| record.id).collect();
        let mut observed = BTreeMap::new();
        for (index, registered) in shared.drivers.all().iter().enumerate() {
            let (driver, events) = (&registered.driver, inbox.clone());
            let sink = move |event: DriverEvent| events.send(ExecutorMessage::Event(index, event));
            let mut keep = known.clone();
            for (id, run) in driver.recover(Arc::new(sink)).await? {
                if matches!(run, ObservedRun::Running { .. }) {
                    keep.insert(id);
                }
                match known.contains(&id) {
                    true => drop(observed.insert(id, run)),
                    false => operations::end_orphan(Arc::clone(driver), id, run).await,
                }
            }
            driver.remove_leftovers(keep).await?;
            registered.refresh().await;
            tokio::spawn(watch_fingerprint(shared.clone(), registered.clone()));
        }
        let (manager, effects) =
            InstanceManager::recover(shared.config.grace, records, observed, node_time());
        let mut executor = Self {
            shared,
            inbox,
            manager,
            session: None,
            starts: BTreeMap::new(),
            volume_kills: BTreeMap::new(),
            suspended: None,
        };
        effects
            .into_iter()
            .for_each(|effect| executor.execute(effect));
        Ok(executor)
    }

    pub(super) async fn run(
        mut self,
        mut messages: mpsc::Receiver<ExecutorMessage>,
        stop: CancellationToken,
    ) {
        let mut upkeep =
            tokio::time::interval(Duration::from_millis(self.shared.config.heartbeat.0));
        upkeep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut batch = Vec::new();
        loop {
            let wake = self.manager.next_wake();
            let delay = wake.map_or(0, |at| at.0.saturating_sub(boot_now().0));
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = upkeep.tick() => self.on_upkeep(),
                _ = messages.recv_many(&mut batch, MESSAGE_BATCH) => {
                    batch.drain(..).for_each(|message| self.on_message(message));
                }
                () = tokio::time::sleep(Duration::from_millis(delay)), if wake.is_some() => {}
            }
            if wake.is_some() {
                self.step(Input::Tick);
            }
        }
    }

    fn on_upkeep(&mut self) {
        // Keeps a pool thread alive. Without one, `spawn_blocking` panics at the process limit.
        tokio::task::spawn_blocking(|| {});
        self.shared.table.maintain();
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
                for record in self.manager.active() {
                    self.stop_if_suspended(record.id);
                }
            }
            ExecutorMessage::Input(input @ Input::Wanted(_)) => {
                self.step(input);
                self.resume_starts();
            }
            ExecutorMessage::Input(input) => {
                if let Input::Completed { id, .. } = &input {
                    self.starts.remove(id);
                }
                self.step(input);
            }
            ExecutorMessage::Event(index, event) => self.on_event(index, event),
            ExecutorMessage::Prepared(id, pinned_image, reply) => {
                self.step(Input::Prepared { id, pinned_image });
                drop(reply.send(self.shared.table.save_error(id).map_or(Ok(()), Err)));
            }
            ExecutorMessage::OpenSession(statuses, reply) => {
                self.session = Some(statuses);
                self.step(Input::SessionOpened);
                drop(reply.send(self.manager.holdings()));
            }
            ExecutorMessage::VolumeFull(id, why) => {
                if let Some(record) = self.manager.record(id).filter(|record| record.is_running()) {
                    tokio::spawn(operations::stop(
                        self.shared.clone(),
                        record.clone(),
                        Millis(0),
                    ));
                    self.volume_kills.insert(id, why);
                }
            }
        }
    }

    fn on_event(&mut self, index: usize, event: DriverEvent) {
        let driver = Arc::clone(&self.shared.drivers.all()[index].driver);
        match event {
            DriverEvent::Instance { id, run } if self.manager.record(id).is_none() => {
                tokio::spawn(operations::end_orphan(driver, id, run));
            }
            DriverEvent::Instance { id, mut run } => {
                if let ObservedRun::Exited(report) = &mut run
                    && let Some(why) = self.volume_kills.remove(&id)
                {
                    report.cause = StopCause::DiskExceeded;
                    report.replace_detail(why);
                }
                self.step(Input::Observed { id, run });
                self.stop_if_suspended(id);
            }
            DriverEvent::Exec { id, exec, run } => match run {
                ObservedRun::Running { since } => self.shared.table.exec_started(id, &exec, since),
                ObservedRun::Exited(report) => {
                    execs::on_exit(&self.shared, &self.inbox, driver, (id, exec), report);
                }
            },
        }
    }

    fn stop_if_suspended(&self, id: InstanceId) {
        if self.suspended.is_some()
            && let Some(record) = self.manager.record(id).filter(|record| record.is_running())
        {
            let grace = record.spec.grace.unwrap_or(self.shared.config.grace);
            tokio::spawn(operations::stop(self.shared.clone(), record.clone(), grace));
        }
    }

    fn resume_starts(&mut self) {
        for request in self.suspended.take().unwrap_or_default() {
            let id = request.id;
            if self.manager.record(id).map(|record| record.desired) == Some(DesiredState::Running) {
                self.begin_start(request);
            } else {
                let result = Err("the instance was stopped before it started".to_owned());
                self.step(Input::Completed { id, result });
            }
        }
    }

    fn step(&mut self, input: Input) {
        for effect in self.manager.step(input, node_time()) {
            self.execute(effect);
        }
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Save(record) => self.save(record),
            Effect::Forget(id) => self.shared.table.forget(id),
            Effect::Start(request) => match &mut self.suspended {
                Some(waiting) => waiting.push(request),
                None => self.begin_start(request),
            },
            Effect::CancelStart(id) => {
                if let Some(start) = self.starts.get(&id) {
                    start.cancel();
                }
            }
            Effect::Stop { id, grace } => {
                self.begin(id, |shared, record| operations::stop(shared, record, grace));
            }
            Effect::Release(id) => self.begin(id, operations::release),
            Effect::Destroy(id) => self.begin(id, operations::destroy),
            Effect::Probe {
                id,
                token,
                probe,
                timeout,
            } => {
                if let Some(record) = self.manager.record(id).cloned() {
                    let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
                    tokio::spawn(probes::run(shared, inbox, record, token, probe, timeout));
                }
            }
            Effect::Report { id, status } => {
                // Without its queue the session ends, and the next greeting has the status.
                let message = ToControl::Status { id, status };
                self.session
                    .take_if(|queue| queue.try_send(message).is_err());
            }
            Effect::MarkUnknown(ids) => {
                if let Err(e) = unknown::mark(&self.shared, &ids) {
                    tracing::warn!(error = %e, "could not mark the sandboxes that are unknown to the cluster; keeping their files");
                }
            }
            // `recover` ends orphans itself, because only it knows their drivers.
            Effect::RemoveOrphan(_) => {}
        }
    }

    fn save(&self, record: SavedInstance) {
        let (id, is_active) = (record.id, record.is_active());
        let before = self
            .shared
            .table
            .save(record)
            .and_then(|before| before.status());
        // The last release kept the secrets for a restart that is now cancelled.
        if !is_active && before.is_some_and(|s| matches!(s.phase, InstancePhase::Backoff { .. })) {
            // Queued behind a pending release, which needs them to redact the output.
            let shared = self.shared.clone();
            tokio::spawn(async move {
                if !shared.table.is_active(id) {
                    secrets::remove(&shared.config, id.0);
                }
            });
        }
    }

    fn begin_start(&mut self, request: StartRequest) {
        let (id, limit) = (request.id, self.shared.config.sandboxes_max);
        if request.fresh && self.manager.records().len() > limit as usize {
            let result = Err(format!(
                "this node has reached its limit of {limit} sandboxes; delete some"
            ));
            return self.inbox.input(Input::Completed { id, result });
        }
        let (cancel, inbox) = (CancellationToken::new(), self.inbox.clone());
        self.starts.insert(id, cancel.clone());
        self.begin(id, |shared, record| {
            let is_restart = record.status().is_some_and(|status| status.restarts > 0);
            start::run(shared, inbox, request, is_restart, cancel)
        });
    }

    /// Runs an operation and reports its completion, even after a panic.
    fn begin<F>(
        &self,
        id: InstanceId,
        operation: impl FnOnce(Arc<WorkerShared>, SavedInstance) -> F,
    ) where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let record = self.manager.record(id).expect("an operation has a record");
        let work = AssertUnwindSafe(operation(self.shared.clone(), record.clone()));
        let inbox = self.inbox.clone();
        tokio::spawn(async move {
            let result = work.catch_unwind().await;
            let result = result.unwrap_or_else(|_| Err(operations::PANICKED.to_owned()));
            inbox.input(Input::Completed { id, result });
        });
    }
}
