//! Simulated clients. They submit jobs, retry unanswered requests with the same idempotency key (possibly on another server),
//! cancel endless jobs and read state.

use std::collections::VecDeque;

use prism_store::StoreError;
use prism_types::JobId;

use crate::bugs::Bug;
use crate::invariants::reads_and_watches_never_go_back::WATCHED_PREFIX;
use crate::server::Server;
use crate::sim::{Addr, ClientRequest, ClientResponse, Msg, Sim, Timer, short_id};
use crate::work;

/// Maximum number of commits that a watch reads per poll.
const WATCH_BATCH: usize = 64;

#[derive(Clone, Debug)]
struct Op {
    id: u64,
    tries: u32,
    kind: OpKind,
    min_revision: u64,
}

#[derive(Clone, Copy, Debug)]
enum OpKind {
    Submit(u64),
    Cancel(JobId),
    Pause(JobId, bool),
    Read,
}

/// A simulated client, with at most one request in flight.
#[derive(Debug)]
pub struct Client {
    no: u32,
    op: Option<Op>,
    ops: u64,
    jobs_left: u32,
    /// Scheduled cancel, pause and resume requests with their due times, in order.
    plans: VecDeque<(u64, OpKind)>,
    leader_hint: Option<u32>,
    watched: u64,
    /// When set, the client sends its remaining work and issues no more reads.
    pub closing: bool,
    /// Counts of successful requests and of all attempts.
    pub done: (u64, u64),
}

impl Client {
    /// Creates a client that submits its share of the configured jobs.
    pub fn new(no: u32, sim: &mut Sim) -> Self {
        let jobs = sim.setup.jobs.div_ceil(sim.setup.clients);
        let client = Self {
            no,
            op: None,
            ops: 0,
            jobs_left: jobs,
            plans: VecDeque::new(),
            leader_hint: None,
            watched: 0,
            closing: false,
            done: (0, 0),
        };
        client.schedule_next(sim);
        client.timer(sim, 500, Timer::Watch);
        client
    }

    fn addr(&self) -> Addr {
        Addr::Client(self.no)
    }

    fn timer(&self, sim: &mut Sim, wait: u64, timer: Timer) {
        sim.timer(self.addr(), 0, wait, timer);
    }

    fn schedule_next(&self, sim: &mut Sim) {
        let wait = sim.rng.within(50, 2_000);
        self.timer(sim, wait, Timer::Next);
    }

    /// Whether the client has requests in flight or still to send.
    pub fn is_busy(&self) -> bool {
        self.op.is_some() || !self.plans.is_empty() || self.jobs_left > 0
    }

    /// Starts the next request, unless one is in flight.
    pub fn on_next(&mut self, sim: &mut Sim) {
        if self.op.is_some() {
            return;
        }
        let due = self
            .plans
            .front()
            .is_some_and(|(at, _)| *at <= sim.now || self.closing);
        let kind = if let Some((_, kind)) = self.plans.pop_front_if(|_| due) {
            kind
        } else if self.closing && self.jobs_left == 0 {
            return;
        } else if self.jobs_left > 0 && (self.closing || sim.rng.permille(600)) {
            self.jobs_left -= 1;
            sim.requests += 1;
            OpKind::Submit(sim.requests)
        } else {
            OpKind::Read
        };
        self.ops += 1;
        self.op = Some(Op {
            id: self.ops,
            tries: 0,
            kind,
            min_revision: sim.truth.reads.min_revision(),
        });
        self.send_attempt(sim);
    }

    fn send_attempt(&mut self, sim: &mut Sim) {
        let leader_hint = self.leader_hint.take();
        let server = leader_hint
            .or_else(|| sim.rng.pick(&sim.servers))
            .unwrap_or(0);
        let drops_key = sim.has_bug(Bug::RetryWithoutKey);
        let Some(op) = &mut self.op else {
            return;
        };
        op.tries += 1;
        self.done.1 += 1;
        let request = match op.kind {
            OpKind::Submit(number) => ClientRequest::Submit {
                number,
                keyed: op.tries == 1 || !drops_key,
            },
            OpKind::Cancel(job) => ClientRequest::Cancel(job),
            OpKind::Pause(job, on) => ClientRequest::Pause(job, on),
            OpKind::Read => ClientRequest::Read,
        };
        if op.tries > 1 {
            sim.sometimes("a request was repeated");
        }
        let (id, tries) = (op.id, op.tries);
        let msg = Msg::Request {
            client: self.no,
            op: (id, tries),
            request,
            forwarded: false,
        };
        sim.send(self.addr(), Addr::Server(server), msg);
        let timeout = sim.rng.within(400, 4_000);
        self.timer(sim, timeout, Timer::RequestTimeout((id, tries)));
    }

