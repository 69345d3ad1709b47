//! The event loop. Runs in virtual time until the simulation finishes or an invariant fails.

use std::collections::BTreeMap;

use prism_lifecycle::Effect;
use prism_state::State;
use prism_types::{Fence, TaskRef};

use crate::agents::AgentWorld;
use crate::bugs::Bug;
use crate::client::Client;
use crate::disk::Disk;
use crate::faults::{FaultAction, clock};
use crate::instances::NodeStep;
use crate::invariants::everything_converges::Outstanding;
use crate::invariants::{
    CheckResult, a_volume_has_one_revision, agents_finish, an_agent_has_one_process,
    instances_converge,
};
use crate::log::Config;
use crate::net::{Frame, IDLE_TIMEOUT_MS, KEEPALIVE_MS};
use crate::server::{Server, WriteOutcome};
use crate::setup::Scenario;
use crate::sim::{Addr, Event, Msg, Sim, Timer, Violation};
use crate::worker::Worker;

/// Deadline for convergence after healing, in simulated milliseconds. Retries wait a few seconds, a
/// node goes offline after 15 s and the longest task takes 60 s, but a small node may run many
/// tasks in sequence.
const CONVERGENCE_TIMEOUT_MS: u64 = 900_000;
/// Maximum number of events in a run.
pub const STEPS_MAX: u64 = 2_000_000;
/// Milliseconds after healing by which all sessions have reconnected.
const RECONNECT_GRACE_MS: u64 = 15_000;
/// Interval between keepalive and convergence checks, in milliseconds.
const POLL_INTERVAL_MS: u64 = 1_000;

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The first invariant violation, if any.
    pub violation: Option<Violation>,
    /// The count and digest of all trace events.
    pub fingerprint: (u64, u64),
    /// The tail of the trace.
    pub trace: String,
    /// How often each tracked situation occurred.
    pub coverage: BTreeMap<&'static str, u64>,
    /// Counts of successful requests and of all attempts.
    pub requests: (u64, u64),
    /// Number of jobs acknowledged to clients.
    pub jobs: usize,
    /// Number of events processed.
    pub steps: u64,
}

/// A whole cluster with its clients.
#[derive(Debug)]
pub struct World {
    /// State shared by all components.
    pub sim: Sim,
    /// All servers, including replaced ones, indexed by ID.
    pub servers: Vec<Server>,
    /// The workers.
    pub workers: Vec<Worker>,
    /// The clients.
    pub clients: Vec<Client>,
    /// Whether the fault phase has ended.
    pub healed: bool,
    last_conn_id: u64,
}

/// Runs a seed. A planted bug that needs a scenario overrides the default one.
pub fn run(seed: u64, scenario: Scenario, bug: Option<Bug>, steps: u64, verbose: bool) -> Outcome {
    let mut world = World::new(seed, scenario, bug, verbose);
    let taken = world.run(steps);
    let requests = world
        .clients
        .iter()
        .fold((0, 0), |(a, b), c| (a + c.done.0, b + c.done.1));
    let sim = world.sim;
    Outcome {
        violation: sim.violation,
        fingerprint: sim.trace.fingerprint(),
        trace: sim.trace.text(),
        jobs: sim.truth.acknowledged.jobs().count(),
        coverage: sim.coverage,
        requests,
        steps: taken,
    }
}

impl World {
    fn new(seed: u64, scenario: Scenario, bug: Option<Bug>, verbose: bool) -> Self {
        let mut sim = Sim::new(seed, bug, 60);
        sim.verbose = verbose;
        let scenario = bug
            .filter(|_| scenario == Scenario::Jobs)
            .map_or(scenario, Bug::scenario);
        if scenario != Scenario::Jobs {
            sim.has_instances = true;
            // The handshake has up to three more messages.
            sim.setup.outbox += 3;
        }
        match scenario {
            Scenario::Jobs => {}
            Scenario::Instances => sim.at(2_000, Event::InstanceActivity),
            Scenario::Agents => {
                sim.setup.focus_on_agents();
                sim.agents = AgentWorld::generate(&mut sim.instance_rng);
                sim.at(2_000, Event::AgentActivity);
            }
        }
        let setup = sim.setup.clone();
        if verbose {
            println!("{setup:?}\n{:?}", sim.cooling);
        }
        sim.servers = (0..setup.servers).collect();
        let config = Config {
            voters: (0..setup.servers).collect(),
            ..Config::default()
        };
        let servers = (0..setup.servers).map(|id| {
            let clock = clock(&mut sim);
            Server::new(id, Disk::bootstrapped(config.clone()), clock, &mut sim)
        });
        let servers = servers.collect();
        let workers = (0..setup.workers).map(|no| {
            let clock = clock(&mut sim);
            Worker::new(no, clock, &mut sim)
        });
        let workers = workers.collect();
        let clients = (0..setup.clients)
            .map(|no| Client::new(no, &mut sim))
            .collect();
        sim.at(setup.fault_phase_ms, Event::Fault(FaultAction::Heal));
        sim.at(3_000, Event::NextFault);
        sim.at(1_000, Event::Operator);
        Self {
            sim,
            servers,
            workers,
            clients,
            healed: false,
            last_conn_id: 0,
        }
    }

