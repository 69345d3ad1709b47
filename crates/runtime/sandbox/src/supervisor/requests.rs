//! Handles daemon connections and requests.

use std::os::fd::AsFd;

use prism_runtime::{RunEvent, RunObservation, RuntimeError};
use prism_sys::{process, stdio};
use prism_types::{RunId, StopCause};
use rustix::event::epoll::{self, EventFlags};

use super::journal::Record;
use super::output::ReadOutcome;
use super::peers::Peer;
use super::run::{Run, RunKind, RunPhase};
use super::state::{Supervisor, now};
use super::token::{Token, unwatch, watch};
use crate::wire::{QueryResponse, Reply, Request, SupervisorQuery};

/// Maximum number of connected daemons. Normally there is one.
const MAX_PEERS: usize = 16;

impl Supervisor {
    /// Accepts pending daemon connections.
    pub(super) fn accept(&mut self) {
        while let Ok((socket, _)) = self.home.listener.accept() {
            let free = self.peers.iter().position(Option::is_none);
            let n = free.unwrap_or(self.peers.len());
            if n >= MAX_PEERS {
                continue;
            }
            if n == self.peers.len() {
                self.peers.push(None);
            }
            if let Ok(peer) = Peer::new(socket) {
                watch(
                    self.epoll.as_fd(),
                    peer.fd(),
                    Token::Peer(n),
                    EventFlags::IN,
                );
                self.peers[n] = Some(peer);
            }
        }
    }

    pub(super) fn drop_peer(&mut self, n: usize) {
        if let Some(peer) = self.peers[n].take() {
            unwatch(self.epoll.as_fd(), peer.fd());
            self.thaw_runs_of(n);
        }
    }

    pub(super) fn flush_peer(&mut self, n: usize) {
        let Some(peer) = &mut self.peers[n] else {
            return;
        };
        match peer.flush() {
            Ok(has_unsent) => {
                let mut events = EventFlags::IN;
                if has_unsent {
                    events |= EventFlags::OUT;
                }
                if has_unsent != peer.wants_write {
                    peer.wants_write = has_unsent;
                    let data = epoll::EventData::new_u64(Token::Peer(n).pack());
                    let _ = epoll::modify(self.epoll.as_fd(), peer.fd(), data, events);
                }
            }
            Err(_) => self.drop_peer(n),
        }
    }

    /// Reads and handles a daemon's requests.
    pub(super) fn serve_peer(&mut self, n: usize) {
        let Some(peer) = self.peers.get_mut(n).and_then(Option::as_mut) else {
            return;
        };
        let is_new = !peer.is_greeted();
        let Ok(requests) = peer.receive(&mut self.buffer) else {
            // Flush our greeting first, so that a daemon of another version can report the mismatch.
            let _ = peer.flush();
            self.drop_peer(n);
            return;
        };
        if is_new && self.peers[n].as_ref().is_some_and(Peer::is_greeted) {
            self.send_initial_state(n);
        }
        for request in requests {
            self.handle_request(n, request);
        }
    }

    /// Sends the state of all runs to a newly connected daemon.
    fn send_initial_state(&mut self, n: usize) {
        let hello = Reply::Hello {
            life: self.incarnation,
            lost: self.runs_lost,
            builds: true,
            format_5: true,
            guards_memory: self.cgroup_driver.is_some(),
        };
        let active = self.runs.iter().flatten();
        let started = active
            .filter(|run| run.phase == RunPhase::Running)
            .map(|run| RunEvent::Started {
                id: run.id.clone(),
                at: run.started,
                inner_pid: run.inner_pid,
                pid: run.pid,
            });
        let exited = self.finished.values().filter_map(|run| {
            Some(RunEvent::Exited {
                id: run.id.clone(),
                report: run.exited.clone()?,
            })
        });
        // The state already reflects this iteration's events, so send those only to the other daemons.
        let snapshot = Reply::Events(started.chain(exited).collect());
        let recent = Reply::Events(std::mem::take(&mut self.events));
        let affinity = self.affinity_reply();
        for (i, peer) in self.peers.iter_mut().enumerate() {
            let Some(peer) = peer else { continue };
            if i == n {
                let sent = peer.send(&hello).and_then(|()| peer.send(&snapshot));
                let _ = sent
                    .and_then(|()| affinity.iter().try_for_each(|affinity| peer.send(affinity)));
            } else if peer.is_greeted() {
                let _ = peer.send(&recent);
            }
        }
    }

