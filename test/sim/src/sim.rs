//! Shared simulation state: virtual time, event queue, network, trace, ground truth and counters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use prism_state::Command;
use prism_types::{InstanceId, JobId, TaskRef};

use crate::agents::{AgentTimer, AgentWorld};
use crate::bugs::Bug;
use crate::faults::FaultAction;
use crate::instances::NodeStep;
use crate::invariants::{CheckResult, GroundTruth};
use crate::log::{ServerId, Write};
use crate::net::{Conn, Net};
use crate::raft;
use crate::rng::Rng;
use crate::setup::Setup;
use crate::trace::Trace;

/// The network address of a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Addr {
    /// A server.
    Server(u32),
    /// A worker.
    Worker(u32),
    /// A client.
    Client(u32),
}

impl Addr {
    /// Encodes the address as a number for the trace.
    pub fn number(self) -> u64 {
        match self {
            Self::Server(n) => u64::from(n),
            Self::Worker(n) => 100 + u64::from(n),
            Self::Client(n) => 200 + u64::from(n),
        }
    }
}

/// A client's request, sent directly or forwarded by a server.
#[derive(Clone, Debug)]
pub enum ClientRequest {
    /// Submit the job generated from `number`.
    Submit {
        /// Number of the request.
        number: u64,
        /// Whether the request carries its idempotency key.
        keyed: bool,
    },
    /// Cancel a job.
    Cancel(JobId),
    /// Pause (`true`) or resume (`false`) scheduling of a job.
    Pause(JobId, bool),
    /// Change a sandbox or a workload.
    Instances(Box<Command>),
    /// Read the jobs.
    Read,
}

/// A server's response to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientResponse {
    /// The job was accepted with this ID.
    Job(JobId),
    /// The request succeeded.
    Done,
    /// The request was rejected and should not be retried.
    Rejected,
    /// The read succeeded, at the revision given in the message.
    Read,
    /// This server is not the leader. Names the leader, if known.
    NotLeader(Option<ServerId>),
    /// The request may or may not have been applied.
    Unknown,
}

/// A datagram, which may be lost, duplicated, delayed or reordered.
#[derive(Clone, Debug)]
pub enum Msg {
    /// A Raft message between servers.
    Raft(raft::Msg),
    /// A client's request. `client` and `op` route the response.
    Request {
        /// The client.
        client: u32,
        /// The numbers of the request and of this attempt.
        op: (u64, u32),
        /// The requested operation.
        request: ClientRequest,
        /// Whether a server has already forwarded the request.
        forwarded: bool,
    },
    /// A response to a client.
    Response {
        /// The numbers of the request and of the attempt being answered.
        op: (u64, u32),
        /// The outcome.
        response: ClientResponse,
        /// The store revision that the response reflects.
        revision: u64,
    },
    /// A write forwarded by a control loop whose server is not the Raft leader.
    Commit {
        /// The write.
        write: Write,
        /// Number of the round at the sender.
        ticket: u64,
    },
    /// The outcome of a forwarded write.
    Committed {
        /// Number of the round.
        ticket: u64,
        /// The write's revision, or `None` if it was rejected or its outcome is unknown.
        revision: Option<u64>,
        /// Whether the write was rejected for a stale fence.
        fenced: bool,
    },
}

/// The action to take when a timer fires.
#[derive(Clone, Debug)]
pub enum Timer {
    /// Raft's periodic tick.
    Raft,
    /// A disk sync completes.
    Synced,
    /// The leader processes its queued proposals.
    Round,
    /// The leader's idle time ends, as planned for this simulation time.
    Wake(u64),
    /// The leader with this fence notices that it was deposed.
    Deposed(u64),
    /// A crashed server restarts.
    Start,
    /// A worker sends a heartbeat.
    Heartbeat,
    /// One end of a connection sends a keepalive and checks its idle timeout.
    Keepalive(u64),
    /// A worker connects to a server.
    Dial,
    /// The supervisor starts a task's process.
    RunStart(TaskRef),
    /// A run exits on its own.
    RunExit(TaskRef, u64),
    /// A run exits after being asked to stop.
    Killed(TaskRef, u64),
    /// A run's lease may have expired.
    Lease(TaskRef, u64),
    /// A run's exit is now in the supervisor's journal.
    Journaled(TaskRef, u64),
    /// The daemon continues its work on instances.
    Instances(Box<NodeStep>),
    /// An instance's program exits: the number of its run, and the exit code.
    ProgramExit(InstanceId, u32, i32),
    /// An agent's process continues.
    Agent(InstanceId, AgentTimer),
    /// A worker's daemon starts.
    Daemon,
    /// A client starts its next request.
    Next,
    /// A client's attempt times out.
    RequestTimeout((u64, u32)),
    /// A client polls its watch.
    Watch,
}

/// An entry in the event queue.
#[derive(Clone, Debug)]
pub enum Event {
    /// A datagram arrives: recipient, sender and message.
    Deliver(Addr, Addr, Msg),
    /// A connection has a frame to read. The flag is `true` for the server's end.
    Readable(u64, bool),
    /// One end learns that its connection has closed.
    Closed(u64, bool),
    /// A timer fires, for the given incarnation of a participant.
    Timer(Addr, u32, Timer),
    /// A scheduled fault action is applied.
    Fault(FaultAction),
    /// The next random fault is injected.
    NextFault,
    /// The operator reconciles the Raft membership.
    Operator,
    /// The next request or fault for instances is drawn.
    InstanceActivity,
    /// The operator and the archiver attend to agents.
    AgentActivity,
}

#[derive(Debug)]
struct Scheduled(u64, u64, Event);

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// A description of the violation.
    pub message: String,
}

