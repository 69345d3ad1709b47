//! Handles exits, timeouts and stop requests.

use std::cmp::Reverse;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use prism_sys::process::ChildExit;
use prism_sys::table::State;
use prism_types::{GRACE, Millis, RunId, RunNote, RunNotes, RunReport, StopCause};

use super::limits;
use super::output::{ReadOutcome, Segments, Stream};
use super::run::{Run, RunKind, RunPhase};
use super::state::{Supervisor, TimerAction, now};
use super::token::unwatch;
use crate::procfs;

/// How often a run without a first process that waits is looked at while what is in it ends.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// So long the output of a command that is over is still taken from others that hold it: a `tee` has the last lines yet to pass on.
const LAST_LINES: Duration = Duration::from_millis(300);

impl Supervisor {
    /// A child has ended: a run's first process, a helper, or a program whose helper has not told of it yet.
    pub(super) fn on_exit(&mut self, mut ended: ChildExit) {
        if !self.by_pid.contains_key(&ended.pid) {
            self.note_made();
        }
        if self.accounts.is_counter(ended.pid) {
            self.disks_are_counted(ended.cpu_us);
        } else if let Some(index) = self.by_pid.remove(&ended.pid) {
            if let Some(gone) = self.run(index).and_then(|run| run.reusable.take()) {
                ended = gone.of_last_task(ended, &self.table[index]);
            }
            let apart = self.run(index).and_then(|run| run.apart.take());
            if let Some(why) = apart.and_then(|apart| apart.failure()) {
                self.table[index].failed_with(&why);
            }
            // What it told before it ended comes first. A task's end may be on its way; that of others is their process's.
            let told = matches!(self.table[index].state(), State::Ended { .. });
            if !told && self.run(index).is_some_and(|run| run.kind == RunKind::Task) {
                self.hear_news();
            }
            let ran = match self.table[index].state() {
                State::Ended { .. } | State::Left { .. } | State::Running(_) => true,
                // A plain child tells only of failure; what was killed on its way never ran.
                State::Preparing => self
                    .run(index)
                    .is_some_and(|run| run.kind == RunKind::Plain && run.ending.is_none()),
                State::Failed(_) => false,
            };
            if ran {
                self.announce(index, ended.pid);
            }
            if !self.waits_for_others(index, ended) {
                self.finish(index, ended);
            }
        } else if let Some(index) = self.helpers.remove(&ended.pid) {
            self.on_helper_exit(index, ended);
        } else if self.spawner_ended(ended.pid)
            || self.mover_ended(ended.pid)
            || self.reusable_ended(ended.pid)
        {
            // That is all.
        } else {
            self.stray.insert(ended.pid, ended);
        }
    }

    fn on_helper_exit(&mut self, index: usize, ended: ChildExit) {
        if let Some(run) = self.run(index) {
            run.helper = None;
        }
        match self.table[index].state() {
            State::Running(pid) => self.begin(index, pid),
            _ => self.finish(index, ended),
        }
    }

    /// Writes a run's report, tells it, and gives back what it held.
    pub(super) fn finish(&mut self, index: usize, ended: ChildExit) {
        self.note_shared_hits();
        // The next run reuses the cgroup.
        self.end_freeze(index);
        self.finish_inside(index);
        self.starting.retain(|i| *i != index);
        let Some(mut run) = self.runs[index].take() else {
            return;
        };
        if let Some(helper) = run.helper.take() {
            // Its own end is no news any more, and the index may be another run's by then.
            self.helpers.remove(&helper);
        }
        if run.kind == RunKind::Plain {
            self.kill_rest(&run);
            crate::short_path::remove(&run.logs);
        }
        // Nothing of it runs any more: the next begins while this one's affairs are put in order.
        self.by_id.remove(&run.id);
        self.in_lanes.retain(|i| *i != index);
        self.give_place_back(&mut run);
        if !run.lane_given {
            self.queue.over(&run.id);
            self.release();
        }
        let unsaved = self.close_streams(&mut run);
        let [out, err] = run.stream_bytes;
        self.queue
            .note_ended(&run.id, run.since.elapsed(), out.max(err));
        let mut report = self.report(index, &mut run, ended);
        self.name_full_disk(&run, &mut report);
        // `left` is set if processes outlived the program.
        if run.kind == RunKind::Plain && run.left.is_none() && report.failure().is_none() {
            self.reuse_scratch(&run);
        }
        let start_error = self.table[index].failure_kind();
        self.free.push(index);
        if let Some(slot) = run.slot.take() {
            if let Some(mut sandbox) = run.reusable.take() {
                sandbox.count(&self.table[index]);
                self.keep_reusable(sandbox, slot);
            } else if run.has_survivors && slot.group.is_some() {
                self.slots.abandon(slot);
            } else if run.kind == RunKind::Plain {
                self.slots.give_back_dying(slot);
            } else {
                self.slots.give_back(slot, self.driver.as_deref());
            }
        }
        if let RunKind::Exec(parent) = run.kind {
            let tells_of_kill =
                report.notes.has(RunNote::ProcessKilled) && self.may_be_victim(&run, &report);
            if report.cause == StopCause::OutOfMemory || tells_of_kill {
                self.blame_no_other(parent);
            }
            self.on_inner_end(parent, index, &report);
        }
        let mut observed = run.observed();
        observed.pid = 0;
        observed.exited = Some(report);
        if unsaved.iter().any(|stream| !stream.waits_for_reader()) {
            super::output_backlog::make_room(&run);
        }
        self.tell_of(observed, start_error, unsaved);
        if run.is_instance() {
            self.exec_early(run.id);
        }
    }

