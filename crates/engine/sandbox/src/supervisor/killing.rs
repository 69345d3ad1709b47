//! Kills all processes of a run, with or without a PID namespace or cgroup.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use prism_sys::process::{self, Fork};
use rustix::process::Uid;

use super::run::{Run, RunKind};
use super::signals::with_descendants;
use super::state::{Supervisor, TimerAction};
use super::survivors;
use crate::cgroup::{Driver, Group};
use crate::procfs;

impl Supervisor {
    /// Kills everything in a run.
    pub(super) fn kill(&mut self, index: usize) {
        self.kill_if_frozen(index);
        if self.kill_when_made(index) {
            return;
        }
        let Some(run) = self.runs.get(index).and_then(Option::as_ref) else {
            return;
        };
        if run.pid == 0 {
            return;
        }
        if matches!(run.kind, RunKind::Exec(_)) {
            return self.signal_command(index, libc::SIGKILL);
        }
        if run.kind == RunKind::Plain {
            let at = Instant::now() + survivors::AFTER;
            self.timers
                .push(Reverse((at, run.id.clone(), TimerAction::Survivors)));
        }
        if run.over.is_some() {
            // Its number may be another's by now; `look_for_others` sees to the rest.
            self.kill_rest(run);
            return;
        }
        let alone = run.kind != RunKind::Plain;
        // Named before: once the program is gone, they are children of others.
        let rest = if alone {
            Vec::new()
        } else {
            self.ungrouped_rest(run)
        };
        // First the program, so that it does not live to see the others die. A sandbox's first process takes its whole pid
        // namespace with it.
        let pid = run.pid;
        self.signal_all(&[pid], libc::SIGKILL);
        if !alone {
            self.signal_all(&rest, libc::SIGKILL);
            self.kill_rest(run);
        }
        self.busy.insert(pid);
    }

    /// The group that a plain run has to itself.
    fn own_group<'a>(&self, run: &'a Run) -> Option<(&dyn Driver, &'a Group)> {
        let slot = run.slot.as_ref().filter(|_| run.kind == RunKind::Plain)?;
        self.driver.as_deref().zip(slot.group.as_ref())
    }

    /// What a program outside of a pid namespace and of a group of its own has started.
    fn ungrouped_rest(&self, run: &Run) -> Vec<u32> {
        if run.pid == 0 || self.own_group(run).is_some() {
            return Vec::new();
        }
        [procfs::descendants(run.pid), orphans_of(run)].concat()
    }

    /// All processes of a plain run.
    pub(super) fn processes_of(&self, run: &Run) -> Vec<u32> {
        if let Some((driver, group)) = self.own_group(run) {
            let all = driver.processes(&group.name).into_iter();
            return all.map(i32::cast_unsigned).collect();
        }
        let mut all = [procfs::in_process_group(run.pid), orphans_of(run)].concat();
        if run.over.is_none() {
            all.extend(with_descendants(run.pid));
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Whether something lives that a plain run's program, which is over, has left.
    pub(super) fn rest_lives(&self, run: &Run) -> bool {
        match self.own_group(run) {
            Some((driver, group)) => !driver.is_empty(group),
            None => process::kill(-run.pid.cast_signed(), 0).is_ok() || !orphans_of(run).is_empty(),
        }
    }

    /// Kills what a program outside of a pid namespace of its own has started, and left if it is over.
    pub(super) fn kill_rest(&self, run: &Run) {
        if run.pid == 0 {
            return;
        }
        if let Some((driver, group)) = self.own_group(run) {
            if !driver.is_empty(group) {
                driver.kill(&group.name);
            }
        } else {
            self.signal_all(&self.ungrouped_rest(run), libc::SIGKILL);
        }
        let _ = process::kill(-run.pid.cast_signed(), libc::SIGKILL);
    }

    /// Signals processes of a run, whichever user they have become. Answers those that may not be.
    pub(super) fn signal_all(&self, pids: &[u32], signal: i32) -> Vec<u32> {
        let refuses =
            |pid: &u32| is_refused(*pid, signal) && self.is_refused_to_its_user(*pid, signal);
        pids.iter().copied().filter(refuses).collect()
    }

    /// Root of a container may lack the power to signal other users, and have that to become one, as the program did.
    fn is_refused_to_its_user(&self, pid: u32, signal: i32) -> bool {
        let Ok(found) = std::fs::metadata(format!("/proc/{pid}")) else {
            return false;
        };
        match process::fork(self.proof, 0, None) {
            Ok(Fork::Child) => {
                let _ = rustix::thread::set_thread_uid(Uid::from_raw(found.uid()));
                process::exit(i32::from(is_refused(pid, signal)))
            }
            Ok(Fork::Parent(child)) => {
                matches!(process::reap(Some(child), true), Ok(Some(ended)) if ended.status != 0)
            }
            Err(_) => false,
        }
    }
}

/// Sends a signal; says whether that is not allowed.
pub(super) fn is_refused(pid: u32, signal: i32) -> bool {
    process::kill(pid.cast_signed(), signal).is_err_and(|e| e.raw_os_error() == Some(libc::EPERM))
}

/// What a plain run has started and lost, parents first: in its session, whichever process group that has made for itself as `timeout` does,
/// or in one that it had when it was told to end. Orphans fall to whom this process has fallen to.
pub(super) fn orphans_of(run: &Run) -> Vec<u32> {
    let heir = std::os::unix::process::parent_id();
    let is_its = |family: procfs::ProcessStat| {
        !family.is_zombie && (family.session == run.pid || run.sessions.contains(&family.session))
    };
    let all = procfs::children(heir).into_iter();
    let own =
        all.filter(|pid| *pid != std::process::id() && procfs::family(*pid).is_some_and(is_its));
    own.flat_map(with_descendants).collect()
}