/// State shared by all components of a run.
#[derive(Debug)]
pub struct Sim {
    /// The current time, in simulated milliseconds.
    pub now: u64,
    next_seq: u64,
    queue: BinaryHeap<Reverse<Scheduled>>,
    /// The main random number generator.
    pub rng: Rng,
    /// Whether the run has sandboxes, workloads or agents besides jobs.
    pub has_instances: bool,
    /// A separate stream for the requests, faults and delays of instances.
    pub instance_rng: Rng,
    /// The agents' scripts and blobs.
    pub agents: AgentWorld,
    /// The parameters derived from the seed.
    pub setup: Setup,
    /// When the leader moves records out of memory.
    pub cooling: prism_state::CoolingPolicy,
    /// The injected bug, if any.
    pub bug: Option<Bug>,
    /// The network.
    pub net: Net,
    /// Connections between workers and servers, by ID.
    pub conns: BTreeMap<u64, Conn>,
    /// Servers that clients and workers know.
    pub servers: Vec<ServerId>,
    /// The last request number assigned.
    pub requests: u64,
    /// Frozen participants, each with the time it resumes.
    pub paused: BTreeMap<Addr, u64>,
    /// The event trace.
    pub trace: Trace,
    /// Whether to print trace events as they occur.
    pub verbose: bool,
    /// The ground truth for invariant checks.
    pub truth: GroundTruth,
    /// How often each tracked situation has occurred.
    pub coverage: BTreeMap<&'static str, u64>,
    /// The first invariant violation.
    pub violation: Option<Violation>,
}

impl Sim {
    /// Creates an empty simulation whose trace retains the last `trace_len` events.
    pub fn new(seed: u64, bug: Option<Bug>, trace_len: usize) -> Self {
        let mut rng = Rng::new(seed);
        let setup = Setup::draw(&mut rng);
        Self {
            now: 0,
            next_seq: 0,
            queue: BinaryHeap::new(),
            net: Net::new(&setup, &mut rng),
            rng,
            has_instances: false,
            instance_rng: Rng::new(!seed),
            agents: AgentWorld::default(),
            setup,
            cooling: crate::setup::draw_cooling(seed),
            bug,
            conns: BTreeMap::new(),
            servers: Vec::new(),
            requests: 0,
            paused: BTreeMap::new(),
            trace: Trace::new(trace_len),
            verbose: false,
            truth: GroundTruth::default(),
            coverage: BTreeMap::new(),
            violation: None,
        }
    }

    /// Whether `bug` is injected in this run.
    pub fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Schedules an event at an absolute time.
    pub fn at(&mut self, when: u64, event: Event) {
        self.next_seq += 1;
        let scheduled = Scheduled(when.max(self.now), self.next_seq, event);
        self.queue.push(Reverse(scheduled));
    }

    /// Schedules an event after a delay.
    pub fn after(&mut self, wait: u64, event: Event) {
        self.at(self.now + wait, event);
    }

    /// Sets a timer for one incarnation of a participant.
    pub fn timer(&mut self, addr: Addr, incarnation: u32, wait: u64, timer: Timer) {
        self.after(wait, Event::Timer(addr, incarnation, timer));
    }

    /// Advances time to the next event and returns it. Events for a frozen participant are
    /// deferred, in order, until it resumes.
    pub fn pop(&mut self) -> Option<Event> {
        loop {
            let Reverse(Scheduled(at, seq, event)) = self.queue.pop()?;
            self.now = at;
            let until = self
                .recipient(&event)
                .and_then(|addr| self.paused.get(&addr));
            match until {
                Some(until) if *until > at => {
                    let scheduled = Scheduled(*until, seq, event);
                    self.queue.push(Reverse(scheduled));
                }
                _ => return Some(event),
            }
        }
    }

    fn recipient(&self, event: &Event) -> Option<Addr> {
        match event {
            Event::Deliver(to, ..) | Event::Timer(to, ..) => Some(*to),
            Event::Readable(conn, server) | Event::Closed(conn, server) => {
                let conn = self.conns.get(conn)?;
                Some(if *server { conn.server } else { conn.worker })
            }
            Event::Fault(_)
            | Event::NextFault
            | Event::Operator
            | Event::InstanceActivity
            | Event::AgentActivity => None,
        }
    }

    /// Records an event in the trace.
    pub fn note(&mut self, kind: &'static str, args: [u64; 3]) {
        self.trace.record(self.now, kind, args);
        if self.verbose {
            let (now, [a, b, c]) = (self.now, args);
            println!(
                "{:>9}.{:03}  {kind:<22} {a:>6} {b:>6} {c}",
                now / 1000,
                now % 1000
            );
        }
    }

    /// Counts a situation that must occur in at least some runs.
    pub fn sometimes(&mut self, situation: &'static str) {
        *self.coverage.entry(situation).or_default() += 1;
    }

    /// Records the result of an invariant check. Only the first violation is retained.
    pub fn check(&mut self, invariant: &'static str, result: CheckResult) {
        if let Err(message) = result
            && self.violation.is_none()
        {
            self.note("violation", [0; 3]);
            self.violation = Some(Violation { invariant, message });
        }
    }
}

/// Abbreviates a job ID for the trace.
pub fn short_id(id: JobId) -> u64 {
    u64::try_from(id.0.0 & 0xffff).unwrap_or(0)
}

/// Encodes a task's job, index and attempt as one number for the trace.
pub fn task_trace_id(task: TaskRef) -> u64 {
    short_id(task.job) * 1_000_000 + u64::from(task.index) * 1_000 + u64::from(task.attempt)
}
