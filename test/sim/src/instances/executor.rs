//! Feeds a worker's instance manager and schedules its effects. Driver calls, their completions and
//! driver events are delayed separately, so a daemon can crash between any two.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};

use prism_driver::{Driver, DriverEvent, EventSink};
use prism_driver_kit::{FakeDriver, FakeHost, poll_once};
use prism_lifecycle::{Effect, Input, InstanceManager, NodeTime, SavedInstance};
use prism_protocol::ToControl;
use prism_types::{
    BootMs, DesiredState, InstanceId, InstancePhase, InstanceStatus, Millis, TimeMs,
};

use super::KINDS;
use crate::bugs::Bug;
use crate::invariants::a_daemon_restart_restarts_no_instance::{StopPermits, check_adoption};
use crate::invariants::a_stopped_instance_keeps_its_disk::DiskLedger;
use crate::invariants::restarts_respect_backoff::BackoffLedger;
use crate::sim::{Sim, Timer};
use crate::worker::Worker;

const GRACE: Millis = Millis(2_000);
/// Milliseconds for which a worker keeps an instance that the cluster does not know.
const UNKNOWN_RETENTION: u64 = 5_000;
/// Milliseconds between two inventories. Longer than the delay of any driver event.
const RECONCILE_INTERVAL: u64 = 3_000;

/// Delayed work of a daemon, which is lost if the daemon crashes.
#[derive(Clone, Debug)]
pub enum NodeStep {
    /// Calls the driver.
    Perform(Effect),
    /// Passes an input to the manager.
    Deliver(Input),
    /// Passes the driver's queued events to the manager.
    ReadEvents,
    /// Passes the driver's inventory to the manager.
    TakeInventory,
    /// Fires the timer that was set for this time.
    Wake(BootMs),
}

/// The instances of one worker. The host, the journal and the invariants' records outlive its daemon.
#[derive(Debug)]
pub struct InstanceNode {
    pub(crate) host: FakeHost,
    pub(crate) journal: BTreeMap<InstanceId, SavedInstance>,
    pub(crate) manager: InstanceManager,
    /// Statuses that wait for the session.
    pub(crate) reports: Vec<ToControl>,
    pub(super) driver: FakeDriver,
    pub(super) disks: DiskLedger,
    pub(super) stops: StopPermits,
    backoff: BackoffLedger,
    host_time: Arc<AtomicU64>,
    events: Receiver<DriverEvent>,
    wake: Option<BootMs>,
}

impl Default for InstanceNode {
    fn default() -> Self {
        let host_time = Arc::new(AtomicU64::new(0));
        let clock = Arc::clone(&host_time);
        let host = FakeHost::new(move || TimeMs(clock.load(Ordering::Relaxed)));
        Self {
            driver: FakeDriver::new(&host, &KINDS).with_optional_features(),
            host,
            journal: BTreeMap::new(),
            manager: InstanceManager::new(GRACE),
            reports: Vec::new(),
            disks: DiskLedger::default(),
            stops: StopPermits::default(),
            backoff: BackoffLedger::default(),
            host_time,
            events: channel().1,
            wake: None,
        }
    }
}

impl Worker {
    /// Reads the node's clocks, and sets the fake host's clock to match.
    pub(super) fn sync_time(&self, sim: &Sim) -> NodeTime {
        let wall = self.clock.wall(sim.now);
        self.instances.host_time.store(wall, Ordering::Relaxed);
        NodeTime {
            boot: BootMs(self.clock.monotonic(sim.now)),
            wall: TimeMs(wall),
        }
    }

    pub(crate) fn schedule(&self, sim: &mut Sim, wait: u64, step: NodeStep) {
        if sim.has_instances && self.up {
            sim.timer(
                self.addr(),
                self.incarnation,
                wait,
                Timer::Instances(Box::new(step)),
            );
        }
    }

    pub(super) fn schedule_soon(&self, sim: &mut Sim, step: NodeStep) {
        let longest = if sim.instance_rng.permille(100) {
            1_500
        } else {
            20
        };
        let wait = sim.instance_rng.within(1, longest);
        self.schedule(sim, wait, step);
    }

    /// Applies a fault to the host. The daemon, if it is running, learns of exits a little later.
    pub(crate) fn change_host(&self, sim: &mut Sim, change: impl FnOnce(&FakeHost)) {
        self.sync_time(sim);
        change(&self.instances.host);
        self.schedule_soon(sim, NodeStep::ReadEvents);
    }

