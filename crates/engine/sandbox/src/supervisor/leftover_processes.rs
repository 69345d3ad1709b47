//! Handles background processes left when a task's program exits. They get a grace period to finish
//! writing, then are stopped and listed in the report.

use std::time::{Duration, Instant};

use prism_sys::process;
use prism_sys::table::State;
use prism_types::{MessageMarker, RunNote};

use super::killing::orphans_of;
use super::run::RunKind;
use super::state::{Supervisor, TimerAction};
use crate::procfs;

/// How long those have that no longer hold the output. Also how often is looked whether they do.
const QUIET: Duration = Duration::from_millis(500);

/// Names that are told.
const NAMES: usize = 3;

impl Supervisor {
    /// A task's program is over, and others live that it has left.
    pub(super) fn note_left(&mut self, index: usize) {
        // From now on its output is read: what waits for its reader would never end.
        self.on_started(index, 0);
        let pid = self.run(index).map_or(0, |run| run.pid);
        let is_reaped = !self.by_pid.contains_key(&pid);
        let Some(run) = self.run(index) else {
            return;
        };
        if let Some(signal) = run.stop_signal.filter(|_| run.left.is_none() && !is_reaped) {
            run.left = Some(Instant::now());
            let rest = procfs::descendants(run.pid);
            if run.terminating {
                // A wrapper script died of the stop signal; its children get the remaining grace.
                self.signal_all(&rest, signal);
                return;
            }
            if !rest.is_empty() {
                run.problem
                    .get_or_insert((RunNote::LeftRunning.into(), told(&rest)));
            }
            self.kill(index);
        } else if run.stop_cause.is_none() && run.left.is_none() {
            run.left = Some(Instant::now());
            let id = run.id.clone();
            self.set_timer(id, QUIET, TimerAction::Leftovers);
        }
    }

    /// Looks for them in tasks whose first processes may be forks, which tell nothing but that there is news.
    pub(super) fn look_for_left(&mut self) {
        let tasks = match self.init_binaries {
            Some(_) => self.job_slot_users.clone(),
            None => self.by_pid.values().copied().collect(),
        };
        for index in tasks {
            if matches!(self.table[index].state(), State::ExitedWithOrphans { .. }) {
                self.note_left(index);
            }
        }
    }

    /// Looks whether they have had their while.
    pub(super) fn look_at_left(&mut self, index: usize) {
        let Some(run) = self.run(index) else {
            return;
        };
        let Some(since) = run.left.filter(|_| run.stop_cause.is_none()) else {
            return;
        };
        let (id, grace) = (run.id.clone(), Duration::from_millis(run.grace.0));
        let left = grace.saturating_sub(since.elapsed());
        if run.streams.iter().any(Option::is_some) && !left.is_zero() {
            self.set_timer(id, left.min(QUIET), TimerAction::Leftovers);
            return;
        }
        let (pid, plain) = (run.pid, run.kind == RunKind::Unsandboxed);
        let rest = match plain {
            true => {
                // Its number may be another's by now; that of its process group is not while somebody is in it.
                let mut rest = [procfs::in_process_group(pid), orphans_of(run)].concat();
                rest.sort_unstable();
                rest.dedup();
                rest
            }
            false => procfs::descendants(pid),
        };
        if rest.is_empty() {
            // What only its control group holds ends with that.
            if plain {
                self.set_timer(id, grace, TimerAction::Kill);
            }
            return;
        }
        run.problem
            .get_or_insert((RunNote::LeftRunning.into(), told(&rest)));
        for pid in rest {
            let _ = process::kill(pid.cast_signed(), libc::SIGTERM);
        }
        self.set_timer(id, grace, TimerAction::Kill);
    }
}

/// Describes the processes that a program left running.
pub fn told(rest: &[u32]) -> String {
    let mut names: Vec<String> = rest.iter().filter_map(|pid| procfs::name(*pid)).collect();
    names.sort();
    names.dedup();
    if names.len() > NAMES {
        names.truncate(NAMES);
        names.push("others".to_owned());
    }
    let (many, they) = match rest.len() {
        1 => ("a program".to_owned(), "was"),
        n => (format!("{n} programs"), "were"),
    };
    format!(
        "{left} {many} running ({}), which {they} stopped: use `wait` in the script to wait for background processes",
        names.join(", "),
        left = MessageMarker::LeftRunning
    )
}
