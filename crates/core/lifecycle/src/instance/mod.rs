//! The state machine of one instance. Input handlers only change state; `advance` then derives
//! the effects from that state.

mod drift;
mod guest;
mod operations;
mod orders;
mod recovery;
mod runs;

use prism_types::{BootMs, DesiredState, Health, InstanceStatus, Millis, TimeMs};

use crate::health::HealthMonitor;
use crate::manager::SessionState;
use crate::ports::{PortMonitor, PortScan};
use crate::{Effect, NodeTime, SavedInstance};
use operations::DriverOperation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunState {
    /// There is no run.
    Idle,
    /// A run is starting or running.
    Active,
    /// The driver has accepted a stop, and the exit is outstanding.
    Stopping,
    /// The run has finished and must be released.
    Finished,
}

#[derive(Debug)]
pub(crate) struct ManagedInstance {
    pub(crate) record: SavedInstance,
    /// Whether the leader has sent the instance's desired state in the current session.
    pub(crate) has_desired_state: bool,
    /// The last status sent in the current session.
    pub(crate) reported: Option<InstanceStatus>,
    /// When `advance` must run again without any input.
    pub(crate) wake: Option<BootMs>,
    /// Set when nothing is left and the manager must drop the instance.
    pub(crate) destroyed: bool,
    /// The driver has been unreachable since startup, so the state of the run is unknown.
    pub(crate) awaits_driver: bool,
    /// Set by recovery if the saved record is active but there is no run to adopt.
    pub(crate) interrupted: bool,
    /// The next start waits for a dependency, or for a volume or port of a stopping instance.
    pub(crate) start_blocked: bool,
    /// The driver's last inventory differed from the record, and no operation or event has happened since.
    pub(crate) drift_suspected: bool,
    run: RunState,
    /// Start time of the current run, once the driver has reported it.
    run_since: Option<TimeMs>,
    in_flight: Option<DriverOperation>,
    /// Consecutive failures of a stop, release or destroy.
    failed_attempts: u32,
    /// Earliest time of the next attempt after such a failure.
    retry_at: BootMs,
    /// Earliest time of the next start.
    start_at: BootMs,
    /// When the current run has lasted long enough to reset the backoff. `None` until it starts.
    stable_at: Option<BootMs>,
    monitor: Option<Box<HealthMonitor>>,
    port_monitor: Option<PortMonitor>,
}

impl ManagedInstance {
    pub(crate) fn new(record: SavedInstance) -> Self {
        Self {
            record,
            has_desired_state: false,
            reported: None,
            wake: None,
            destroyed: false,
            awaits_driver: false,
            interrupted: false,
            start_blocked: false,
            drift_suspected: false,
            run: RunState::Idle,
            run_since: None,
            in_flight: None,
            failed_attempts: 0,
            retry_at: BootMs(0),
            start_at: BootMs(0),
            stable_at: None,
            monitor: None,
            port_monitor: None,
        }
    }

    /// Appends the effects that are due and sets `wake`. `saved` is the record in the journal.
    pub(crate) fn advance(
        &mut self,
        saved: &SavedInstance,
        session: SessionState,
        default_grace: Millis,
        now: NodeTime,
        effects: &mut Vec<Effect>,
    ) {
        self.drop_unwanted_start();
        self.drop_stale_pause();
        let probe = self.poll_health(now.boot);
        let scan = self.poll_ports(now.boot);
        let timers = [
            self.monitor.as_ref().map(|monitor| monitor.due),
            self.port_monitor.as_ref().map(|monitor| monitor.due),
        ];
        self.wake = timers.into_iter().flatten().min();
        let operation = self.begin_operation(default_grace, now);
        let report = self.take_report(session);
        if self.destroyed {
            effects.push(Effect::Forget(self.record.id));
        } else if self.record != *saved || matches!(operation, Some(Effect::Start(_))) {
            effects.push(Effect::Save(self.record.clone()));
        }
        effects.extend([report, operation, probe, scan].into_iter().flatten());
    }

