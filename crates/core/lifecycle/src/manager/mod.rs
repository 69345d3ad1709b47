//! Routes inputs to instances and keeps their timers.

mod dependencies;
mod drift;
mod session;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{BootMs, InstanceId, Millis};

use crate::claims::StoppingClaims;
use crate::instance::ManagedInstance;
use crate::{Effect, Input, NodeTime, ObservedRun, SavedInstance};
use dependencies::DependencyGate;
use drift::InventoryFindings;
use session::LeaderSession;

pub use dependencies::ServiceView;
pub(crate) use session::SessionState;
pub use views::ExecAdmission;

/// The lifecycle state of all instances on one node.
#[derive(Debug)]
pub struct InstanceManager {
    instances: BTreeMap<InstanceId, Box<ManagedInstance>>,
    timers: BTreeSet<(BootMs, InstanceId)>,
    session: LeaderSession,
    claims: StoppingClaims,
    gate: DependencyGate,
    /// By the kinds of each driver.
    findings: BTreeMap<Vec<String>, InventoryFindings>,
    default_grace: Millis,
    /// Effects of the current step.
    effects: Vec<Effect>,
}

impl InstanceManager {
    /// A manager without instances. `default_grace` applies to specs that set no grace period.
    pub fn new(default_grace: Millis) -> Self {
        Self {
            instances: BTreeMap::new(),
            timers: BTreeSet::new(),
            session: LeaderSession::default(),
            claims: StoppingClaims::default(),
            gate: DependencyGate::default(),
            findings: BTreeMap::new(),
            default_grace,
            effects: Vec::new(),
        }
    }

    /// Rebuilds the manager from one saved record per instance and the runs that the drivers know.
    pub fn recover(
        default_grace: Millis,
        records: impl IntoIterator<Item = SavedInstance>,
        observed: BTreeMap<InstanceId, ObservedRun>,
        now: NodeTime,
    ) -> (Self, Vec<Effect>) {
        Self::recover_except(&[], default_grace, records, observed, now)
    }

    /// Like [`Self::recover`], but instances of the `unreachable` kinds keep their saved status and
    /// get no operations or probes until [`Input::DriverRecovered`].
    pub fn recover_except(
        unreachable: &[String],
        default_grace: Millis,
        records: impl IntoIterator<Item = SavedInstance>,
        mut observed: BTreeMap<InstanceId, ObservedRun>,
        now: NodeTime,
    ) -> (Self, Vec<Effect>) {
        let mut manager = Self::new(default_grace);
        for record in records {
            let id = record.id;
            let run = observed.remove(&id);
            manager.insert(record);
            manager.update(id, now, |instance| match instance.has_kind(unreachable) {
                true => instance.defer_recovery(),
                false => instance.recover(run, now),
            });
        }
        manager.on_unclaimed_runs(observed, now);
        let effects = std::mem::take(&mut manager.effects);
        (manager, effects)
    }

    /// Handles one input in O(log n) per affected instance. Only the handshake and a driver's
    /// list of runs affect them all.
    #[must_use]
    pub fn step(&mut self, input: Input, now: NodeTime) -> Vec<Effect> {
        match input {
            Input::Order(order) => self.on_order(order, now),
            Input::SessionOpened => self.on_session_opened(),
            Input::Wanted(wanted) => self.on_wanted(&wanted, now),
            Input::Kept(kept) => self.on_kept(&kept),
            Input::SessionClosed => self.session = LeaderSession::default(),
            Input::UnknownExpired(id) => self.on_unknown_expired(id, now),
            Input::Prepared { id, pinned_image } => {
                self.update(id, now, |instance| instance.on_prepared(pinned_image));
            }
            Input::Completed { id, result } => {
                self.update(id, now, |instance| instance.on_completed(result, now));
            }
            Input::Observed { id, run } => {
                self.update(id, now, |instance| instance.on_observed(run, now));
            }
            Input::DriverStatus { id, status } => {
                self.update(id, now, |instance| instance.on_driver_status(status, now));
            }
            Input::Probed { id, token, result } => {
                self.update(id, now, |instance| {
                    instance.on_probed(token, result, now.boot)
                });
            }
            Input::ProbeSkipped { id, token } => {
                self.update(id, now, |instance| {
                    instance.on_probe_skipped(token, now.boot)
                });
            }
            Input::PortsScanned { id, token, scan } => {
                self.update(id, now, |instance| {
                    instance.on_ports_scanned(token, scan, now.boot)
                });
            }
            Input::Listening(id) => self.update(id, now, |it| it.on_listening(now.boot)),
            Input::PullFailed { id, error } => {
                self.update(id, now, |instance| instance.on_pull_failed(error, now));
            }
            Input::DriverRecovered { kinds, runs } => self.on_driver_recovered(&kinds, runs, now),
            Input::Inventory { kinds, runs } => self.on_inventory(kinds, &runs, now),
            Input::Blocked(id, all) => self.update(id, now, |it| it.record.add_blocked(all)),
            Input::LinkLost(id) => self.update(id, now, |instance| instance.on_link_lost(now)),
            Input::SetPaused(id, paused) => {
                self.update(id, now, |instance| {
                    instance.record.pause_target = Some(paused)
                });
            }
            Input::MovedIn(record) => self.on_moved_in(*record, now),
            Input::Tick => self.on_tick(now),
        }
        std::mem::take(&mut self.effects)
    }

    /// When the next [`Input::Tick`] is due. Any step can change this.
    pub fn next_wake(&self) -> Option<BootMs> {
        self.timers.first().map(|(at, _)| *at)
    }

    fn on_tick(&mut self, now: NodeTime) {
        let due = self.timers.iter().take_while(|(at, _)| *at <= now.boot);
        let due: Vec<InstanceId> = due.map(|(_, id)| *id).collect();
        self.advance_all(due, now);
    }

    fn insert(&mut self, record: SavedInstance) {
        for findings in self.findings.values_mut() {
            findings.orphans.remove(&record.id);
        }
        self.instances
            .insert(record.id, Box::new(ManagedInstance::new(record)));
    }

    /// Changes an instance, if it exists, and collects the effects that follow.
    fn update(&mut self, id: InstanceId, now: NodeTime, change: impl FnOnce(&mut ManagedInstance)) {
        let Some(instance) = self.instances.get_mut(&id) else {
            return;
        };
        let instance: &mut ManagedInstance = instance;
        if let Some(at) = instance.wake {
            self.timers.remove(&(at, id));
        }
        let saved = instance.record.clone();
        change(instance);
        let unblocked = if instance.is_releasing_resources() {
            self.claims.hold(&instance.record);
            Vec::new()
        } else {
            self.claims.release(id)
        };
        instance.start_blocked = self.gate.holds(instance, now.boot)
            || (instance.awaits_start() && self.claims.enqueue(&instance.record));
        instance.advance(
            &saved,
            self.session.state,
            self.default_grace,
            now,
            &mut self.effects,
        );
        if instance.destroyed {
            if instance.has_desired_state {
                self.session.add_tombstone(id, instance.record.generation);
            }
            self.instances.remove(&id);
        } else if let Some(at) = instance.wake {
            self.timers.insert((at, id));
        }
        self.advance_all(unblocked, now);
    }

    fn advance_all(&mut self, ids: Vec<InstanceId>, now: NodeTime) {
        for id in ids {
            self.update(id, now, |_| {});
        }
    }
}
