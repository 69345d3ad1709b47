//! Models a worker's supervisor, whose process table and journal outlive the daemon. Exits are journalled before they are
//! reported, and kept until released.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_driver_kit::FakeHost;
use prism_spec::JobSpec;
use prism_types::{ExitStatus, Millis, Resources, RunReport, StopCause, TaskRef, TimeMs};

use crate::bugs::Bug;
use crate::invariants::{CheckResult, no_node_is_overcommitted};
use crate::sim::{Addr, Sim, Timer, task_trace_id};
use crate::work;
use crate::worker::Worker;

/// A supervisor's record of a process, retained after it exits.
#[derive(Clone, Debug)]
pub struct Run {
    resources: Resources,
    endless: bool,
    /// Whether the program has started.
    pub has_started: bool,
    /// The start time.
    pub started: TimeMs,
    /// Distinguishes this run from others of the same attempt.
    pub nonce: u64,
    /// When the run must be killed, on its machine's monotonic clock.
    pub lease: Option<u64>,
    /// Whether a stop was requested.
    pub stopping: bool,
    /// The exit report and printed result.
    pub exited: Option<(RunReport, Option<String>)>,
    /// Whether the exit is in the journal.
    pub journaled: bool,
}

/// The process table of a node.
pub type Runs = BTreeMap<TaskRef, Run>;

/// Checks that a starting single-instance run overlaps no other.
fn check_single_start(sim: &mut Sim, task: TaskRef, machine: u32, until: u64) -> CheckResult {
    let (paused, now) = (&sim.paused, sim.now);
    // A frozen worker wakes no earlier than now, and clock drift is far smaller than the lease's margin.
    let frozen_clock = |no| {
        let until = paused.get(&Addr::Worker(no)).copied();
        until.filter(|until| *until > now).map(|_| now)
    };
    sim.truth
        .single_runs
        .record_start(task, (machine, until), frozen_clock)
}

fn report(run: &Run, exit: ExitStatus, cause: StopCause, now: TimeMs) -> RunReport {
    RunReport {
        exit,
        cause,
        wall: now.since(run.started),
        cpu_us: run.nonce % 1_000_000,
        ..RunReport::not_started(run.started, "")
    }
}

impl Worker {
    fn wall(&self, sim: &Sim) -> TimeMs {
        TimeMs(self.clock.wall(sim.now))
    }

    fn supervisor_timer(&self, sim: &mut Sim, wait: u64, timer: Timer) {
        sim.timer(self.addr(), self.boot, wait, timer);
    }

    /// Accepts a task from the daemon and schedules its start.
    pub fn launch(&mut self, sim: &mut Sim, task: TaskRef, spec: &Arc<JobSpec>) {
        let run = Run {
            resources: spec.resources,
            endless: work::is_endless(work::number(spec)),
            has_started: false,
            started: self.wall(sim),
            nonce: sim.rng.next_u64() >> 16,
            lease: self.lease.filter(|_| spec.single_instance),
            stopping: false,
            exited: None,
            journaled: false,
        };
        let nonce = run.nonce;
        if let Some(until) = run.lease {
            let remaining = until.saturating_sub(self.clock.monotonic(sim.now));
            self.supervisor_timer(sim, remaining, Timer::Lease(task, nonce));
        }
        self.runs.insert(task, run);
        let wait = sim.rng.within(1, 15);
        self.supervisor_timer(sim, wait, Timer::RunStart(task));
    }

    /// Starts a task's program.
    pub fn on_run_start(&mut self, sim: &mut Sim, task: TaskRef) {
        let now = self.wall(sim);
        let clock = self.clock.monotonic(sim.now);
        let Some(run) = self.runs.get_mut(&task) else {
            return;
        };
        if run.has_started || run.exited.is_some() {
            return;
        }
        run.has_started = true;
        run.started = now;
        let lease = run.lease;
        if lease.is_some_and(|until| until <= clock) && !sim.has_bug(Bug::LeaseOutlived) {
            let nonce = run.nonce;
            return self.finish_run(
                sim,
                task,
                nonce,
                ExitStatus::Unknown,
                StopCause::LeaseExpired,
            );
        }
        if let Some(until) = lease {
            let verdict = check_single_start(sim, task, self.no, until);
            sim.check("single_runs_never_overlap", verdict);
        }
        sim.note(
            "run.begins",
            [u64::from(self.no), task_trace_id(task), run.nonce],
        );
        let (nonce, endless, stopped) = (run.nonce, run.endless, run.stopping);
        let verdict = sim.truth.recorded.check_start(task);
        sim.check("what_is_recorded_never_runs_again", verdict);
        let live = self.runs.iter();
        let live = live.filter(|(_, r)| r.has_started && r.exited.is_none() && !r.stopping);
        let verdict = no_node_is_overcommitted::check_start(
            &self.capacity,
            live.map(|(t, r)| (t, &r.resources)),
        );
        sim.check("no_node_is_overcommitted", verdict);
        if stopped {
            return self.supervisor_timer(sim, 1, Timer::Killed(task, nonce));
        }
        if !endless {
            let duration = match sim.rng.below(10) {
                0..=5 => sim.rng.within(20, 800),
                6..=8 => sim.rng.within(800, 5_000),
                _ => sim.rng.within(5_000, 60_000),
            };
            self.supervisor_timer(sim, duration, Timer::RunExit(task, nonce));
        }
        self.on_started(task, now);
        self.send_reports(sim);
    }