    fn handle_request(&mut self, n: usize, request: Request) {
        match request {
            Request::Launch(batch) => self.accept_launches(batch),
            Request::Exec(exec) => self.accept_exec(exec),
            Request::Stop { ids, grace } => {
                self.return_queued_tasks(&self.queue.awaiting_slot(&ids));
                self.start_retries.stop(&ids);
                self.cancel_deferred_execs(&ids);
                self.stop(&ids, grace);
            }
            Request::Forget(ids) => self.forget(ids),
            Request::Renew { ids, until } => self.renew(&ids, until),
            Request::SetTimeLimit { ids, limit } => self.set_time_limit(&ids, limit),
            Request::Shutdown => self.shut_down(),
            Request::Ask {
                number,
                question: query,
            } => {
                let reply = Reply::Answer {
                    number,
                    answer: self.handle_query(n, query),
                };
                let sent = self.peers[n].as_mut().map(|peer| peer.send(&reply));
                if sent.is_some_and(|s| s.is_err()) {
                    self.drop_peer(n);
                }
            }
        }
    }

    fn forget(&mut self, ids: Vec<RunId>) {
        for id in &ids {
            self.finished.remove(id);
        }
        self.journal.push(&Record::Forgotten(ids));
    }

    fn handle_query(
        &mut self,
        peer: usize,
        query: SupervisorQuery,
    ) -> Result<QueryResponse, RuntimeError> {
        match query {
            SupervisorQuery::Input { id, bytes, eof } => self.write_input(&id, &bytes, eof),
            SupervisorQuery::Signal { id, signal } => self.signal(&id, signal),
            SupervisorQuery::Resize { id, rows, columns } => {
                let run = self.running_run(&id)?;
                let terminal = run.terminal.as_ref().ok_or_else(|| {
                    RuntimeError::Invalid(format!("{} has no terminal", id.label()))
                })?;
                stdio::resize(terminal.as_fd(), rows, columns)
                    .map_err(|e| RuntimeError::Invalid(format!("resize the terminal: {e}")))?;
                Ok(QueryResponse::Done)
            }
            SupervisorQuery::Freeze(_) if self.peers[peer].is_none() => {
                Ok(QueryResponse::Frozen(false))
            }
            SupervisorQuery::Freeze(id) => self.freeze(peer, &id).map(QueryResponse::Frozen),
            SupervisorQuery::Hold(id, held) => self.set_held(&id, held).map(QueryResponse::Frozen),
            SupervisorQuery::Thaw(id) => self.thaw(&id).map(QueryResponse::Frozen),
            SupervisorQuery::Observe => Ok(QueryResponse::Runs(self.observe())),
            SupervisorQuery::Usage(id) => self.usage(&id).map(QueryResponse::Usage),
            SupervisorQuery::Usages(ids) => Ok(QueryResponse::Usages(Vec::from_iter(
                ids.iter().map(|id| self.usage(id).ok()),
            ))),
            SupervisorQuery::FirstProcess(id) => {
                // The caller may write files in the sandbox, so scan its disk. It may also hold
                // sockets in its network namespace, which must therefore not be reused.
                if let Some(index) = self.by_id.get(&id) {
                    self.expect_outside_writer(*index);
                }
                let run = self.running_run(&id)?;
                if let Some(slot) = &mut run.slot {
                    slot.net = None;
                }
                if let Some(sandbox) = &mut run.reusable {
                    sandbox.was_entered = true;
                }
                self.first_process(&id)
            }
            SupervisorQuery::InspectFirstProcess(id) => self.first_process(&id),
            SupervisorQuery::Capabilities => Ok(QueryResponse::Capabilities(self.capabilities())),
        }
    }

