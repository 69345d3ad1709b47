//! Kills work that is above its memory reservation just before the node runs out of memory. The
//! kernel's OOM killer ranks single processes by size, and knows nothing of reservations.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use prism_types::{MessageMarker, Millis, RunNote, StopCause};

use super::limits::format_size;
use super::run::{Run, RunKind};
use super::state::Supervisor;
use crate::{cgroup, procfs};

/// The next check comes before allocations at this rate can use up the headroom.
const GROWTH_BYTES_PER_MS: u64 = 4 << 20;
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The pause is at least this many times as long as the last check, which bounds its CPU use.
const PAUSE_FACTOR: u32 = 10;
/// How long killed processes may take to free their memory before others are chosen.
const EXIT_WAIT: Duration = Duration::from_secs(1);

/// Checks the free memory while any sandbox may exceed its reservation.
#[derive(Debug, Default)]
pub struct MemoryGuard {
    pub due: Option<Instant>,
    /// The earliest time for the next [`Supervisor::mark_excess`] in a shortage.
    pub next_marks: Option<Instant>,
    /// The processes of the latest kill, and its time.
    dying: Option<(Vec<u32>, Instant)>,
}

impl MemoryGuard {
    pub fn start(&mut self) {
        self.due.get_or_insert_with(Instant::now);
    }

    fn awaits_exits(&self, now: Instant) -> bool {
        let is_alive = |pid: &u32| procfs::stat(*pid).is_some_and(|it| !it.is_zombie);
        let dying = self.dying.as_ref();
        dying.is_some_and(|(pids, since)| now - *since < EXIT_WAIT && pids.iter().any(is_alive))
    }
}

/// The order in which kinds of work lose their memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum VictimRank {
    SandboxOrBuild,
    /// A paused sandbox has not caused the shortage, and loses all of its processes.
    PausedSandbox,
    Workload,
}

/// A run that may use more memory than it has reserved.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemoryUser {
    index: usize,
    rank: VictimRank,
    used: u64,
    reserved: u64,
}

impl MemoryUser {
    pub(super) fn is_above(&self) -> bool {
        self.used > self.reserved
    }
}

/// Chooses the runs whose use above their reservations covers `shortage`, largest excess first.
fn choose_victims(mut users: Vec<MemoryUser>, mut shortage: u64) -> Vec<MemoryUser> {
    users.retain(MemoryUser::is_above);
    users.sort_by_key(|it| (it.rank, Reverse(it.used - it.reserved)));
    users.retain(|it| {
        let is_needed = shortage > 0;
        shortage = shortage.saturating_sub(it.used - it.reserved);
        is_needed
    });
    users
}

impl Supervisor {
    pub(super) fn guard_memory(&mut self, now: Instant) {
        if self.memory_guard.due.is_none_or(|due| due > now) {
            return;
        }
        let is_needed = self
            .runs
            .iter()
            .flatten()
            .any(Run::is_overcommitted_sandbox);
        let Some(driver) = self.cgroup_driver.as_deref().filter(|_| is_needed) else {
            self.mark_excess(false);
            self.memory_guard = MemoryGuard::default();
            return;
        };
        let headroom = cgroup::memory_headroom(driver.parent()).unwrap_or(i64::MAX);
        if headroom < 0 && !self.memory_guard.awaits_exits(now) {
            let users = (0..self.runs.len()).filter_map(|index| self.memory_user(index));
            let victims = choose_victims(users.collect(), headroom.unsigned_abs());
            let pids = victims.into_iter().filter_map(|it| self.take_memory(it));
            self.memory_guard.dying = Some((pids.collect(), now));
        }
        let safe = Duration::from_millis(headroom.max(0).unsigned_abs() / GROWTH_BYTES_PER_MS);
        let pause = safe.max(now.elapsed() * PAUSE_FACTOR);
        self.memory_guard.due = Some(now + pause.clamp(INTERVAL_MIN, INTERVAL_MAX));
        self.mark_excess(safe < INTERVAL_MAX);
    }

