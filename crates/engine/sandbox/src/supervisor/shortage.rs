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

/// How long it is tried while nothing here runs that will end: others of this account or machine may make room.
pub(super) const ALONE: Duration = Duration::from_secs(3);

/// What is told of a run that was to end before it began.
pub(super) const NOT_STARTED: &str = "stopped before it started";

/// What was asked for and has not begun.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly every value is a launch")]
pub enum PendingStart {
    /// A run.
    Launch(Launch),
    /// A program in a sandbox, and how many processes that was refused before.
    Exec(Exec, u64),
    /// It was to end before it began.
    Stopped,
    /// It is not to begin, and goes back to the daemon.
    Returned,
}

/// What there is too little of.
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
    /// What a failure was for want of, by the kernel's number in its text, which may come from another process.
    fn of(kind: StartErrorKind, why: &str) -> Option<Self> {
        let (_, number) = why.rsplit_once("(os error ")?;
        match number.split(')').next()?.parse().ok()? {
            libc::EAGAIN => Some(Self::Processes),
            libc::EMFILE | libc::ENFILE => Some(Self::Files),
            libc::ENOMEM => Some(Self::Memory),
            // Elsewhere it is a disk that is full.
            libc::ENOSPC if kind == StartErrorKind::Namespaces => Some(Self::Namespaces),
            _ => None,
        }
    }
}

/// What is on its way, and when it is tried again.
#[derive(Debug, Default)]
pub struct StartRetries {
    asked: HashMap<RunId, PendingStart>,
    /// Nothing begins before.
    again: Option<Instant>,
    pause: Duration,
    /// Whether programs for sandboxes wait too.
    programs: bool,
    /// Since when nothing else runs that could make room.
    alone: Option<Instant>,
}

impl StartRetries {
    /// Keeps what is on its way, until it has begun.
    pub fn keep(&mut self, id: RunId, asked: PendingStart) {
        self.asked.insert(id, asked);
    }

    /// Something has begun.
    pub fn has_begun(&mut self, id: &RunId) {
        self.asked.remove(id);
        self.pause = Duration::ZERO;
        self.alone = None;
    }

    /// What is to end does not begin again.
    pub fn stop(&mut self, ids: &[RunId]) {
        for id in ids {
            if !self.is_returned(id)
                && let Some(asked) = self.asked.get_mut(id)
            {
                *asked = PendingStart::Stopped;
            }
        }
    }

    /// A launch that has not begun is to go back; false if it is to end, or going already.
    pub fn take_back(&mut self, id: &RunId) -> bool {
        let asked = self.asked.get_mut(id);
        let launch = asked.filter(|asked| matches!(asked, PendingStart::Launch(_)));
        launch
            .map(|asked| *asked = PendingStart::Returned)
            .is_some()
    }

    /// Whether it is going back.
    pub fn is_returned(&self, id: &RunId) -> bool {
        matches!(self.asked.get(id), Some(PendingStart::Returned))
    }

    /// When it is tried again.
    pub fn due(&self) -> Option<Instant> {
        self.again
    }
}

impl Supervisor {
    /// Whether another run may begin now.
    pub(super) fn may_begin(&mut self) -> bool {
        if self.start_retries.again.is_none() {
            self.start_retries.again = self.take_room(Instant::now()).err();
        }
        self.start_retries.again.is_none()
    }

    /// Whether something runs that will end by itself, as instances do not.
    pub(super) fn will_give_back(&self) -> bool {
        self.by_id.values().any(|index| {
            let run = self.runs[*index].as_ref();
            run.is_some_and(|run| run.phase == RunPhase::Running && !run.is_instance())
        })
    }

