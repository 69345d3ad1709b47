//! Schedules the port scans of one run. They decide readiness if there is no health check, and
//! show the leader which ports the next revision must open. A scan also requests [`pages`].

use prism_types::{BootMs, Health, Millis, PortStatus, ports_text};

use crate::{Effect, SavedInstance, pages};

/// The time after which a scan without an answer is repeated. It outlasts a request for a page.
const SCAN_TIMEOUT: Millis = Millis(45_000);

/// An undeclared port that opens later than this belongs to something like a debugger.
const DISCOVERY_PERIOD: Millis = Millis(300_000);

/// The answer to [`Effect::ScanPorts`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortScan {
    /// The state of the ports.
    Found(PortStatus),
    /// This scan failed, but a later one may succeed.
    Failed,
    /// The node cannot reach the instance's ports, so it does not wait for them.
    Unsupported,
}

#[derive(Debug)]
pub(crate) struct PortMonitor {
    /// When the next scan starts.
    pub(crate) due: BootMs,
    /// Token of the scan in flight: the time at which it started.
    in_flight: Option<u64>,
    /// A port has opened since the scan in flight started.
    is_outdated: bool,
    started: BootMs,
    /// Whether a scan of this run has succeeded. An older daemon may have started the run.
    has_result: bool,
    /// When the first scan for the awaited pages started.
    pages_since: Option<BootMs>,
}

impl PortMonitor {
    /// Monitors a run that started `age` ago, if other programs can connect to it.
    pub(crate) fn new(record: &SavedInstance, age: Millis, now: BootMs) -> Option<Self> {
        let has_address = record
            .replica
            .is_some_and(|replica| replica.address.is_some());
        let is_reachable = has_address && record.spec.is_service_member();
        (is_reachable || record.port_check.is_some()).then(|| Self {
            due: now.after(delay(record, Millis(0))),
            in_flight: None,
            is_outdated: false,
            started: BootMs(now.0.saturating_sub(age.0)),
            has_result: record.ports.is_some(),
            pages_since: None,
        })
    }

    /// Starts a scan that is due.
    pub(crate) fn poll(&mut self, record: &SavedInstance, now: BootMs) -> Option<Effect> {
        if now < self.due {
            return None;
        }
        self.in_flight = Some(now.0);
        if record.awaits_pages {
            self.pages_since.get_or_insert(now);
        }
        self.due = now.after(SCAN_TIMEOUT);
        let is_starting = self.age(now) < DISCOVERY_PERIOD || !record.health.is_ready();
        Some(Effect::ScanPorts {
            id: record.id,
            token: now.0,
            discover: record.spec.service.all_ports && (is_starting || !self.has_result),
        })
    }

    pub(crate) fn on_result(
        &mut self,
        record: &mut SavedInstance,
        token: u64,
        scan: PortScan,
        now: BootMs,
    ) {
        if self.in_flight != Some(token) {
            return;
        }
        self.in_flight = None;
        let is_found = matches!(scan, PortScan::Found(_));
        match scan {
            PortScan::Found(ports) => {
                self.has_result = true;
                record.ports = (ports != PortStatus::default()).then(|| Box::new(ports));
            }
            PortScan::Unsupported if record.awaits_ports() || record.awaits_pages => pass(record),
            PortScan::Unsupported | PortScan::Failed => {}
        }
        let waited = Millis(now.0.saturating_sub(self.pages_since.unwrap_or(now).0));
        if record.awaits_ports() {
            update_readiness(record, self.age(now));
        } else if record.awaits_pages
            && record.health == Health::Starting
            && pages::check_answers(record, waited)
        {
            pass(record);
        }
        self.due = now.after(match record.awaits_pages {
            // Each failed request may put a stack trace into the program's log.
            true => Millis((waited.0 / 2).clamp(100, 1_000)),
            false => delay(record, self.age(now)),
        });
        if is_found {
            self.request_pending_pages(record, now);
        }
        if std::mem::take(&mut self.is_outdated) && record.awaits_ports() {
            self.due = now.after(Millis(1));
        }
    }

    /// Scans now, or right after the scan in flight.
    pub(crate) fn expedite(&mut self, now: BootMs) {
        match self.in_flight {
            Some(_) => self.is_outdated = true,
            None => self.due = self.due.min(now),
        }
    }

    /// Brings the next scan forward if a page is due for its first request.
    pub(crate) fn request_pending_pages(&mut self, record: &SavedInstance, now: BootMs) {
        if self.in_flight.is_none() && record.has_pending_page() {
            self.due = self.due.min(now.after(Millis(1)));
        }
    }

    fn age(&self, now: BootMs) -> Millis {
        Millis(now.0.saturating_sub(self.started.0))
    }
}

/// Delays grow with the run's age, so that they add little to the time that a start takes.
fn delay(record: &SavedInstance, age: Millis) -> Millis {
    Millis(match record.awaits_ports() {
        true => (age.0 / 8).clamp(20, 1_000),
        false => (age.0 / 4).clamp(250, 60_000),
    })
}

fn update_readiness(record: &mut SavedInstance, age: Millis) {
    let Some(check) = &record.port_check else {
        return;
    };
    let missing = check.missing(&record.open_ports(), age);
    if missing.is_empty() && check.pages.is_empty() {
        return pass(record);
    }
    if missing.is_empty() {
        record.awaits_pages = true;
        return record.health_detail.clear();
    }
    let is_undeclared = missing.iter().all(|port| check.inherited.contains(port));
    let hint = match check.strict && is_undeclared {
        true => ", unlike the previous revision; if that is intended, add a health check",
        false => "",
    };
    record.health_detail = format!(
        "it accepts no connections on {}{hint}",
        ports_text(&missing)
    );
}

fn pass(record: &mut SavedInstance) {
    let open = record.open_ports();
    let next = record
        .port_check
        .take()
        .map(|check| check.after_pass(&open));
    record.port_check = next
        .filter(|check| !check.required.is_empty())
        .map(Box::new);
    record.awaits_pages = false;
    record.health = match record.spec.health_check() {
        Some(_) => Health::Healthy,
        None => Health::Unchecked,
    };
    record.health_detail.clear();
}
