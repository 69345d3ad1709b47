//! Retries starts that failed for lack of processes, descriptors, memory or namespaces. A start
//! fails permanently once no other run could free the resource.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use prism_runtime::{Exec, Launch, RunObservation};
use prism_sys::start_error::StartErrorKind;
use prism_types::{Backoff, MessageMarker, RunId, RunNote, RunReport, StopCause};
use rustix::process::{Resource, getrlimit};

use super::missing_program;
use super::run::RunPhase;
use super::state::{Supervisor, now};
use crate::hints;

/// Delays between attempts to start runs during a shortage.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);

/// How long to keep retrying when no run here will exit and free resources. Other processes on the
/// host may still free some.
pub(super) const SHORTAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// Report detail for a run that was stopped before it started.
pub(super) const NOT_STARTED: &str = "stopped before it started";

/// A requested run that has not started yet.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly every value is a launch")]
pub enum PendingStart {
    /// A task or instance to launch.
    Launch(Launch),
    /// A command for a sandbox, with the sandbox's count of failed forks before this attempt.
    Exec(Exec, u64),
    /// The run was stopped before it started.
    Stopped,
    /// The run will not start and is being returned to the daemon.
    Returned,
}

/// The resource that ran out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScarceResource {
    /// Processes and threads.
    Processes,
    /// Open files.
    Files,
    /// Memory.
    Memory,
    /// Namespaces.
    Namespaces,
}

impl ScarceResource {
    /// Identifies the exhausted resource from the errno in an error message. The error may come
    /// from another process, as text.
    fn from_error(kind: StartErrorKind, message: &str) -> Option<Self> {
        let (_, errno) = message.rsplit_once("(os error ")?;
        match errno.split(')').next()?.parse().ok()? {
            libc::EAGAIN => Some(Self::Processes),
            libc::EMFILE | libc::ENFILE => Some(Self::Files),
            libc::ENOMEM => Some(Self::Memory),
            // In any other step, `ENOSPC` means a full disk.
            libc::ENOSPC if kind == StartErrorKind::Namespaces => Some(Self::Namespaces),
            _ => None,
        }
    }
}

/// Pending starts and their retry schedule.
#[derive(Debug, Default)]
pub struct StartRetries {
    pending: HashMap<RunId, PendingStart>,
    /// No run starts before this time.
    retry_at: Option<Instant>,
    backoff: Duration,
    /// Whether sandbox commands are also waiting for the retry.
    has_deferred_execs: bool,
    /// Start of the period with no other run that could free resources.
    idle_since: Option<Instant>,
}

impl StartRetries {
    /// Stores a request until its run has started.
    pub fn insert(&mut self, id: RunId, pending: PendingStart) {
        self.pending.insert(id, pending);
    }

    /// The launches that would be repeated after a failed start.
    pub fn launches_mut(&mut self) -> impl Iterator<Item = &mut Launch> {
        self.pending
            .values_mut()
            .filter_map(|pending| match pending {
                PendingStart::Launch(launch) => Some(launch),
                PendingStart::Exec(..) | PendingStart::Stopped | PendingStart::Returned => None,
            })
    }

    /// Forgets a run that has started and resets the backoff.
    pub fn mark_started(&mut self, id: &RunId) {
        self.pending.remove(id);
        self.backoff = Duration::ZERO;
        self.idle_since = None;
    }

    /// Marks runs as stopped so that they are not retried.
    pub fn stop(&mut self, ids: &[RunId]) {
        for id in ids {
            if !self.is_returned(id)
                && let Some(pending) = self.pending.get_mut(id)
            {
                *pending = PendingStart::Stopped;
            }
        }
    }

    /// Marks a pending launch for return to the daemon. Returns false if it is already stopped or being returned.
    pub fn mark_returned(&mut self, id: &RunId) -> bool {
        let pending = self.pending.get_mut(id);
        let launch = pending.filter(|pending| matches!(pending, PendingStart::Launch(_)));
        launch
            .map(|pending| *pending = PendingStart::Returned)
            .is_some()
    }

    /// Whether the run is being returned to the daemon.
    pub fn is_returned(&self, id: &RunId) -> bool {
        matches!(self.pending.get(id), Some(PendingStart::Returned))
    }

    /// Returns the time of the next retry.
    pub fn due(&self) -> Option<Instant> {
        self.retry_at
    }
}

impl Supervisor {
    /// Whether another run may start now.
    pub(super) fn may_start_run(&mut self) -> bool {
        if self.start_retries.retry_at.is_none() {
            self.start_retries.retry_at = self.reserve_start_capacity(Instant::now()).err();
        }
        self.start_retries.retry_at.is_none()
    }

