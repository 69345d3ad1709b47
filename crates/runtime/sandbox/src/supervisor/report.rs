//! Builds the report of a finished run.

use prism_sys::process::ChildExit;
use prism_sys::start_error::StartErrorKind;
use prism_sys::table::State;
use prism_types::{ExitStatus, Millis, RunNote, RunNotes, RunReport, StopCause};
use rustix::process::{Resource, getrlimit};

use super::disk::DiskAccount;
use super::limits::{self, TmpfsUsage};
use super::run::{Run, RunKind, RunPhase};
use super::state::Supervisor;
use crate::cgroup::CgroupOutcome;
use crate::hints;

impl Supervisor {
    /// How a run ended, what it used, and which limits it hit.
    pub(super) fn report(&self, index: usize, run: &mut Run, child_exit: ChildExit) -> RunReport {
        let state = self.status_table[index].state();
        let (outcome, limit) = (self.outcome(run), run.limits.memory.0);
        let (notes, detail) = run.problem.take().unwrap_or_default();
        let mut report = RunReport {
            exit: exit_status(child_exit.status),
            cause: run.stop_cause.unwrap_or(StopCause::None),
            started: run.started,
            wall: Millis(u64::try_from(run.launched_at.elapsed().as_millis()).unwrap_or(u64::MAX)),
            cpu_us: child_exit.cpu_us.max(run.cpu_us_at_stop) + run.exec_cpu_us,
            memory_peak: run_memory_peak(outcome, child_exit.peak.max(run.exec_peak), limit),
            stdout_bytes: run.stream_bytes[0],
            stderr_bytes: run.stream_bytes[1],
            detail,
            notes,
        };
        let mut largest = 0;
        match state {
            State::Exited {
                status,
                cpu_us,
                peak,
            }
            | State::ExitedWithOrphans {
                status,
                cpu_us,
                peak,
            } => {
                report.exit = exit_status(status);
                report.cpu_us = cpu_us + run.exec_cpu_us;
                report.memory_peak = run_memory_peak(outcome, peak, limit);
                largest = peak;
            }
            State::Failed(reason) => {
                report.exit = ExitStatus::Unknown;
                report.cause = StopCause::StartFailed;
                report.detail = reason;
                report.notes = start_notes(self.status_table[index].failure_kind());
                return report;
            }
            State::Preparing | State::Running(_) => {}
        }
        report.cpu_us = report.cpu_us.max(self.cgroup_cpu_us(run).unwrap_or(0));
        self.find_cause(&mut report, run, outcome);
        let failed = report.exit != ExitStatus::Code(0);
        let limit_owner = match run.kind {
            RunKind::Exec(parent) => self.runs[parent].as_ref().unwrap_or(run),
            _ => run,
        };
        let (memory, pids) = (limit_owner.limits.memory.0, limit_owner.limits.pids);
        let mut files = TmpfsUsage::new(self.status_table[index].fs_stats(), largest);
        files.in_memory |= run.kind == RunKind::Task && run.scratch.is_none();
        if report.cause == StopCause::None && !failed && files.is_full() {
            // A shell can exit with 0 after one of its programs ran out of tmpfs space and left incomplete files.
            report.cause = StopCause::OutOfMemory;
        }
        limits::add_limit_notes(
            &mut report,
            run,
            outcome,
            (memory, pids, files),
            self.cgroup_driver.is_some(),
        );
        report
    }

    /// The CPU time of a run that has its own cgroup.
    pub(super) fn cgroup_cpu_us(&self, run: &Run) -> Option<u64> {
        let group = run.slot.as_ref()?.group.as_ref()?;
        self.cgroup_driver.as_deref()?.run_cpu_us(group)
    }