    /// An instance is over: so are commands that only waited for others in it, and its timers must not meet its next start.
    fn finish_inside(&mut self, index: usize) {
        let Some(run) = self.runs[index].as_ref().filter(|run| run.is_instance()) else {
            return;
        };
        if run.saves || run.kind != RunKind::Sandbox {
            self.timers.retain(|Reverse((_, id, _))| *id != run.id);
        }
        for command in self.inner(index).collect::<Vec<_>>() {
            if let Some(ended) = self.run(command).and_then(|run| run.over.take()) {
                self.finish(command, ended);
            }
        }
    }

    /// A program in a sandbox is over: its use is the sandbox's, and a sandbox that is to end may be waiting for it.
    fn on_inner_end(&mut self, parent: usize, index: usize, report: &RunReport) {
        let Some(sandbox) = self.run(parent) else {
            return;
        };
        sandbox.inner.retain(|exec| *exec != index);
        sandbox.inner_cpu_us += report.cpu_us;
        sandbox.inner_peak = sandbox.inner_peak.max(report.memory_peak);
    }

    /// Kills for want of memory that were told of one program of a sandbox are no reason for another to end.
    fn blame_no_other(&mut self, parent: usize) {
        let sandbox = self.runs[parent].as_ref();
        let group = sandbox.and_then(|sandbox| sandbox.slot.as_ref()?.group.as_ref());
        let Some((group, driver)) = group.zip(self.driver.as_deref()) else {
            return;
        };
        let kills = driver.kills(group);
        for other in self.inner(parent).collect::<Vec<_>>() {
            if let Some(other) = self.run(other) {
                other.kills_before = kills;
            }
        }
    }

    /// The programs in a sandbox.
    pub(super) fn inner(&self, parent: usize) -> impl Iterator<Item = usize> {
        let run = self.runs.get(parent).and_then(Option::as_ref);
        run.into_iter().flat_map(|run| run.inner.iter().copied())
    }

    /// Reads them to their end; answers what of them waits for room on the disk.
    fn close_streams(&mut self, run: &mut Run) -> Vec<Segments> {
        let mut unsaved = std::mem::take(&mut run.unsaved);
        let outlasted_wait =
            run.left.is_some() && run.streams.iter().flatten().any(Stream::has_writers);
        // What it left running in its sandbox may go on writing, to its terminal too.
        let others_write = matches!(run.kind, RunKind::Exec(_));
        for (n, stream) in run.streams.iter_mut().enumerate() {
            if let Some(mut stream) = stream.take() {
                if run.watched {
                    unwatch(self.epoll.as_fd(), stream.fd());
                }
                let flow = stream.drain(&mut self.buffer);
                run.stream_bytes[n] = stream.bytes();
                note_trouble(&mut run.trouble, &stream);
                run.cut[n] = limits::cut(&stream);
                let (source, segments) = stream.into_parts();
                unsaved.extend(segments);
                if others_write {
                    self.hear_no_more(source, flow);
                }
            }
        }
        if others_write && outlasted_wait {
            let (notes, _) = run.trouble.get_or_insert_default();
            notes.insert(RunNote::BackgroundOutput);
        }
        if let Some(input) = run.input.take() {
            unwatch(self.epoll.as_fd(), input.fd());
        }
        if let Some(pipe) = run.beginning.take() {
            unwatch(self.epoll.as_fd(), pipe.as_fd());
        }
        if let Some(socket) = run.terminal_socket.take() {
            unwatch(self.epoll.as_fd(), socket.as_fd());
        }
        run.terminal = None;
        unsaved
    }

