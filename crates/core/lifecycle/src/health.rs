//! Schedules the health probes of one run and counts their failures.

use prism_spec::HealthCheck;
use prism_types::{Backoff, BootMs, Health, Millis};

use crate::{Effect, SavedInstance};

/// Until a probe passes, delays double from the first value to the second, so that a rollout does
/// not wait for a whole interval.
const STARTUP_BACKOFF: Backoff = Backoff::from_millis(50, 1_000);

const MAX_DETAIL_CHARS: usize = 300;

#[derive(Debug)]
pub(crate) struct HealthMonitor {
    check: HealthCheck,
    /// When the next probe starts, or the probe in flight times out.
    pub(crate) due: BootMs,
    /// Token of the probe in flight: the time at which it started.
    in_flight: Option<u64>,
    /// A port has opened since the probe in flight started.
    is_outdated: bool,
    startup_steps: u32,
    start_period_end: BootMs,
    /// Earlier failures are not counted. At most one counts per interval, so that startup probes
    /// do not use up the retries.
    count_from: BootMs,
    failures: u32,
}

impl HealthMonitor {
    /// Monitors a run that started `age` ago.
    pub(crate) fn new(check: HealthCheck, age: Millis, now: BootMs) -> Self {
        let start_period = Millis(check.start_period.0.saturating_sub(age.0));
        Self {
            due: now.after(STARTUP_BACKOFF.delay_ms(0)),
            in_flight: None,
            is_outdated: false,
            startup_steps: 0,
            count_from: now.after(start_period.max(check.interval)),
            start_period_end: now.after(start_period),
            failures: 0,
            check,
        }
    }

    /// Starts a probe that is due, or fails one that has timed out.
    pub(crate) fn poll(&mut self, record: &mut SavedInstance, now: BootMs) -> Option<Effect> {
        if now < self.due {
            return None;
        }
        let timeout = self.check.timeout;
        if let Some(token) = self.in_flight {
            let error = format!("timed out after {timeout}");
            self.on_result(record, token, Err(error), now);
            return None;
        }
        self.in_flight = Some(now.0);
        self.due = now.after(timeout);
        Some(Effect::Probe {
            id: record.id,
            token: now.0,
            probe: self.check.probe.clone(),
            timeout,
        })
    }

    pub(crate) fn on_result(
        &mut self,
        record: &mut SavedInstance,
        token: u64,
        result: Result<(), String>,
        now: BootMs,
    ) {
        if self.in_flight != Some(token) {
            return;
        }
        self.in_flight = None;
        match result {
            Ok(()) => {
                self.failures = 0;
                record.slow_start = false;
                if record.expected_pages().is_empty() {
                    record.health = Health::Healthy;
                } else {
                    record.health = Health::Starting;
                }
                if !record.awaits_pages {
                    record.awaits_pages = record.health == Health::Starting;
                    record.health_detail.clear();
                }
            }
            Err(error) => self.on_failure(record, &error, now),
        }
        self.schedule(record.health, now);
    }

    /// Ends the probe in flight without a pass or a failure.
    pub(crate) fn on_skipped(&mut self, health: Health, token: u64, now: BootMs) {
        if self.in_flight == Some(token) {
            self.in_flight = None;
            self.schedule(health, now);
        }
    }

    /// Probes now, or right after the probe in flight, and restarts the startup backoff.
    pub(crate) fn expedite(&mut self, now: BootMs) {
        self.startup_steps = 0;
        match self.in_flight {
            Some(_) => self.is_outdated = true,
            // A token is the probe's start time, and names its exec, so no two probes may share one.
            None => self.due = self.due.min(now.after(Millis(1))),
        }
    }

    fn schedule(&mut self, health: Health, now: BootMs) {
        self.startup_steps = self.startup_steps.saturating_add(1);
        let is_outdated = std::mem::take(&mut self.is_outdated);
        self.due = match (health, self.check.start_interval) {
            (Health::Starting, _) if is_outdated => now.after(Millis(1)),
            (Health::Starting, Some(interval)) if now < self.start_period_end => {
                now.after(interval).min(self.start_period_end)
            }
            (Health::Starting, _) => now.after(
                STARTUP_BACKOFF
                    .delay_ms(self.startup_steps)
                    .min(self.check.interval),
            ),
            _ => now.after(self.check.interval),
        };
    }

    fn on_failure(&mut self, record: &mut SavedInstance, error: &str, now: BootMs) {
        let counts = now >= self.count_from;
        // Each change of the detail costs a journal write and a report.
        if counts || record.health_detail.is_empty() {
            record.health_detail = error.chars().take(MAX_DETAIL_CHARS).collect();
        }
        if counts {
            self.failures += 1;
            self.count_from = now.after(self.check.interval);
            if self.failures >= self.check.retries {
                // Compose never stops an unhealthy service, so its checks rarely allow enough time
                // for a first import or for recovery after a crash.
                record.slow_start |=
                    record.health == Health::Starting && record.spec.service.stack.is_some();
                record.health = Health::Unhealthy;
            }
        }
    }
}