    /// Determines the stop cause of a run that the supervisor did not stop.
    fn find_cause(&self, report: &mut RunReport, run: &Run, outcome: CgroupOutcome) {
        let failed = report.exit != ExitStatus::Code(0);
        // A shell can exit with 0 after one of its programs was OOM-killed. For an exec, the victim
        // may have belonged to another command in the sandbox.
        let is_top_level = !matches!(run.kind, RunKind::Exec(_));
        let killed = outcome.out_of_memory && (is_top_level || self.may_be_victim(run, report));
        let out_of_memory = killed
            || report.notes.has(RunNote::SharedMemoryLimit)
            || run.limit_hits.was_out_of_memory(report.exit);
        let any_kill_is_fatal = is_top_level && (run.is_build_step || !run.has_docker_defaults());
        if report.cause == StopCause::None && out_of_memory && (failed || any_kill_is_fatal) {
            report.cause = StopCause::OutOfMemory;
        }
        if report.cause == StopCause::None && run.phase == RunPhase::Starting {
            report.cause = StopCause::StartFailed;
            report.replace_detail("killed during startup".into());
        }
        if report.cause == StopCause::None
            && (failed || is_top_level)
            && let Some(message) = run.disk.as_ref().and_then(DiskAccount::exceeded_message)
        {
            report.cause = StopCause::DiskExceeded;
            report.replace_detail(message);
        }
        let file_size_exits = [
            ExitStatus::Signal(libc::SIGXFSZ),
            ExitStatus::Code(128 + libc::SIGXFSZ),
        ];
        if report.cause == StopCause::None
            && run.kind == RunKind::Task
            && file_size_exits.contains(&report.exit)
            && getrlimit(Resource::Fsize).current.is_none()
            && let Some(account) = &run.disk
        {
            report.cause = StopCause::DiskExceeded;
            report.replace_detail(account.file_size_message());
        }

        if run.kind == RunKind::Unsandboxed
            && report.detail.is_empty()
            && let Some(reason) = hints::noexec_hint(report.exit, &self.home.dir)
        {
            report.add_note(RunNote::NoexecMount, &reason);
        }
    }

    /// Whether an OOM kill in the sandbox may have hit this exec. The kernel kills the largest process.
    pub(super) fn may_be_victim(&self, run: &Run, report: &RunReport) -> bool {
        let RunKind::Exec(parent) = run.kind else {
            return true;
        };
        let limit = self.runs[parent].as_ref().map_or(0, |s| s.limits.memory.0);
        let killed = [
            ExitStatus::Signal(libc::SIGKILL),
            ExitStatus::Code(128 + libc::SIGKILL),
        ];
        killed.contains(&report.exit) || report.memory_peak >= limit / 4
    }

    fn outcome(&self, run: &Run) -> CgroupOutcome {
        let Some(driver) = self.cgroup_driver.as_deref() else {
            return CgroupOutcome::default();
        };
        if let RunKind::Exec(parent) = run.kind {
            let group = self.runs[parent]
                .as_ref()
                .and_then(|sandbox| sandbox.slot.as_ref()?.group.as_ref());
            return CgroupOutcome {
                peak: None,
                inherited: 0,
                out_of_memory: group.is_some_and(|g| driver.oom_kills(g) > run.oom_kills_before),
                within_limit: group.is_some_and(|g| match driver.oom_events(g) {
                    Some(ooms) => ooms == run.ooms_before,
                    None => driver.outcome(g).within_limit,
                }),
                pids_refused: group
                    .map_or(0, |g| driver.pids_rejected(g))
                    .saturating_sub(run.pids_rejected_before),
            };
        }
        run.slot
            .as_ref()
            .and_then(|slot| slot.group.as_ref())
            .map_or_else(CgroupOutcome::default, |group| driver.outcome(group))
    }
}

/// The notes for a failed start.
pub fn start_notes(kind: StartErrorKind) -> RunNotes {
    match kind {
        StartErrorKind::ProgramAbsent | StartErrorKind::ProgramUnresolved => {
            RunNote::ProgramNotFound.into()
        }
        StartErrorKind::NoexecMount => RunNote::NoexecMount.into(),
        StartErrorKind::UserMissing => RunNote::UserNotFound.into(),
        StartErrorKind::DirectoryMissing => RunNote::DirectoryNotFound.into(),
        StartErrorKind::MountMissing => RunNote::MountMissing.into(),
        StartErrorKind::Namespaces
        | StartErrorKind::FilesUnusable
        | StartErrorKind::ShellUnusable
        | StartErrorKind::Other => RunNotes::NONE,
    }
}

/// Returns a run's peak memory use, from its cgroup and the peak of its `largest` process.
fn run_memory_peak(outcome: CgroupOutcome, largest: u64, limit: u64) -> u64 {
    match outcome.peak {
        None => largest,
        // Near the limit, the kernel reclaims an unknown part of the inherited memory.
        Some(peak) if limit > 0 && peak >= limit - limit / 100 => peak,
        Some(peak) if outcome.inherited < 1 << 20 => peak,
        Some(peak) => peak
            .saturating_sub(outcome.inherited)
            .max(largest)
            .min(peak),
    }
}

/// Converts a raw wait status.
pub fn exit_status(raw: i32) -> ExitStatus {
    if libc::WIFEXITED(raw) {
        ExitStatus::Code(libc::WEXITSTATUS(raw))
    } else if libc::WIFSIGNALED(raw) {
        ExitStatus::Signal(libc::WTERMSIG(raw))
    } else {
        ExitStatus::Unknown
    }
}