    /// Whether a start that failed for want of something is to be tried again.
    fn waits(&mut self) -> bool {
        let now = Instant::now();
        let others = self.will_give_back();
        let shortage = &mut self.start_retries;
        if others {
            shortage.alone = None;
        }
        let since = self.capacity.none_since.unwrap_or(now);
        let since = *shortage.alone.get_or_insert(since);
        let waits = !self.stopping && (others || now.duration_since(since) < ALONE);
        if waits {
            shortage.pause = RETRY_BACKOFF.after(shortage.pause);
            shortage.again = Some(now + shortage.pause);
        }
        waits
    }

    /// A launch failed before it had a process.
    pub(super) fn not_launched(&mut self, launch: Launch, held: bool, why: String) {
        let lack = ScarceResource::of(StartErrorKind::Other, &why);
        if lack == Some(ScarceResource::Files) {
            // Those that are ready for others have some.
            self.slots.clear(self.driver.as_deref());
        }
        if lack.is_some() && self.waits() {
            return self.queue.put_back(launch, held);
        }
        self.queue.finish(&launch.id);
        self.release_held_tasks();
        let mut report = RunReport::not_started(now(), why);
        if let Some(lack) = lack {
            self.explain_shortage(lack, &mut report);
        }
        self.reject(launch.id.clone(), launch.logs, report);
        self.start_deferred_execs(launch.id);
    }

    /// A program for a sandbox failed before it had a process.
    pub(super) fn not_executed(&mut self, exec: Exec, why: String) {
        let lack = ScarceResource::of(StartErrorKind::Other, &why);
        if lack.is_some() && self.waits() {
            self.start_retries.programs = true;
            return self.deferred_execs.push(exec);
        }
        let mut report = RunReport::not_started(now(), why);
        if let Some(lack) = lack {
            self.explain_shortage(lack, &mut report);
        }
        self.reject(exec.id, exec.logs, report);
    }

    /// Lets what waits be tried again, if that is due: programs for sandboxes here, runs by [`Supervisor::launch_queued`].
    pub(super) fn try_again(&mut self) {
        if self
            .start_retries
            .again
            .is_some_and(|again| again > Instant::now())
        {
            return;
        }
        self.start_retries.again = None;
        if std::mem::take(&mut self.start_retries.programs) {
            for exec in std::mem::take(&mut self.deferred_execs) {
                self.accept_exec(exec);
            }
        }
    }

    /// Looks at what is over before it is told: `None` if it never began, and is to begin later or goes back to the daemon.
    pub(super) fn begins_later(
        &mut self,
        mut over: RunObservation,
        kind: StartErrorKind,
    ) -> Option<RunObservation> {
        let asked = self.start_retries.asked.remove(&over.id);
        if matches!(asked, Some(PendingStart::Returned)) {
            self.tell_returned(over.id);
            return None;
        }
        let Some(report) = &mut over.exited else {
            return Some(over);
        };
        if report.cause != StopCause::StartFailed {
            self.start_retries.again = None;
            return Some(over);
        }
        let Some(asked) = asked else {
            return Some(over);
        };
        // Memory and files of its own are a child's own limits.
        let lack = ScarceResource::of(kind, &report.detail).filter(|lack| match lack {
            ScarceResource::Processes | ScarceResource::Namespaces => true,
            ScarceResource::Files | ScarceResource::Memory => false,
        });
        let Some(lack) = lack else {
            if kind == StartErrorKind::ProgramAbsent
                && let Some(why) = missing_program::explained(&asked, &report.detail)
            {
                report.detail = why;
            }
            return Some(over);
        };
        if matches!(asked, PendingStart::Stopped) {
            report.cause = StopCause::Requested;
            report.replace_detail(NOT_STARTED.to_owned());
            return Some(over);
        }
        if self.is_at_own_limit(&asked) {
            report.notes.insert(RunNote::StartProcessLimit);
            report.detail = format!(
                "{}: this sandbox has reached its limit of {processes}; stop some, or create a sandbox with a higher `pids` limit",
                step_of(&report.detail),
                processes = MessageMarker::AnyProcessLimit
            );
            return Some(over);
        }
        let in_time = match &asked {
            PendingStart::Launch(launch) => {
                launch.lease.is_none() || self.leases.contains(&launch.id)
            }
            PendingStart::Exec(..) | PendingStart::Stopped | PendingStart::Returned => true,
        };
        if !in_time || !self.waits() {
            self.explain_shortage(lack, report);
            return Some(over);
        }
        // Its time is to run from its next beginning.
        self.timers.retain(|timer| timer.0.1 != over.id);
        match asked {
            PendingStart::Launch(launch) => self.queue.push_first(launch),
            PendingStart::Exec(exec, _) => {
                self.start_retries.programs = true;
                self.deferred_execs.push(exec);
            }
            PendingStart::Stopped | PendingStart::Returned => {}
        }
        None
    }

