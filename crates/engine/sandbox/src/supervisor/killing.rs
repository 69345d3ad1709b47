//! Killing all that a run has started, with or without a pid namespace or a group of its own.

use prism_sys::process;

use super::run::{Kind, Run};
use super::state::Supervisor;
use crate::cgroup::{Driver, Group};
use crate::procfs;

impl Supervisor {
    /// Kills everything in a run.
    pub(super) fn kill(&mut self, index: usize) {
        if self.kill_when_made(index) {
            return;
        }
        let Some(run) = self.runs.get(index).and_then(Option::as_ref) else {
            return;
        };
        if run.pid == 0 {
            return;
        }
        if matches!(run.kind, Kind::Exec(_)) {
            return self.signal_command(index, libc::SIGKILL);
        }
        if run.over.is_some() {
            // Its number may be another's by now; `look_for_others` sees to the rest.
            self.kill_rest(run);
            return;
        }
        let alone = run.kind != Kind::Plain;
        // Named before: once the program is gone, they are children of others.
        let rest = if alone {
            Vec::new()
        } else {
            self.ungrouped_rest(run)
        };
        // First the program, so that it does not live to see the others die. A sandbox's first process takes its whole pid
        // namespace with it.
        let pid = run.pid;
        let _ = process::kill(pid.cast_signed(), libc::SIGKILL);
        if !alone {
            kill_all(&rest);
            self.kill_rest(run);
        }
        self.busy.insert(pid);
    }

    /// The group that a plain run has to itself.
    fn own_group<'a>(&self, run: &'a Run) -> Option<(&dyn Driver, &'a Group)> {
        let slot = run.slot.as_ref().filter(|_| run.kind == Kind::Plain)?;
        self.driver.as_deref().zip(slot.group.as_ref())
    }

    /// What a program outside of a pid namespace and of a group of its own has started.
    fn ungrouped_rest(&self, run: &Run) -> Vec<u32> {
        if run.pid == 0 || self.own_group(run).is_some() {
            return Vec::new();
        }
        procfs::descendants(run.pid)
    }

    /// Whether something lives that a plain run's program, which is over, has left.
    pub(super) fn rest_lives(&self, run: &Run) -> bool {
        match self.own_group(run) {
            Some((driver, group)) => !driver.is_empty(group),
            None => process::kill(-run.pid.cast_signed(), 0).is_ok(),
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
            kill_all(&self.ungrouped_rest(run));
        }
        let _ = process::kill(-run.pid.cast_signed(), libc::SIGKILL);
    }
}

fn kill_all(pids: &[u32]) {
    for pid in pids {
        let _ = process::kill(pid.cast_signed(), libc::SIGKILL);
    }
}