    /// Handles a run that exits on its own.
    pub fn on_run_exit(&mut self, sim: &mut Sim, task: TaskRef, nonce: u64) {
        let code = if sim.rng.permille(180) { 1 } else { 0 };
        self.finish_run(sim, task, nonce, ExitStatus::Code(code), StopCause::None);
    }

    /// Handles a run that exits after a stop request.
    pub fn on_killed(&mut self, sim: &mut Sim, task: TaskRef, nonce: u64) {
        self.finish_run(
            sim,
            task,
            nonce,
            ExitStatus::Signal(15),
            StopCause::Requested,
        );
    }

    /// Kills a run whose lease has expired, or resets the timer if it was renewed.
    pub fn on_lease(&mut self, sim: &mut Sim, task: TaskRef, nonce: u64) {
        let clock = self.clock.monotonic(sim.now);
        let run = self.runs.get(&task).filter(|r| r.nonce == nonce);
        let Some(until) = run.filter(|r| r.exited.is_none()).and_then(|r| r.lease) else {
            return;
        };
        if clock < until {
            // A slow clock may not have reached the expiry yet.
            let wait = (until - clock).max(1);
            return self.supervisor_timer(sim, wait, Timer::Lease(task, nonce));
        }
        if sim.has_bug(Bug::LeaseOutlived) {
            return;
        }
        sim.sometimes("a lease ended a run");
        self.finish_run(
            sim,
            task,
            nonce,
            ExitStatus::Signal(9),
            StopCause::LeaseExpired,
        );
    }

    /// Extends the leases of runs that are not stopping.
    pub fn renew(&mut self, sim: &mut Sim, tasks: &[TaskRef], until: u64) {
        for task in tasks {
            let run = self.runs.get_mut(task);
            let Some(run) = run.filter(|r| !r.stopping && r.exited.is_none()) else {
                continue;
            };
            if let Some(lease) = &mut run.lease {
                *lease = until.max(*lease);
                sim.truth.single_runs.record_renewal(*task, self.no, *lease);
            }
        }
    }

    fn finish_run(
        &mut self,
        sim: &mut Sim,
        task: TaskRef,
        nonce: u64,
        exit: ExitStatus,
        cause: StopCause,
    ) {
        let now = self.wall(sim);
        let running = self.runs.get_mut(&task).filter(|r| r.nonce == nonce);
        let Some(run) = running.filter(|r| r.has_started && r.exited.is_none()) else {
            return;
        };
        let report = report(run, exit, cause, now);
        let result = (report.failure().is_none()).then(|| format!("{{\"run\":{nonce}}}"));
        sim.note("run.ends", [u64::from(self.no), task_trace_id(task), nonce]);
        sim.truth.single_runs.record_exit(task, self.no);
        sim.truth
            .runs
            .ended(self.node, task, &report, result.as_deref());
        run.exited = Some((report, result));
        let slow = sim.rng.permille(60);
        let wait = if slow {
            sim.rng.within(100, 2_000)
        } else {
            sim.rng.within(1, 10)
        };
        self.supervisor_timer(sim, wait, Timer::Journaled(task, nonce));
        if sim.has_bug(Bug::ReportedBeforeJournal) {
            self.on_exited(sim, task);
        }
    }

    /// Reports a run's exit, now that it is in the journal.
    pub fn on_journaled(&mut self, sim: &mut Sim, task: TaskRef, nonce: u64) {
        let run = self.runs.get_mut(&task).filter(|r| r.nonce == nonce);
        let Some(run) = run.filter(|r| r.exited.is_some()) else {
            return;
        };
        run.journaled = true;
        if !sim.has_bug(Bug::ReportedBeforeJournal) {
            self.on_exited(sim, task);
        }
    }

    /// Asks runs to stop within a grace period.
    pub fn stop_runs(&mut self, sim: &mut Sim, tasks: &[TaskRef], grace: Millis) {
        for task in tasks {
            let Some(run) = self.runs.get_mut(task) else {
                continue;
            };
            if run.stopping || run.exited.is_some() {
                continue;
            }
            run.stopping = true;
            sim.note(
                "run.stops",
                [u64::from(self.no), task_trace_id(*task), grace.0],
            );
            if run.has_started {
                let nonce = run.nonce;
                let wait = 1 + sim.rng.below(grace.0 + 4);
                self.supervisor_timer(sim, wait, Timer::Killed(*task, nonce));
            }
        }
    }

    /// Replaces a dead supervisor immediately. Running tasks are reported as lost, and tasks that
    /// had not started are forgotten.
    pub fn on_supervisor_death(&mut self, sim: &mut Sim) {
        if !self.powered {
            return;
        }
        sim.note(
            "supervisor.dies",
            [u64::from(self.no), self.runs.len() as u64, 0],
        );
        sim.sometimes("a supervisor died");
        self.change_host(sim, FakeHost::crash_runtime);
        self.runs.retain(|_, run| run.has_started);
        sim.truth.single_runs.record_machine_loss(self.no);
        let now = self.wall(sim);
        let mut lost = Vec::new();
        for (task, run) in &mut self.runs {
            if run.journaled {
                continue;
            }
            let report = report(run, ExitStatus::Unknown, StopCause::Lost, now);
            run.exited = Some((report, None));
            run.journaled = true;
            lost.push(*task);
        }
        for task in lost {
            self.on_exited(sim, task);
        }
        self.on_restarted(sim);
    }
}