    fn run(&mut self, steps: u64) -> u64 {
        let heal = self.sim.setup.fault_phase_ms;
        let mut last_check = heal;
        for step in 0..steps {
            if self.sim.violation.is_some() {
                return step;
            }
            let Some(event) = self.sim.pop() else {
                return step;
            };
            self.on_event(event);
            if self.healed && self.sim.now >= last_check + POLL_INTERVAL_MS {
                last_check = self.sim.now;
                if last_check > heal + RECONNECT_GRACE_MS {
                    self.check_unwanted_runs();
                }
                let outstanding = self.outstanding();
                if outstanding.is_empty()
                    && self.check_agents().is_ok()
                    && self.check_instances().is_ok()
                {
                    self.check_final_state();
                    return step;
                }
                if self.sim.now > heal + CONVERGENCE_TIMEOUT_MS {
                    let verdict =
                        outstanding.check(CONVERGENCE_TIMEOUT_MS, &self.first_unfinished());
                    self.sim.check("everything_converges", verdict);
                    self.sim.check("agents_finish", self.check_agents());
                    let verdict = self.check_instances();
                    self.sim.check("instances_converge", verdict);
                }
            }
        }
        if !self.sim.agents.scripts.is_empty() {
            self.sim.check("agents_finish", self.check_agents());
        }
        steps
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Deliver(to, from, msg) => self.on_message(to, from, msg),
            Event::Readable(conn, server) => self.on_readable(conn, server),
            Event::Closed(conn, server) => self.on_closed(conn, server),
            Event::Timer(Addr::Server(id), incarnation, timer) => {
                self.on_server_timer(id, incarnation, timer)
            }
            Event::Timer(Addr::Worker(no), incarnation, timer) => {
                self.on_worker_timer(no, incarnation, timer)
            }
            Event::Timer(Addr::Client(no), _, timer) => self.on_client_timer(no, timer),
            Event::Fault(act) => self.act(act),
            Event::NextFault => self.inject(),
            Event::Operator => self.reconcile_raft_membership(),
            Event::InstanceActivity => self.on_instance_activity(),
            Event::AgentActivity => self.on_agent_activity(),
        }
    }

    fn on_message(&mut self, to: Addr, from: Addr, msg: Msg) {
        let sim = &mut self.sim;
        match to {
            Addr::Server(id) => {
                let server = &mut self.servers[id as usize];
                if !server.up {
                    return;
                }
                match (msg, from) {
                    (Msg::Raft(msg), Addr::Server(from)) => server.on_raft(sim, from, msg),
                    (
                        Msg::Request {
                            client,
                            op,
                            request,
                            forwarded,
                        },
                        _,
                    ) => server.on_request(sim, client, op, request, forwarded),
                    (Msg::Commit { write, ticket }, Addr::Server(from)) => {
                        let waiter = crate::server::Waiter::Remote(from, ticket);
                        server.write(sim, write, waiter);
                    }
                    (
                        Msg::Committed {
                            ticket,
                            revision,
                            fenced,
                        },
                        _,
                    ) => {
                        let written = match (revision, fenced) {
                            (Some(revision), _) => {
                                WriteOutcome::Applied(prism_store::Revision(revision))
                            }
                            (None, true) => WriteOutcome::Fenced,
                            (None, false) => WriteOutcome::Unknown,
                        };
                        server.on_written(sim, ticket, written);
                    }
                    _ => {}
                }
            }
            Addr::Client(no) => {
                if let Msg::Response {
                    op,
                    response,
                    revision,
                } = msg
                {
                    self.clients[no as usize].on_response(sim, op, response, revision);
                }
            }
            Addr::Worker(_) => {}
        }
    }

    fn on_readable(&mut self, conn: u64, to_server: bool) {
        if let Some(until) = self.stalled_until(conn).filter(|_| !to_server) {
            return self.sim.at(until, Event::Readable(conn, to_server));
        }
        let Some(frame) = self.sim.receive_frame(conn, to_server) else {
            return;
        };
        let sim = &mut self.sim;
        let Some((server, worker)) = sim.conns.get(&conn).map(|c| (c.server, c.worker)) else {
            return;
        };
        match (frame, server, worker) {
            (Frame::Up(message), Addr::Server(id), _) => {
                self.servers[id as usize].on_frame(sim, conn, *message);
            }
            (Frame::Down(message), _, Addr::Worker(no)) => {
                let worker = &mut self.workers[no as usize];
                if worker.conn == Some(conn) {
                    worker.on_order(sim, *message);
                }
            }
            (Frame::AgentCall(caller, call), Addr::Server(id), Addr::Worker(no)) => {
                self.servers[id as usize].on_agent_call(sim, conn, caller, *call);
                self.disrupt_agent_call(conn, id, no);
            }
            (Frame::AgentResponse(id, response), _, Addr::Worker(no)) => {
                self.workers[no as usize].on_agent_response(sim, id, *response);
            }
            (Frame::NotLeader(hint), _, Addr::Worker(no)) => {
                self.workers[no as usize].target = hint;
            }
            _ => {}
        }
    }

    /// If the connection's worker is stalled, returns when the stall ends.
    fn stalled_until(&self, conn: u64) -> Option<u64> {
        let Addr::Worker(no) = self.sim.conns.get(&conn)?.worker else {
            return None;
        };
        let until = self.workers[no as usize].stuck_until;
        (until > self.sim.now).then_some(until)
    }

    fn on_closed(&mut self, conn: u64, at_server: bool) {
        let sim = &mut self.sim;
        let Some(connection) = sim.conns.get_mut(&conn).filter(|c| c.is_open(at_server)) else {
            return;
        };
        let (server, worker) = (connection.server, connection.worker);
        match (at_server, server, worker) {
            (true, Addr::Server(id), _) => self.servers[id as usize].on_hang_up(sim, conn),
            (false, _, Addr::Worker(no)) => self.workers[no as usize].on_disconnect(sim, conn),
            _ => {}
        }
    }

    fn on_server_timer(&mut self, id: u32, incarnation: u32, timer: Timer) {
        let sim = &mut self.sim;
        let server = &mut self.servers[id as usize];
        if server.incarnation != incarnation || server.destroyed {
            return;
        }
        match timer {
            Timer::Start if !server.up => server.start(sim),
            Timer::Raft => server.on_tick(sim),
            Timer::Synced => server.on_synced(sim),
            Timer::Round => server.on_round(sim),
            Timer::Wake(at) => server.on_wake(sim, at),
            Timer::Deposed(fence) if server.leads_under(Fence(fence)) => {
                server.resign(sim);
                server.process_pending(sim);
            }
            Timer::Keepalive(conn) if self.poll_keepalive(conn, true) => {
                self.servers[id as usize].on_hang_up(&mut self.sim, conn);
            }
            _ => {}
        }
    }

    fn on_worker_timer(&mut self, no: u32, incarnation: u32, timer: Timer) {
        let sim = &mut self.sim;
        let worker = &mut self.workers[no as usize];
        let outlives_daemon = matches!(
            timer,
            Timer::RunStart(_)
                | Timer::RunExit(..)
                | Timer::Killed(..)
                | Timer::Lease(..)
                | Timer::Journaled(..)
                | Timer::ProgramExit(..)
                | Timer::Agent(..)
                | Timer::Daemon
        );
        let current = if outlives_daemon {
            worker.boot
        } else {
            worker.incarnation
        };
        if current != incarnation {
            return;
        }
        match timer {
            Timer::RunStart(task) => worker.on_run_start(sim, task),
            Timer::RunExit(task, nonce) => worker.on_run_exit(sim, task, nonce),
            Timer::Killed(task, nonce) => worker.on_killed(sim, task, nonce),
            Timer::Lease(task, nonce) => worker.on_lease(sim, task, nonce),
            Timer::Journaled(task, nonce) => worker.on_journaled(sim, task, nonce),
            Timer::Daemon => {
                worker.powered = true;
                worker.start(sim);
            }
            Timer::Heartbeat if worker.stuck_until > sim.now => {
                sim.at(
                    worker.stuck_until,
                    Event::Timer(Addr::Worker(no), incarnation, timer),
                );
            }
            Timer::Heartbeat => worker.on_heartbeat(sim),
            Timer::ProgramExit(id, run, code) => worker.on_program_exit(sim, id, run, code),
            Timer::Agent(id, timer) => worker.on_agent_timer(sim, id, timer),
            Timer::Instances(step) => {
                let is_start = matches!(*step, NodeStep::Perform(Effect::Start(_)));
                worker.on_instance_step(sim, *step);
                if is_start {
                    let verdict = an_agent_has_one_process::holds(sim, &self.workers);
                    sim.check("an_agent_has_one_process", verdict);
                    sim.check(
                        "a_volume_has_one_revision",
                        a_volume_has_one_revision::holds(&self.workers),
                    );
                }
            }
            Timer::Dial => self.dial(no),
            Timer::Keepalive(conn) if self.poll_keepalive(conn, false) => {
                self.workers[no as usize].on_disconnect(&mut self.sim, conn);
            }
            _ => {}
        }
    }

    fn on_client_timer(&mut self, no: u32, timer: Timer) {
        let sim = &mut self.sim;
        let client = &mut self.clients[no as usize];
        match timer {
            Timer::Next => client.on_next(sim),
            Timer::RequestTimeout(op) => client.on_timeout(sim, op),
            Timer::Watch => {
                let id = sim.rng.pick(&sim.servers).unwrap_or(0);
                client.on_watch(sim, &self.servers[id as usize]);
            }
            _ => {}
        }
    }

    /// Connects a worker to the server it was redirected to, or else to a random one.
    fn dial(&mut self, no: u32) {
        let sim = &mut self.sim;
        let worker = &mut self.workers[no as usize];
        if worker.conn.is_some() || !worker.up {
            return;
        }
        let hint = worker.target.take().filter(|id| sim.servers.contains(id));
        let id = hint.or_else(|| sim.rng.pick(&sim.servers)).unwrap_or(0);
        let server = &self.servers[id as usize];
        let (from, to) = (worker.addr(), server.addr());
        let cut = sim.net.cut.contains(&(from, to)) || sim.net.cut.contains(&(to, from));
        let is_frozen = sim.paused.get(&to).is_some_and(|until| *until > sim.now);
        if !server.up || cut || is_frozen {
            return worker.dial_later(sim);
        }
        self.last_conn_id += 1;
        let conn = self.last_conn_id;
        sim.note("net.connects", [from.number(), to.number(), conn]);
        sim.connect(conn, from, to);
        sim.timer(
            from,
            worker.incarnation,
            POLL_INTERVAL_MS,
            Timer::Keepalive(conn),
        );
        sim.timer(
            to,
            server.incarnation,
            POLL_INTERVAL_MS,
            Timer::Keepalive(conn),
        );
        worker.on_connected(sim, conn);
    }

    /// Sends a keepalive when one is due. Returns `true` if this end's idle timeout has expired.
    fn poll_keepalive(&mut self, conn: u64, at_server: bool) -> bool {
        let now = self.sim.now;
        let Some(connection) = self
            .sim
            .conns
            .get_mut(&conn)
            .filter(|c| c.is_open(at_server))
        else {
            return false;
        };
        let addr = if at_server {
            connection.server
        } else {
            connection.worker
        };
        let end = connection.end(at_server);
        if now > end.last_received + IDLE_TIMEOUT_MS && !end.is_readable(now) {
            return true;
        }
        let incarnation = match addr {
            Addr::Server(id) => self.servers[id as usize].incarnation,
            Addr::Worker(no) => self.workers[no as usize].incarnation,
            Addr::Client(_) => 0,
        };
        if (now / POLL_INTERVAL_MS).is_multiple_of(KEEPALIVE_MS / POLL_INTERVAL_MS) {
            self.sim.send_frame(conn, !at_server, Frame::Keepalive);
        }
        self.sim
            .timer(addr, incarnation, POLL_INTERVAL_MS, Timer::Keepalive(conn));
        false
    }

    fn leader_state(&self) -> Result<&State, String> {
        let leaders = self.servers.iter().filter(|s| s.up && s.raft.is_leader());
        let control = leaders.filter_map(|s| s.control.as_ref()).next();
        Ok(&control.ok_or("there is no leader")?.state)
    }

    fn check_agents(&self) -> CheckResult {
        agents_finish::holds(&self.sim, self.leader_state()?)
    }

    fn check_instances(&self) -> CheckResult {
        instances_converge::holds(self.leader_state()?, &self.workers)
    }

    fn first_unfinished(&self) -> String {
        let leader = self.servers.iter().find(|s| s.up && s.raft.is_leader());
        let state = leader.and_then(|s| s.control.as_ref()).map(|c| &c.state);
        let mut jobs = state.into_iter().flat_map(State::jobs);
        let job = jobs.find(|j| !j.record().state.is_final());
        job.map_or(String::new(), |job| {
            let record = job.record();
            format!(
                "; {} is {} (paused: {}, waits for: {:?}) with {:?}",
                job.spec().name,
                record.state,
                record.paused,
                record.waiting_for,
                job.counts().by_state()
            )
        })
    }

    fn check_unwanted_runs(&mut self) {
        let leader = self.servers.iter().filter(|s| s.up && s.raft.is_leader());
        let Some(control) = leader.filter_map(|s| s.control.as_ref()).next() else {
            return;
        };
        let mut unwanted = Vec::new();
        for worker in &self.workers {
            let desired = control.state.desired_for(worker.node);
            let wanted = |t: &TaskRef| {
                let job = desired.jobs.iter().find(|j| j.job == t.job);
                let mut tasks = job.into_iter().flat_map(|j| &j.tasks);
                tasks.any(|d| (d.index, d.attempt) == (t.index, t.attempt))
            };
            let running = worker.running().filter(|t| !wanted(t));
            unwanted.extend(running.map(|t| (worker.node, t)));
        }
        let verdict = self
            .sim
            .truth
            .unwanted_runs
            .observe(self.sim.now, unwanted.into_iter());
        self.sim.check("nothing_runs_unwanted", verdict);
    }

    fn outstanding(&self) -> Outstanding {
        let mut outstanding = Outstanding::default();
        let leader = self.servers.iter().filter(|s| s.up && s.raft.is_leader());
        let leading = leader.filter_map(|s| s.control.as_ref()).next();
        match leading {
            // During a commit, the leader's state is ahead of the store.
            Some(control) if !control.is_committing() => {
                let jobs = control.state.jobs();
                outstanding.jobs = jobs.filter(|j| !j.record().state.is_final()).count();
                let is_unavailable = |w: &&Worker| {
                    let node = control.state.node(w.node);
                    let healthy = node.is_some_and(prism_state::Node::is_schedulable);
                    !(healthy && control.sessions.contains_key(&w.node))
                };
                outstanding.unavailable_workers =
                    self.workers.iter().filter(is_unavailable).count();
            }
            _ => outstanding.jobs = 1,
        }
        outstanding.requests = self.clients.iter().filter(|c| c.is_busy()).count();
        for worker in &self.workers {
            let (running, remembered) = worker.outstanding();
            outstanding.running += running;
            outstanding.remembered += remembered;
        }
        let last = self.sim.truth.entries.last();
        let alive = self.servers.iter().filter(|s| !s.destroyed);
        outstanding.lagging_servers = alive.filter(|s| s.applied < last).count();
        outstanding
    }

    /// Runs the final invariant checks after convergence.
    fn check_final_state(&mut self) {
        let leader = self.servers.iter().find(|s| s.up && s.raft.is_leader());
        let Some(leader) = leader else {
            return;
        };
        let Some(control) = &leader.control else {
            return;
        };
        let state = &control.state;
        if state
            .workloads()
            .any(|w| w.revision > 1 && w.replicas > 0 && !w.stopped)
        {
            self.sim.sometimes("an updated workload converged");
        }
        if state.sandboxes().any(|s| s.is_parked()) {
            self.sim.sometimes("a sandbox stayed stopped until the end");
        }
        agents_finish::check_results(&mut self.sim, state);
        let truth = &self.sim.truth;
        let verdict = [
            (
                "what_was_acknowledged_is_durable",
                truth.acknowledged.check(state),
            ),
            ("a_key_is_answered_once", truth.keys.check(state)),
            (
                "a_task_has_one_result",
                truth.runs.check(state, &leader.table),
            ),
            (
                "the_state_is_what_the_store_holds",
                crate::invariants::the_state_is_what_the_store_holds::check(state, &leader.table),
            ),
        ];
        for server in self.servers.iter().filter(|s| !s.destroyed) {
            let truth = &mut self.sim.truth.replicas;
            let same = truth.check_table(server.id, server.applied, &server.table);
            self.sim.check("replicas_agree", same);
        }
        for (invariant, verdict) in verdict {
            self.sim.check(invariant, verdict);
        }
    }
}