    fn first_process(&mut self, id: &RunId) -> Result<QueryResponse, RuntimeError> {
        let run = self.running_run(id)?;
        match run.kind {
            RunKind::Exec(parent) => {
                let sandbox = self.runs[parent].as_ref();
                Ok(QueryResponse::Process(sandbox.map_or(0, |s| s.pid)))
            }
            // Its root is the host's, which file requests must not reach.
            RunKind::Unsandboxed if run.is_instance() => Err(RuntimeError::Unsupported(format!(
                "run {id} is unsandboxed and has no root of its own"
            ))),
            _ => Ok(QueryResponse::Process(run.pid)),
        }
    }

    pub(super) fn running_run(&mut self, id: &RunId) -> Result<&mut Run, RuntimeError> {
        let index = self.by_id.get(id).copied();
        index
            .and_then(|i| self.run(i))
            .filter(|run| run.phase == RunPhase::Running)
            .ok_or_else(|| RuntimeError::NotFound(format!("{} is not running", id.label())))
    }

    fn write_input(
        &mut self,
        id: &RunId,
        bytes: &[u8],
        eof: bool,
    ) -> Result<QueryResponse, RuntimeError> {
        let index = self.by_id.get(id).copied();
        let (index, run) = index
            .and_then(|i| Some((i, self.run(i)?)))
            .ok_or_else(|| RuntimeError::NotFound(format!("{} is not running", id.label())))?;
        let input = run.input.as_mut().ok_or_else(|| {
            RuntimeError::Invalid(format!("{} has no open standard input", id.label()))
        })?;
        input.add(bytes, eof)?;
        self.push_input(index);
        Ok(QueryResponse::Done)
    }

    /// Writes a run's buffered input.
    pub(super) fn push_input(&mut self, index: usize) {
        let Some(run) = self.runs.get_mut(index).and_then(Option::as_mut) else {
            return;
        };
        let Some(input) = &mut run.input else {
            return;
        };
        match input.push() {
            ReadOutcome::More => {
                let token = Token::Input(index);
                watch(self.epoll.as_fd(), input.fd(), token, EventFlags::OUT);
            }
            ReadOutcome::Drained => unwatch(self.epoll.as_fd(), input.fd()),
            ReadOutcome::Closed => {
                unwatch(self.epoll.as_fd(), input.fd());
                run.input = None;
            }
        }
    }

    fn signal(&mut self, id: &RunId, signal: i32) -> Result<QueryResponse, RuntimeError> {
        if !(1..=64).contains(&signal) {
            return Err(RuntimeError::Invalid(format!(
                "{signal} is not a valid signal"
            )));
        }
        let missing = || RuntimeError::NotFound(format!("{} is not running", id.label()));
        let index = *self.by_id.get(id).ok_or_else(missing)?;
        let run = self.run(index).ok_or_else(missing)?;
        if run.kind == RunKind::Sandbox && signal == libc::SIGKILL {
            run.stop_cause.get_or_insert(StopCause::Requested);
            self.kill(index);
            return Ok(QueryResponse::Done);
        }
        let is_command = matches!(run.kind, RunKind::Exec(_));
        let pid = self.program_pid(index).ok_or_else(missing)?;
        if is_command {
            self.signal_command(index, signal);
            return Ok(QueryResponse::Done);
        }
        process::kill(pid, signal)
            .map_err(|e| RuntimeError::NotFound(format!("signal {}: {e}", id.label())))?;
        Ok(QueryResponse::Done)
    }

    fn observe(&self) -> Vec<RunObservation> {
        let queued = self.queue.iter().map(|launch| RunObservation {
            id: launch.id.clone(),
            started: now(),
            pid: 0,
            logs: launch.logs.clone(),
            exited: None,
        });
        let active = self.runs.iter().flatten().map(Run::observed);
        active
            .chain(queued)
            .chain(self.backlog.observed())
            .chain(self.finished.values().cloned())
            .collect()
    }
}