    /// Rebuilds the manager from the journal and the driver when the daemon starts.
    pub(crate) fn recover_instances(&mut self, sim: &mut Sim) {
        let now = self.sync_time(sim);
        let node = &mut self.instances;
        let (sender, events) = channel();
        let sink: EventSink = Arc::new(move |event| _ = sender.send(event));
        let mut runs = poll_once(node.driver.recover(sink)).expect("the fake driver recovers");
        if sim.has_bug(Bug::RunsNotAdopted) {
            runs.clear();
        }
        let (manager, effects) =
            InstanceManager::recover(GRACE, node.journal.values().cloned(), runs, now);
        for id in node.host.running() {
            if node.stops.orphans.contains(&id) {
                continue;
            }
            sim.sometimes("a restarted daemon adopted an instance");
            let held = check_adoption(id, node.journal.get(&id), manager.record(id));
            sim.check("a_daemon_restart_restarts_no_instance", held);
        }
        node.backoff.on_recovery(sim.setup.kinds.clocks);
        (node.manager, node.events, node.wake) = (manager, events, None);
        self.schedule(sim, RECONCILE_INTERVAL, NodeStep::TakeInventory);
        self.begin_effects(sim, effects, now);
    }

    pub(crate) fn step_instances(&mut self, sim: &mut Sim, input: Input) {
        let now = self.sync_time(sim);
        let node = &mut self.instances;
        if matches!(input, Input::SessionOpened | Input::SessionClosed) {
            node.reports.clear();
        }
        if sim.has_bug(Bug::StopReportedEarly)
            && let Input::Order(order) = &input
            && order.replica.is_some()
            && order.desired == DesiredState::Deleted
        {
            node.reports.push(ToControl::Status {
                id: order.id,
                status: InstanceStatus::new(order.generation, InstancePhase::Gone),
            });
        }
        node.stops.on_input(&input);
        node.disks.on_input(&input);
        node.backoff.on_input(&input, now.boot);
        let effects = node.manager.step(input, now);
        self.begin_effects(sim, effects, now);
    }

    pub(crate) fn on_instance_step(&mut self, sim: &mut Sim, step: NodeStep) {
        match step {
            NodeStep::Perform(Effect::Start(request)) if self.blocks_agent_start(sim, &request) => {
                self.defer_agent_start(sim, request)
            }
            NodeStep::Perform(effect) => self.perform(sim, effect),
            NodeStep::Deliver(input) => self.step_instances(sim, input),
            NodeStep::ReadEvents => {
                while let Ok(event) = self.instances.events.try_recv() {
                    match event {
                        DriverEvent::Instance { id, run } => {
                            self.step_instances(sim, Input::Observed { id, run })
                        }
                        DriverEvent::Drift(report) => {
                            self.instances.reports.push(ToControl::Drift(report))
                        }
                        DriverEvent::Status { id, status } => {
                            self.step_instances(sim, Input::DriverStatus { id, status })
                        }
                        DriverEvent::Exec { .. } => {}
                    }
                }
            }
            NodeStep::TakeInventory => {
                self.schedule(sim, RECONCILE_INTERVAL, NodeStep::TakeInventory);
                let inventory = poll_once(self.instances.driver.inventory());
                if let Ok(Some(runs)) = inventory {
                    let kinds = self.instances.driver.kinds();
                    self.step_instances(sim, Input::Inventory { kinds, runs });
                }
            }
            NodeStep::Wake(at) if self.instances.wake == Some(at) => {
                self.instances.wake = None;
                self.step_instances(sim, Input::Tick);
            }
            NodeStep::Wake(_) => {}
        }
        self.send_reports(sim);
    }

    fn begin_effects(&mut self, sim: &mut Sim, effects: Vec<Effect>, now: NodeTime) {
        for effect in effects {
            let node = &mut self.instances;
            sim.check(
                "a_daemon_restart_restarts_no_instance",
                node.stops.on_effect(&effect),
            );
            node.backoff.check_effect(sim, &effect, now.boot);
            match effect {
                Effect::Save(record) => {
                    node.disks.on_save(&record, &node.host);
                    node.journal.insert(record.id, record);
                }
                Effect::Forget(id) => _ = node.journal.remove(&id),
                Effect::Report { id, status } => {
                    node.reports.push(ToControl::Status { id, status })
                }
                Effect::Drift(report) => node.reports.push(ToControl::Drift(report)),
                Effect::MarkUnknown(ids) => {
                    for id in ids {
                        self.schedule(
                            sim,
                            UNKNOWN_RETENTION,
                            NodeStep::Deliver(Input::UnknownExpired(id)),
                        );
                    }
                }
                other => self.schedule_soon(sim, NodeStep::Perform(other)),
            }
        }
        if let Some(at) = self.instances.manager.next_wake()
            && self.instances.wake.is_none_or(|set| at < set)
        {
            self.instances.wake = Some(at);
            self.schedule(
                sim,
                at.0.saturating_sub(now.boot.0).max(1),
                NodeStep::Wake(at),
            );
        }
    }
}