    /// Ends runs for a reason, with grace.
    pub(super) fn stop(&mut self, ids: &[RunId], grace: Millis) {
        for launch in self.queue.take_out(ids) {
            let report = RunReport {
                cause: StopCause::Requested,
                ..RunReport::not_started(now(), "stopped before it started")
            };
            let id = launch.id.clone();
            self.refuse(launch.id, launch.logs, report);
            self.exec_early(id);
        }
        self.release();
        for id in ids {
            if let Some(index) = self.by_id.get(id) {
                self.end(*index, StopCause::Requested, grace);
            }
        }
    }

    pub(super) fn end(&mut self, index: usize, cause: StopCause, grace: Millis) {
        // One whose beginning was not heard of yet has its grace too.
        self.look_at(index);
        let is_untold = |run: &Run| {
            run.kind == RunKind::Task && run.phase == RunPhase::Starting && run.pid != 0
        };
        self.note_one_made(index);
        // The program may be at work before its first process has had a processor to say so.
        if self
            .run(index)
            .is_some_and(|run| is_untold(run) && !procfs::children(run.pid).is_empty())
        {
            self.begin(index, 0);
        }
        let Some(run) = self.run(index) else {
            return;
        };
        run.ending.get_or_insert(cause);
        let (id, kind, starting) = (run.id.clone(), run.kind, run.phase == RunPhase::Starting);
        if starting && matches!(kind, RunKind::Exec(_)) {
            // Its helper may be just between starting the program and telling of it; `begin` kills what it tells of.
            return;
        }
        if starting || grace == Millis(0) {
            self.kill(index);
            return;
        }
        if run.hold.is_some() {
            // Frozen processes could not use their grace period.
            self.release_hold(index);
            return self.end(index, cause, grace);
        }
        // A second signal would end what the first has begun to save the work.
        if !std::mem::replace(&mut run.saves, true)
            || !matches!(kind, RunKind::Task | RunKind::Plain)
        {
            self.terminate(index);
        }
        if kind != RunKind::Sandbox || self.look_for_others(index) {
            self.alarm(id, Duration::from_millis(grace.0), TimerAction::Kill);
        } else if let Some(idle) = self.run(index) {
            idle.saves = false;
        }
    }

    /// Asks everything in a run to end, programs before those that they have started: a shell would go on with its next line.
    fn terminate(&mut self, index: usize) {
        let Some(run) = self.runs.get(index).and_then(Option::as_ref) else {
            return;
        };
        if run.pid == 0 {
            return;
        }
        match run.kind {
            RunKind::Exec(_) => return self.signal_command(index, libc::SIGTERM),
            RunKind::Sandbox => return self.terminate_sandbox(index),
            RunKind::Task if run.is_instance() => return self.terminate_sandbox(index),
            RunKind::Task | RunKind::Plain => {}
        }
        if let Some(signal) = run.stop_signal {
            self.signal_all(&procfs::children(run.pid), signal);
            return;
        }
        let mut all = procfs::descendants(run.pid);
        if run.kind == RunKind::Task {
            self.signal_all(&all, libc::SIGTERM);
            return;
        }
        all.insert(0, run.pid);
        all.extend(super::killing::orphans_of(run));
        // By these they are known once their parents are gone.
        let session = |pid: u32| procfs::family(pid).map(|family| family.session);
        let of_all_runs = session(std::process::id());
        let sessions = all.iter().filter_map(|pid| session(*pid));
        let sessions = sessions.filter(|own| Some(*own) != of_all_runs).collect();
        let each: std::collections::BTreeSet<u32> = all.iter().copied().collect();
        let cpu_us = each.into_iter().map(|pid| procfs::usage(pid).0).sum();
        self.signal_all(&all, libc::SIGTERM);
        if let Some(run) = self.run(index) {
            run.cpu_us_when_ended = cpu_us;
            run.sessions = sessions;
        }
    }

    /// Whether a command or plain run whose program is over goes on, since others in it live: left by it, or asked to end too and still saving
    /// their work.
    fn waits_for_others(&mut self, index: usize, ended: ChildExit) -> bool {
        let run = self.runs.get_mut(index).and_then(Option::as_mut);
        let waits = |run: &&mut Run| match run.kind {
            RunKind::Plain => run.saves || run.ending.is_none(),
            RunKind::Exec(_) => {
                run.saves || run.watched && run.terminal.is_none() && run.ending.is_none()
            }
            RunKind::Task | RunKind::Sandbox => false,
        };
        let Some(run) = run.filter(waits) else {
            return false;
        };
        run.over = Some(ended);
        let plain = run.kind == RunKind::Plain;
        if !plain && !run.saves {
            run.left = Some(Instant::now());
        } else if !plain && run.ending.is_none() {
            // It was ended by a signal, which some of what it started may pay no heed to.
            let id = run.id.clone();
            self.alarm(id, Duration::from_millis(GRACE.0), TimerAction::Kill);
        }
        let live = self.look_for_others(index);
        if live && plain {
            self.note_left(index);
        }
        live
    }

