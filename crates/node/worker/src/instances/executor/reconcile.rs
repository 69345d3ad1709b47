//! Passes the drivers' lists of runs to the manager, ends orphans and reports drift.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use prism_lifecycle::{Effect, Input, InstanceManager, InventoryEntry};
use prism_protocol::ToControl;
use prism_telemetry::{catalog, global};
use prism_types::{DriftReport, InstanceId};

use super::{InstanceExecutor, node_time};
use crate::instances::handle::ExecutorInbox;
use crate::instances::monitor::{DriverMonitor, DriverRuns, STARTUP_TIMEOUT};
use crate::instances::operations;
use crate::session::WorkerShared;

/// Without a session, older reports appear only in the node's log.
const MAX_UNSENT_DRIFT: usize = 256;

impl InstanceExecutor {
    pub(in crate::instances) async fn recover(
        shared: Arc<WorkerShared>,
        inbox: ExecutorInbox,
    ) -> Self {
        let drivers = shared.drivers.all();
        let records = shared.table.select(|record| Some(record.clone()));
        let kinds: Vec<String> = drivers.iter().flat_map(|d| d.kinds.clone()).collect();
        let (manager, effects) = InstanceManager::recover_except(
            &kinds,
            shared.config.grace,
            records,
            BTreeMap::new(),
            node_time(),
        );
        let mut executor = Self {
            shared: shared.clone(),
            inbox: inbox.clone(),
            manager,
            session: None,
            starts: BTreeMap::new(),
            volume_kills: BTreeMap::new(),
            forced_stops: BTreeMap::new(),
            listener_watches: Default::default(),
            pause_requests: Vec::new(),
            agent_tasks: BTreeMap::new(),
            held_events: (0..drivers.len())
                .map(|index| (index, Vec::new()))
                .collect(),
            unsent_drift: VecDeque::new(),
            last_spec: None,
            suspended: None,
            has_due_stops: false,
        };
        for effect in effects {
            executor.execute(effect);
        }
        for (index, registered) in drivers.iter().enumerate() {
            let monitor = DriverMonitor {
                shared: shared.clone(),
                inbox: inbox.clone(),
                index,
            };
            if let Some(runs) = monitor.recover(STARTUP_TIMEOUT).await {
                registered.refresh().await;
                executor.on_recovered(index, runs);
            }
            prism_spawn::task(monitor.run());
        }
        executor.adopt_members();
        executor
    }

    pub(super) fn on_recovered(&mut self, index: usize, mut runs: DriverRuns) {
        for (id, run) in &mut runs {
            self.adopt_agent(*id, run);
        }
        let input = Input::DriverRecovered {
            kinds: self.shared.drivers.kinds_of(index),
            runs: runs.clone(),
        };
        self.step_with_orphans(index, input, runs);
        self.stop_suspended();
        for event in self.held_events.remove(&index).unwrap_or_default() {
            self.on_event(index, event);
        }
    }

    /// Returns whether a difference needs confirmation.
    pub(super) fn on_inventory(
        &mut self,
        index: usize,
        mut runs: BTreeMap<InstanceId, InventoryEntry>,
    ) -> bool {
        for (id, entry) in &mut runs {
            self.hold_agent_exit(*id, &mut entry.run);
        }
        let kinds = self.shared.drivers.kinds_of(index);
        let unknown = runs
            .iter()
            .filter(|(id, _)| self.manager.record(**id).is_none());
        let unknown = unknown
            .map(|(id, entry)| (*id, entry.run.clone()))
            .collect();
        let input = Input::Inventory {
            kinds: kinds.clone(),
            runs,
        };
        self.step_with_orphans(index, input, unknown);
        self.manager.suspects_drift(&kinds)
    }

    /// Steps an input that may declare some of a driver's `runs` orphans.
    fn step_with_orphans(&mut self, index: usize, input: Input, mut runs: DriverRuns) {
        for effect in self.manager.step(input, node_time()) {
            if let Effect::RemoveOrphan(id) = &effect
                && let Some(run) = runs.remove(id)
            {
                let driver = self.shared.drivers.all()[index].driver.clone();
                prism_spawn::task(operations::stop_orphan(driver, *id, run));
            }
            self.execute(effect);
        }
    }

    pub(super) fn report_drift(&mut self, report: DriftReport) {
        tracing::warn!(instance = %report.instance, detail = %report.detail, "repairing drift");
        global().add(&catalog::DRIFT, [report.kind.as_str()], 1);
        if self.unsent_drift.len() >= MAX_UNSENT_DRIFT {
            self.unsent_drift.pop_front();
        }
        self.unsent_drift.push_back(report);
        self.send_drift();
    }

    pub(super) fn send_drift(&mut self) {
        while let Some(session) = &self.session
            && let Ok(permit) = session.try_reserve()
            && let Some(report) = self.unsent_drift.pop_front()
        {
            permit.send(ToControl::Drift(report));
        }
    }
}