    /// Whether any active run will exit by itself and free its resources. Instances do not.
    pub(super) fn will_free_resources(&self) -> bool {
        self.by_id.values().any(|index| {
            let run = self.runs[*index].as_ref();
            run.is_some_and(|run| run.phase == RunPhase::Running && !run.is_instance())
        })
    }

    /// Schedules a retry after a resource shortage. Returns false if the start should fail instead.
    fn should_retry_start(&mut self) -> bool {
        let now = Instant::now();
        let has_other_runs = self.will_free_resources();
        let shortage = &mut self.start_retries;
        if has_other_runs {
            shortage.idle_since = None;
        }
        let since = self.capacity.exhausted_since.unwrap_or(now);
        let since = *shortage.idle_since.get_or_insert(since);
        let should_retry_start =
            !self.stopping && (has_other_runs || now.duration_since(since) < SHORTAGE_TIMEOUT);
        if should_retry_start {
            shortage.backoff = RETRY_BACKOFF.after(shortage.backoff);
            shortage.retry_at = Some(now + shortage.backoff);
        }
        should_retry_start
    }

    /// Retries or fails a launch whose process could not be created.
    pub(super) fn on_launch_error(&mut self, launch: Launch, held: bool, message: String) {
        let resource = ScarceResource::from_error(StartErrorKind::Other, &message);
        if resource == Some(ScarceResource::Files) {
            // Pooled slots hold file descriptors.
            self.slots.clear(self.cgroup_driver.as_deref());
        }
        if resource.is_some() && self.should_retry_start() {
            return self.queue.put_back(launch, held);
        }
        self.queue.finish(&launch.id);
        self.release_held_tasks();
        let mut report = RunReport::not_started(now(), message);
        if let Some(resource) = resource {
            self.explain_shortage(resource, &mut report);
        }
        self.reject(launch.id.clone(), launch.logs, report);
        self.start_deferred_execs(launch.id);
    }

    /// Retries or fails a sandbox command whose process could not be created.
    pub(super) fn on_exec_error(&mut self, exec: Exec, message: String) {
        let resource = ScarceResource::from_error(StartErrorKind::Other, &message);
        if resource.is_some() && self.should_retry_start() {
            self.start_retries.has_deferred_execs = true;
            return self.deferred_execs.push(exec);
        }
        let mut report = RunReport::not_started(now(), message);
        if let Some(resource) = resource {
            self.explain_shortage(resource, &mut report);
        }
        self.reject(exec.id, exec.logs, report);
    }

    /// Ends the backoff when it is due and retries deferred commands. [`Supervisor::launch_queued`] retries launches.
    pub(super) fn retry_pending_starts(&mut self) {
        if self
            .start_retries
            .retry_at
            .is_some_and(|retry_at| retry_at > Instant::now())
        {
            return;
        }
        self.start_retries.retry_at = None;
        if std::mem::take(&mut self.start_retries.has_deferred_execs) {
            for exec in std::mem::take(&mut self.deferred_execs) {
                self.accept_exec(exec);
            }
        }
    }

    /// Inspects an exit before it is reported. Returns `None` if the run never started and is
    /// requeued or returned to the daemon.
    pub(super) fn filter_failed_start(
        &mut self,
        mut finished: RunObservation,
        kind: StartErrorKind,
    ) -> Option<RunObservation> {
        let pending = self.start_retries.pending.remove(&finished.id);
        if matches!(pending, Some(PendingStart::Returned)) {
            self.notify_returned(finished.id);
            return None;
        }
        let Some(report) = &mut finished.exited else {
            return Some(finished);
        };
        if report.cause != StopCause::StartFailed {
            self.start_retries.retry_at = None;
            return Some(finished);
        }
        let Some(pending) = pending else {
            return Some(finished);
        };
        // In the child, memory and descriptor errors come from the run's own limits.
        let resource =
            ScarceResource::from_error(kind, &report.detail).filter(|resource| match resource {
                ScarceResource::Processes | ScarceResource::Namespaces => true,
                ScarceResource::Files | ScarceResource::Memory => false,
            });
        let Some(resource) = resource else {
            if kind == StartErrorKind::ProgramAbsent
                && let Some(message) = missing_program::add_advice(&pending, &report.detail)
            {
                report.detail = message;
            }
            return Some(finished);
        };
        if matches!(pending, PendingStart::Stopped) {
            report.cause = StopCause::Requested;
            report.replace_detail(NOT_STARTED.to_owned());
            return Some(finished);
        }
        if self.is_at_own_limit(&pending) {
            report.notes.insert(RunNote::StartProcessLimit);
            report.detail = format!(
                "{}: this sandbox has reached its limit of {processes}; stop some, or create a sandbox with a higher `pids` limit",
                failed_step(&report.detail),
                processes = MessageMarker::AnyProcessLimit
            );
            return Some(finished);
        }
        let lease_valid = match &pending {
            PendingStart::Launch(launch) => {
                launch.lease.is_none() || self.leases.contains(&launch.id)
            }
            PendingStart::Exec(..) | PendingStart::Stopped | PendingStart::Returned => true,
        };
        if !lease_valid || !self.should_retry_start() {
            self.explain_shortage(resource, report);
            return Some(finished);
        }
        // The timeout restarts with the next attempt.
        self.timers.retain(|timer| timer.0.1 != finished.id);
        match pending {
            PendingStart::Launch(launch) => self.queue.push_first(launch),
            PendingStart::Exec(exec, _) => {
                self.start_retries.has_deferred_execs = true;
                self.deferred_execs.push(exec);
            }
            PendingStart::Stopped | PendingStart::Returned => {}
        }
        None
    }