    /// Retries the request if the attempt that timed out is still the current one.
    pub fn on_timeout(&mut self, sim: &mut Sim, (id, tries): (u64, u32)) {
        let current = self.op.as_ref().map(|op| (op.id, op.tries));
        if current == Some((id, tries)) {
            self.send_attempt(sim);
        }
    }

    /// Handles a server's response.
    pub fn on_response(
        &mut self,
        sim: &mut Sim,
        (id, tries): (u64, u32),
        response: ClientResponse,
        revision: u64,
    ) {
        let Some(op) = self.op.as_ref().filter(|op| op.id == id) else {
            return;
        };
        match response {
            // A late failure of an earlier attempt does not apply to the current one.
            ClientResponse::NotLeader(_) | ClientResponse::Unknown if tries != op.tries => return,
            ClientResponse::NotLeader(leader_hint) => {
                self.leader_hint = leader_hint;
                let wait = sim.rng.within(20, 300);
                return self.timer(sim, wait, Timer::RequestTimeout((id, tries)));
            }
            ClientResponse::Unknown => {
                sim.sometimes("a client was told that the outcome is not known");
                let wait = sim.rng.within(20, 300);
                return self.timer(sim, wait, Timer::RequestTimeout((id, tries)));
            }
            ClientResponse::Rejected => {}
            ClientResponse::Job(job) => self.on_job(sim, job, revision),
            ClientResponse::Done => {
                sim.truth.reads.observe(revision);
                if let OpKind::Cancel(job) = op.kind {
                    sim.truth.acknowledged.record_cancellation(job);
                }
            }
            ClientResponse::Read => {
                let min_revision = op.min_revision;
                let verdict = sim.truth.reads.check_read(min_revision, revision);
                sim.check("reads_and_watches_never_go_back", verdict);
            }
        }
        self.op = None;
        self.done.0 += u64::from(response != ClientResponse::Rejected);
        self.schedule_next(sim);
    }

    fn on_job(&mut self, sim: &mut Sim, job: JobId, revision: u64) {
        let Some(OpKind::Submit(number)) = self.op.as_ref().map(|op| op.kind) else {
            return;
        };
        sim.note("client.has_job", [number, short_id(job), revision]);
        sim.truth.reads.observe(revision);
        sim.truth.acknowledged.record_submission(job, sim.now);
        let once = sim.truth.keys.record_response(number, job);
        sim.check("a_key_is_answered_once", once.map(|_| ()));
        if work::is_endless(number) {
            let at = sim.now + sim.rng.within(2_000, 12_000);
            self.plans.push_back((at, OpKind::Cancel(job)));
        } else if sim.rng.permille(450) {
            let mut at = sim.now;
            for _ in 0..sim.rng.within(1, 5) {
                for on in [true, false] {
                    at += sim.rng.within(200, 2_000);
                    self.plans.push_back((at, OpKind::Pause(job, on)));
                }
            }
        }
    }

    /// Polls a server for new commits on the client's watch.
    pub fn on_watch(&mut self, sim: &mut Sim, server: &Server) {
        let wait = sim.rng.within(200, 4_000);
        self.timer(sim, wait, Timer::Watch);
        if !server.up {
            return;
        }
        let after = prism_store::Revision(self.watched);
        match server
            .table
            .commits_after(WATCHED_PREFIX, after, WATCH_BATCH)
        {
            Ok((commits, seen)) => {
                let verdict = sim.truth.reads.check_watch(self.watched, &commits, seen.0);
                sim.check("reads_and_watches_never_go_back", verdict);
                self.watched = seen.0;
            }
            Err(StoreError::Compacted { oldest, .. }) => {
                sim.sometimes("a watch fell behind what is kept");
                if sim.has_bug(Bug::WatchSkips) {
                    let verdict = sim.truth.reads.check_watch(self.watched, &[], oldest.0);
                    sim.check("reads_and_watches_never_go_back", verdict);
                }
                // Simulate a full reload, and resume from the current revision.
                self.watched = server.table.revision().0;
            }
            // This server has not reached the watched revision yet.
            Err(_) => {}
        }
    }
}