    /// Whether something still uses its grace in a run that is being ended and has nobody to wait for it; else the run is over.
    fn look_for_others(&mut self, index: usize) -> bool {
        let Some(run) = self.runs.get(index).and_then(Option::as_ref) else {
            return false;
        };
        let live = match run.kind {
            RunKind::Sandbox => !run.inner.is_empty() || !procfs::children(run.pid).is_empty(),
            RunKind::Exec(_) if !run.saves => {
                run.left.is_some_and(|since| since.elapsed() < LAST_LINES)
                    && run.streams.iter().flatten().any(Stream::has_writers)
            }
            RunKind::Exec(_) => run.over.is_some() && !self.started_by(run).is_empty(),
            _ => run.over.is_some() && self.rest_lives(run),
        };
        if live {
            let id = run.id.clone();
            self.alarm(id, LOOK_AGAIN, TimerAction::Look);
        } else if run.kind == RunKind::Sandbox {
            self.kill(index);
        }
        live
    }

    /// The number of a run's program on the host. It is a child of ours or of a child of ours, so it is not reused under us for
    /// as long as that is not reaped; a task's is looked up among its first process's children just now.
    pub(super) fn program_of(&self, index: usize) -> Option<i32> {
        let run = self.runs.get(index)?.as_ref()?;
        let pid = match run.kind {
            RunKind::Task if !self.has_init(index) => run.pid,
            RunKind::Task => procfs::child_named(run.pid, self.table[index].pid())?,
            RunKind::Sandbox => return None,
            RunKind::Exec(_) | RunKind::Plain => run.pid,
        };
        i32::try_from(pid).ok().filter(|pid| *pid > 0)
    }

    /// Whether a run's first process is Prism's init and not its program.
    pub(super) fn has_init(&self, index: usize) -> bool {
        let kind = self.runs[index].as_ref().map(|run| run.kind);
        matches!(kind, Some(RunKind::Task | RunKind::Sandbox)) && self.table[index].pid() != 1
    }

    /// Does what is due.
    pub(super) fn fire_timers(&mut self, at: Instant) {
        while self.next_timer().is_some_and(|t| t <= at) {
            let Some(Reverse((_, id, alarm))) = self.timers.pop() else {
                return;
            };
            let Some(index) = self.by_id.get(&id).copied() else {
                continue;
            };
            match alarm {
                // What a program that was in time has left has a limit of its own.
                TimerAction::Timeout if self.run(index).is_some_and(|run| run.left.is_some()) => {}
                TimerAction::Timeout if self.table[index].has_ended_well() => {}
                TimerAction::Timeout if self.postpone_timeout(index) => {}
                TimerAction::Timeout => {
                    let grace = self.run(index).map_or(GRACE, |run| run.grace);
                    // What was killed for memory before may be all that it has waited for since.
                    let cause = match self.lacks_a_killed_one(index) {
                        true => StopCause::OutOfMemory,
                        false => StopCause::Timeout,
                    };
                    self.end(index, cause, grace);
                }
                TimerAction::Left => self.look_at_left(index),
                TimerAction::Kill => {
                    if let Some(run) = self.run(index) {
                        run.outlived_grace =
                            run.saves && matches!(run.kind, RunKind::Task | RunKind::Plain);
                    }
                    self.kill(index);
                }
                TimerAction::Survivors => self.leave_survivors(index),
                TimerAction::Look => self.look_after_end(index),
            }
        }
    }

    fn look_after_end(&mut self, index: usize) {
        if !self.look_for_others(index)
            && let Some(ended) = self.run(index).and_then(|run| run.over.take())
        {
            self.finish(index, ended);
        }
    }

    /// Takes what a stream brings.
    pub(super) fn pump(&mut self, index: usize, n: usize) {
        let flow = self.read(index, n);
        let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut) else {
            return;
        };
        if flow != Some(ReadOutcome::Over) {
            return;
        }
        if let Some(stream) = run.streams[n].take() {
            unwatch(self.epoll.as_fd(), stream.fd());
            run.stream_bytes[n] = stream.bytes();
            note_trouble(&mut run.trouble, &stream);
            run.cut[n] = limits::cut(&stream);
            run.unsaved.extend(stream.into_parts().1);
        }
        if matches!(run.kind, RunKind::Exec(_))
            && run.over.is_some()
            && run.streams.iter().all(Option::is_none)
        {
            self.look_after_end(index);
        }
    }
}

fn note_trouble(note: &mut Option<(RunNotes, String)>, stream: &Stream) {
    if note.is_none() {
        *note = stream
            .trouble()
            .map(|why| (RunNote::NotSaved.into(), why.to_owned()));
    }
}