    /// Whether a command failed to start because of its sandbox's process limit.
    fn is_at_own_limit(&self, pending: &PendingStart) -> bool {
        let PendingStart::Exec(exec, before) = pending else {
            return false;
        };
        let sandbox = self.by_id.get(&exec.inside);
        let sandbox = sandbox.and_then(|index| self.runs[*index].as_ref());
        let group = sandbox.and_then(|sandbox| sandbox.slot.as_ref()?.group.as_ref());
        let grouped = self.cgroup_driver.as_deref().zip(group);
        grouped.is_some_and(|(driver, group)| driver.pids_rejected(group) > *before)
    }

    /// Explains in `report` which limit caused a permanent failure and how to fix it.
    fn explain_shortage(&self, resource: ScarceResource, report: &mut RunReport) {
        let limit = match resource {
            ScarceResource::Processes => match self.account_process_limit() {
                Some(max) if self.processes().0 >= max - max / 4 => format!(
                    "this account has reached its limit of {max} {processes} (`ulimit -u`); stop some, or raise the limit",
                    processes = MessageMarker::AnyProcessLimit
                ),
                _ => format!(
                    "the node, container or service has reached its limit of {}; stop some, or raise the limit (docker run --pids-limit, or the \
                 service's TasksMax=)",
                    MessageMarker::AnyProcessLimit
                ),
            },
            ScarceResource::Files => {
                let max = getrlimit(Resource::Nofile).current;
                let max = max.map_or_else(String::new, |max| format!("{max} "));
                format!("the limit of {max}open files was reached (`ulimit -n`); raise the limit")
            }
            ScarceResource::Memory => "this node does not have enough free memory".to_owned(),
            ScarceResource::Namespaces => hints::NO_MORE_NAMESPACES.to_owned(),
        };
        report.detail = format!("{}: {limit}", failed_step(&report.detail));
        if resource == ScarceResource::Processes {
            report.notes.insert(RunNote::StartProcessLimit);
        }
    }
}

/// Returns the failed step from an error message, without the OS error text.
fn failed_step(message: &str) -> &str {
    message.rsplit_once(": ").map_or(message, |(step, _)| step)
}

#[cfg(test)]
mod tests {
    use super::{ScarceResource, StartErrorKind};

    #[test]
    fn only_resource_exhaustion_is_retryable() {
        let classify = |error, kind| {
            ScarceResource::from_error(
                kind,
                &format!("any step: {}", std::io::Error::from_raw_os_error(error)),
            )
        };
        for (error, resource) in [
            (libc::EAGAIN, Some(ScarceResource::Processes)),
            (libc::EMFILE, Some(ScarceResource::Files)),
            (libc::ENFILE, Some(ScarceResource::Files)),
            (libc::ENOMEM, Some(ScarceResource::Memory)),
            (libc::ENOSPC, Some(ScarceResource::Namespaces)),
            (libc::EPERM, None),
        ] {
            assert_eq!(classify(error, StartErrorKind::Namespaces), resource);
        }
        assert_eq!(classify(libc::ENOSPC, StartErrorKind::Other), None);
        assert_eq!(
            ScarceResource::from_error(StartErrorKind::ProgramAbsent, "program not found: x"),
            None
        );
    }
}
