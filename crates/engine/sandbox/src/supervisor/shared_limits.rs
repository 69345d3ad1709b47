//! Attributes OOM kills and failed forks in an enclosing cgroup to the runs active at the time,
//! because the kernel does not count them per run.

use prism_types::{ExitStatus, MessageMarker, RunNote, RunReport, StopCause};

use super::limits::format_size;
use super::state::Supervisor;
use crate::cgroup::SharedLimit;

/// The limits of the container, service or login that the supervisor is in.
#[derive(Debug)]
pub struct SharedLimits {
    /// Only where runs have no groups.
    memory: Option<SharedLimit>,
    processes: SharedLimit,
}

/// What was counted while a run was live.
#[derive(Clone, Copy, Debug, Default)]
pub struct LimitHits {
    /// Whether the kernel killed a program for memory: its own, another run's, or one that is none of Prism's.
    pub killed: bool,
    refused: bool,
}

impl LimitHits {
    /// Whether a run that ended so lacked memory.
    pub fn lacked_memory(self, exit: ExitStatus) -> bool {
        // A shell tells of a killed program by its own status.
        let by_kill = [ExitStatus::Signal(9), ExitStatus::Code(137)].contains(&exit);
        self.killed && by_kill
    }
}

impl SharedLimits {
    pub fn find(are_grouped: bool) -> Self {
        Self {
            memory: (!are_grouped).then(SharedLimit::memory),
            processes: match are_grouped {
                true => SharedLimit::processes_above(),
                false => SharedLimit::processes(),
            },
        }
    }

    /// Adds the shared limits that were hit to a report.
    pub fn add_notes(hits: LimitHits, report: &mut RunReport) {
        let whose = || match crate::in_container() {
            true => "this container",
            false => "this account or service",
        };
        if hits.killed {
            // As it is now: a container's can be changed.
            let memory = match SharedLimit::memory().limit {
                Some(limit) => format!(
                    "the {} of memory available to {}",
                    format_size(limit),
                    whose()
                ),
                None => "the node's memory".to_owned(),
            };
            let why = match report.cause {
                StopCause::OutOfMemory => format!("{memory} {}", MessageMarker::SharedMemoryLimit),
                _ => format!(
                    "{memory} ran out and the kernel killed a process; if it belonged to this run, some results {may_be_missing}",
                    may_be_missing = MessageMarker::MaybeMissing
                ),
            };
            report.add_note(RunNote::SharedMemoryLimit, &why);
            if report.cause != StopCause::OutOfMemory {
                report.notes.insert(RunNote::MaybeMissing);
            }
        }
        let failed = report.exit != ExitStatus::Code(0);
        if hits.refused
            && failed
            && let Some(limit) = SharedLimit::processes().limit
        {
            let was_hit = match crate::in_container() {
                true => MessageMarker::ContainerLimit.to_string(),
                false => format!("account {}", MessageMarker::AccountLimit),
            };
            let why = format!(
                "the limit of {limit} {} for this {was_hit}",
                MessageMarker::AnyProcessLimit
            );
            report.add_note(RunNote::SharedProcessLimit, &why);
        }
    }
}

impl Supervisor {
    /// Notes what was counted since the last time. Called before a run begins or ends, so that the same runs were live all that time.
    pub(super) fn note_shared_hits(&mut self) {
        let shared = &mut self.shared_limits;
        let killed = shared.memory.as_mut().is_some_and(SharedLimit::was_hit);
        let refused = shared.processes.was_hit();
        if !killed && !refused {
            return;
        }
        for run in self.runs.iter_mut().flatten() {
            run.hits.killed |= killed;
            run.hits.refused |= refused;
        }
    }
}