    /// Whether it was its sandbox that allowed no more processes.
    fn is_at_own_limit(&self, asked: &PendingStart) -> bool {
        let PendingStart::Exec(exec, before) = asked else {
            return false;
        };
        let sandbox = self.by_id.get(&exec.inside);
        let sandbox = sandbox.and_then(|index| self.runs[*index].as_ref());
        let group = sandbox.and_then(|sandbox| sandbox.slot.as_ref()?.group.as_ref());
        let grouped = self.driver.as_deref().zip(group);
        grouped.is_some_and(|(driver, group)| driver.pids_rejected(group) > *before)
    }

    /// The reason of what is not tried again: whose limit it is, and what to do.
    fn explain_shortage(&self, lack: ScarceResource, report: &mut RunReport) {
        let limit = match lack {
            ScarceResource::Processes => match self.most_processes() {
                Some(most) if self.processes().0 >= most - most / 4 => format!(
                    "this account has reached its limit of {most} {processes} (`ulimit -u`); stop some, or raise the limit",
                    processes = MessageMarker::AnyProcessLimit
                ),
                _ => format!(
                    "the node, container or service has reached its limit of {}; stop some, or raise the limit (docker run --pids-limit, or the \
                 service's TasksMax=)",
                    MessageMarker::AnyProcessLimit
                ),
            },
            ScarceResource::Files => {
                let most = getrlimit(Resource::Nofile).current;
                let most = most.map_or_else(String::new, |most| format!("{most} "));
                format!("the limit of {most}open files was reached (`ulimit -n`); raise the limit")
            }
            ScarceResource::Memory => "this node does not have enough free memory".to_owned(),
            ScarceResource::Namespaces => hints::NO_MORE_NAMESPACES.to_owned(),
        };
        report.detail = format!("{}: {limit}", step_of(&report.detail));
        if lack == ScarceResource::Processes {
            report.notes.insert(RunNote::StartProcessLimit);
        }
    }
}

/// What failed, without the kernel's word for it.
fn step_of(why: &str) -> &str {
    why.rsplit_once(": ").map_or(why, |(step, _)| step)
}

#[cfg(test)]
mod tests {
    use super::{ScarceResource, StartErrorKind};

    #[test]
    fn only_what_others_give_back_is_waited_for() {
        let of = |error, kind| {
            ScarceResource::of(
                kind,
                &format!("any step: {}", std::io::Error::from_raw_os_error(error)),
            )
        };
        for (error, lack) in [
            (libc::EAGAIN, Some(ScarceResource::Processes)),
            (libc::EMFILE, Some(ScarceResource::Files)),
            (libc::ENFILE, Some(ScarceResource::Files)),
            (libc::ENOMEM, Some(ScarceResource::Memory)),
            (libc::ENOSPC, Some(ScarceResource::Namespaces)),
            (libc::EPERM, None),
        ] {
            assert_eq!(of(error, StartErrorKind::Namespaces), lack);
        }
        assert_eq!(of(libc::ENOSPC, StartErrorKind::Other), None);
        assert_eq!(
            ScarceResource::of(StartErrorKind::ProgramAbsent, "program not found: x"),
            None
        );
    }
}