    pub(crate) fn on_probed(&mut self, token: u64, result: Result<(), String>, now: BootMs) {
        if let Some(monitor) = &mut self.monitor {
            monitor.on_result(&mut self.record, token, result, now);
        }
        if let Some(monitor) = &mut self.port_monitor {
            monitor.request_pending_pages(&self.record, now);
        }
    }

    pub(crate) fn on_probe_skipped(&mut self, token: u64, now: BootMs) {
        if let Some(monitor) = &mut self.monitor {
            monitor.on_skipped(self.record.health, token, now);
        }
    }

    pub(crate) fn on_ports_scanned(&mut self, token: u64, scan: PortScan, now: BootMs) {
        if let Some(monitor) = &mut self.port_monitor {
            monitor.on_result(&mut self.record, token, scan, now);
        }
    }

    pub(crate) fn on_listening(&mut self, now: BootMs) {
        if self.record.health != Health::Starting {
            return;
        }
        if let Some(monitor) = &mut self.monitor {
            monitor.expedite(now);
        }
        // Requests for pages keep their own pace, because each may write to the program's log.
        if let Some(monitor) = &mut self.port_monitor
            && self.record.awaits_ports()
        {
            monitor.expedite(now);
        }
    }

    /// A pause belongs to one run, and a stop takes precedence over it.
    fn drop_stale_pause(&mut self) {
        self.record.paused &= self.record.is_running();
        if !self.record.is_running() || self.must_stop() {
            self.record.pause_target = None;
        }
    }

    fn poll_health(&mut self, now: BootMs) -> Option<Effect> {
        let probe = self.monitor.as_mut()?.poll(&mut self.record, now);
        if self.must_stop() {
            self.monitor = None;
            return None;
        }
        probe
    }

    fn poll_ports(&mut self, now: BootMs) -> Option<Effect> {
        if self.must_stop() || !self.record.is_running() || !self.can_answer_probes() {
            self.port_monitor = None;
        }
        self.port_monitor.as_mut()?.poll(&self.record, now)
    }

    fn take_report(&mut self, session: SessionState) -> Option<Effect> {
        // The leader reassigns GPUs and ports as soon as it learns of an exit, so the report waits
        // for the first attempt to release them.
        let is_stopping = self.record.desired != DesiredState::Running && self.record.is_active();
        if session == SessionState::Closed || is_stopping || self.awaits_first_release() {
            return None;
        }
        // An exit without a generation is not repeated, because the leader could mistake it for the
        // exit of a later start. If the leader requested the stop, the instance's absence from the
        // next handshake confirms it.
        let repeat_exit =
            self.record.generation != 0 && self.record.desired == DesiredState::Running;
        if session == SessionState::Open && !repeat_exit {
            self.record.exit_unconfirmed = false;
        }
        let status = self.record.status()?;
        if self.reported.as_ref() == Some(&status) {
            return None;
        }
        self.reported = Some(status.clone());
        Some(Effect::Report {
            id: self.record.id,
            status,
        })
    }

    fn awaits_first_release(&self) -> bool {
        self.failed_attempts == 0
            && (self.run == RunState::Finished || self.in_flight == Some(DriverOperation::Release))
    }

    /// Whether a run that is no longer wanted may still use its volumes and ports.
    pub(crate) fn is_releasing_resources(&self) -> bool {
        let is_unwanted = self.record.desired != DesiredState::Running || self.record.run_abandoned;
        is_unwanted && (self.has_run() || self.awaits_first_release())
    }

    pub(crate) fn awaits_start(&self) -> bool {
        self.run == RunState::Idle && self.in_flight.is_none() && self.record.is_active()
    }

    pub(crate) fn has_kind(&self, kinds: &[String]) -> bool {
        kinds
            .iter()
            .any(|kind| kind == self.record.spec.kind.name())
    }

    fn is_agent(&self) -> bool {
        self.record.spec.agent.is_some()
    }

    fn has_run(&self) -> bool {
        matches!(self.run, RunState::Active | RunState::Stopping)
    }

    fn must_stop(&self) -> bool {
        self.record.must_stop()
    }
}
