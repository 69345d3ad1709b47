//! Reads a child's startup status and reports that the run has started.

use std::os::fd::AsFd;
use std::time::Instant;

use prism_runtime::RunEvent;
use prism_sys::table::State;
use rustix::event::epoll::EventFlags;

use super::journal::Record;
use super::output::{Input, Stream};
use super::run::{RunKind, RunPhase};
use super::state::Supervisor;
use super::token::{Token, unwatch, watch};

/// Above this many live runs, the descriptors of a slot are given up while a task runs, or at once for a sandbox, which may live
/// long. Below, the next run has the slot as it is.
pub(super) const PARK_ABOVE: usize = 1_000;
const PARK_SANDBOXES_ABOVE: usize = 200;

impl Supervisor {
    /// Looks at what children have told.
    pub(super) fn hear_children(&mut self) {
        let mut count = [0; 8];
        let _ = rustix::io::read(&self.wake, &mut count);
        self.hear_news();
        self.note_made();
        self.end_unmade();
        let now = Instant::now();
        for index in self.starting.clone() {
            match self.table[index].state() {
                State::Running(pid) if self.is_looked_at(index, now) => self.begin(index, pid),
                State::Ended { .. } | State::Left { .. } => self.begin(index, 0),
                State::Running(_) | State::Preparing | State::Failed(_) => {}
            }
        }
        self.look_for_left();
        self.give_lanes();
    }

    /// Gives the lanes of tasks whose program is over to those that are held.
    fn give_lanes(&mut self) {
        let over = |index: &usize| matches!(self.table[*index].state(), State::Ended { .. });
        let (over, live) = std::mem::take(&mut self.in_lanes)
            .into_iter()
            .partition(over);
        self.in_lanes = live;
        let over: Vec<usize> = over;
        for index in over {
            let Some(run) = self.run(index).filter(|run| !run.lane_given) else {
                continue;
            };
            run.lane_given = true;
            let id = run.id.clone();
            self.let_go(index);
            self.queue.over(&id);
            self.release();
            if self.table[index].stays() {
                self.finish_in_reusable(index);
            }
        }
    }

    /// A run's program runs (or, without one, its sandbox is ready): its streams are read, and it is told.
    pub(super) fn begin(&mut self, index: usize, told: u32) {
        let over = matches!(self.table[index].state(), State::Ended { .. });
        let epoll = self.epoll.as_fd();
        if let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut)
            && run.phase == RunPhase::Starting
            && !over
        {
            run.watched = true;
            for (n, stream) in run.streams.iter().enumerate() {
                if let Some(stream) = stream {
                    let token = Token::Stream(index, n);
                    watch(epoll, stream.fd(), token, EventFlags::IN);
                }
            }
        }
        self.announce(index, told);
    }

    /// Tells that a run has begun; it may be over already.
    pub(super) fn announce(&mut self, index: usize, told: u32) {
        // The death of one that is held closes what its beginning would.
        let run = self.runs[index].as_ref();
        if run.is_some_and(|run| self.shortage.is_returned(&run.id)) {
            return;
        }
        self.starting.retain(|i| *i != index);
        // It may have been made and have told of it since numbers were looked at last.
        self.note_one_made(index);
        self.leave_out_preparing(index);
        let live = self.by_id.len();
        let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut) else {
            return;
        };
        if run.phase == RunPhase::Running {
            return;
        }
        run.phase = RunPhase::Running;
        run.look = None;
        self.shortage.has_begun(&run.id);
        if matches!(run.kind, RunKind::Exec(_)) {
            run.pid = told;
            run.inner_pid = self.table[index].inner_pid();
            run.sessions.extend(self.table[index].session());
            self.by_pid.insert(told, index);
            self.busy.insert(told);
        }
        if run.is_instance() && run.ending.is_none() {
            self.busy.remove(&run.pid);
        }
        let many = match run.is_instance() {
            true => PARK_SANDBOXES_ABOVE,
            false => PARK_ABOVE,
        };
        if live > many
            && let Some(slot) = &mut run.slot
        {
            slot.park();
        }
        let (id, is_instance) = (run.id.clone(), run.is_instance());
        let unwanted = run.ending.is_some();
        self.events.push(RunEvent::Started {
            id: id.clone(),
            at: run.started,
            inner_pid: run.inner_pid,
            pid: run.pid,
        });
        self.journal.note(&Record::Run(run.observed()));
        if is_instance {
            self.exec_early(id);
        }
        if unwanted {
            self.kill(index);
        }
        if let Some(ended) = self.stray.remove(&told).filter(|_| told != 0) {
            self.on_exit(ended);
        }
    }

    /// The terminal of a run has come.
    pub(super) fn take_terminal(&mut self, index: usize) {
        let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut) else {
            return;
        };
        let Some(socket) = run.terminal_socket.take() else {
            return;
        };
        unwatch(self.epoll.as_fd(), socket.as_fd());
        let Ok(Some(master)) = prism_sys::stdio::receive_fd(socket.as_fd()) else {
            return;
        };
        let nonblocking = rustix::io::ioctl_fionbio(&master, true).is_ok();
        let copies = (master.try_clone(), master.try_clone());
        if let ((Ok(reader), Ok(writer)), true) = (copies, nonblocking) {
            let mut stream = Stream::new(reader, &run.logs, "stdout", run.log_bytes);
            if run.is_instance() {
                stream.append_to_existing();
            } else {
                stream.expect_reader(run.since + super::inside::READER_COMES);
            }
            let token = Token::Stream(index, 0);
            watch(self.epoll.as_fd(), stream.fd(), token, EventFlags::IN);
            run.streams[0] = Some(stream);
            run.watched = true;
            run.input = Some(Input::of_terminal(writer));
            run.terminal = Some(master);
        }
    }
}