    pub(super) fn memory_user(&self, index: usize) -> Option<MemoryUser> {
        let run = self.runs[index].as_ref()?;
        let reserved = run.limits.memory_reserved?.0;
        let group = &run.slot.as_ref()?.group.as_ref()?.name;
        Some(MemoryUser {
            index,
            rank: match run.kind {
                RunKind::Sandbox if run.hold.is_some() => VictimRank::PausedSandbox,
                RunKind::Sandbox => VictimRank::SandboxOrBuild,
                _ if run.is_build_step => VictimRank::SandboxOrBuild,
                _ => VictimRank::Workload,
            },
            used: self.cgroup_driver.as_deref()?.paging(group)?.unreclaimable,
            reserved,
        })
    }

    /// Kills the victim's largest process, as the kernel does at a memory limit, and returns its PID.
    fn take_memory(&mut self, victim: MemoryUser) -> Option<u32> {
        let run = self.runs[victim.index].as_ref()?;
        let group = &run.slot.as_ref()?.group.as_ref()?.name;
        let is_sandbox = run.kind == RunKind::Sandbox;
        let pids = self.cgroup_driver.as_deref()?.processes(group).into_iter();
        let pids = pids
            .map(i32::unsigned_abs)
            .filter(|pid| !is_sandbox || *pid != run.pid);
        let largest = pids.max_by_key(|pid| procfs::usage(*pid).1);
        let why = format!(
            "the node {} of memory while this {} used {}, above its reservation of {}; raise `reserve.memory`",
            MessageMarker::SharedMemoryLimit,
            if is_sandbox { "sandbox" } else { "instance" },
            format_size(victim.used),
            format_size(victim.reserved),
        );
        super::log_line(&format!("killing a process of {}: {why}", run.id.label()));
        let survives_kill =
            run.hold.is_none() && !run.is_build_step && (is_sandbox || run.has_docker_defaults());
        // Without processes, the memory is in files, which last as long as the run.
        let Some(pid) = largest.filter(|_| survives_kill) else {
            let init = run.pid;
            self.note_shortage(victim.index, why);
            self.stop_run(victim.index, StopCause::OutOfMemory, Millis(0));
            return Some(init);
        };
        let has_process = |index: &usize| {
            let exec = self.runs[*index].as_ref().filter(|exec| exec.pid != 0);
            exec.is_some_and(|exec| exec.pid == pid || procfs::descendants(exec.pid).contains(&pid))
        };
        let owner = self.commands_in(victim.index).find(has_process);
        match owner {
            None if is_sandbox => {
                self.run(victim.index)?.unreported_kill =
                    Some(format!("a background process was killed: {why}"));
            }
            owner => self.note_shortage(owner.unwrap_or(victim.index), why),
        }
        // The process may have exited.
        let _ = prism_sys::process::kill(pid.cast_signed(), libc::SIGKILL);
        Some(pid)
    }

    fn note_shortage(&mut self, index: usize, why: String) {
        if let Some(run) = self.run(index) {
            let (notes, detail) = run.problem.get_or_insert_default();
            notes.insert(RunNote::SharedMemoryLimit);
            *detail = why;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::VictimRank::{PausedSandbox, SandboxOrBuild, Workload};
    use super::{MemoryUser, choose_victims};

    fn victims(shortage: u64) -> Vec<usize> {
        let runs = [
            (SandboxOrBuild, 900, 900),
            (Workload, 800, 32),
            (SandboxOrBuild, 500, 480),
            (SandboxOrBuild, 164, 64),
            (PausedSandbox, 264, 64),
        ];
        let users = runs.into_iter().enumerate();
        let users = users.map(|(index, (rank, used, reserved))| MemoryUser {
            index,
            rank,
            used,
            reserved,
        });
        Vec::from_iter(
            choose_victims(users.collect(), shortage)
                .iter()
                .map(|it| it.index),
        )
    }

    #[test]
    fn only_as_many_runs_are_killed_as_the_shortage_needs() {
        assert_eq!(victims(100), [3]);
        assert_eq!(victims(101), [3, 2]);
    }

    #[test]
    fn a_run_within_its_reservation_is_never_a_victim() {
        assert_eq!(victims(u64::MAX), [3, 2, 4, 1]);
    }
}
