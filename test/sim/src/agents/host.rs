//! Models a worker's side of agents: leases, and calls that are resent in each new session.
//! Processes outlive the daemon and keep working during a partition, until their lease expires.

use std::sync::Arc;

use prism_agents::{Caller, ProgramCall, StepRecord};
use prism_lifecycle::{Effect, Input, StartRequest};
use prism_spec::AgentIdentity;
use prism_types::{DesiredState, InstanceId, LEASE_KILL};

use super::AgentResponse;
use super::program::{NextAction, Program};
use crate::bugs::Bug;
use crate::instances::NodeStep;
use crate::net::Frame;
use crate::sim::{Sim, Timer};
use crate::worker::Worker;

/// Responses per thousand that the program never sees, besides those lost with a session.
const LOST_RESPONSES: u32 = 50;

/// The next event of an agent's process.
#[derive(Clone, Debug)]
pub enum AgentTimer {
    /// The program makes a call.
    Call(Box<ProgramCall>),
    /// The program runs the body of a local step.
    Effect(Arc<StepRecord>),
    /// The program runs the body of a step that the leader does not know yet.
    TicketedEffect(Box<super::tickets::TicketedStart>),
    /// The program exits with this code.
    Exit(i32),
    /// The supervisor checks the lease.
    Lease,
}

impl From<ProgramCall> for AgentTimer {
    fn from(call: ProgramCall) -> Self {
        Self::Call(Box::new(call))
    }
}

/// One run of an agent. The fake host knows whether it is still alive.
#[derive(Debug)]
pub struct AgentProcess {
    pub(crate) program: Program,
    /// The end of the lease, on the node's monotonic clock.
    pub(crate) lease: u64,
    unanswered: Option<Box<ProgramCall>>,
    /// The connection that last carried the unanswered call.
    sent_on: Option<u64>,
}

impl Worker {
    fn is_wanted(&self, id: InstanceId) -> bool {
        self.instances
            .manager
            .record(id)
            .is_some_and(|record| record.is_active() && record.desired == DesiredState::Running)
    }

    /// Whether the start of an agent has been cancelled or lacks a lease.
    pub(crate) fn blocks_agent_start(&self, sim: &Sim, request: &StartRequest) -> bool {
        let needed = self.clock.monotonic(sim.now) + LEASE_KILL.0 / 2;
        request.spec.agent.is_some()
            && !(self.is_wanted(request.id) && self.lease.is_some_and(|until| needed < until))
    }

    pub(crate) fn defer_agent_start(&mut self, sim: &mut Sim, request: StartRequest) {
        let id = request.id;
        let step = if self.is_wanted(id) {
            self.request_renewal(sim);
            NodeStep::Perform(Effect::Start(request))
        } else {
            let result = Err("the agent was stopped before it started".to_owned());
            NodeStep::Deliver(Input::Completed { id, result })
        };
        self.schedule(sim, 400, step);
    }

    pub(crate) fn start_agent(&mut self, sim: &mut Sim, id: InstanceId, identity: &AgentIdentity) {
        sim.note(
            "agent.starts",
            [
                self.no.into(),
                (identity.id.0.0 & 0xffff) as u64,
                identity.fence,
            ],
        );
        crate::invariants::an_agent_has_one_process::check_start(sim, identity, self.node);
        let process = AgentProcess {
            program: Program::new(identity.clone()),
            lease: self.lease.unwrap_or_default(),
            unanswered: None,
            sent_on: None,
        };
        self.agents.insert(id, process);
        self.schedule_agent(sim, id, (0, AgentTimer::Lease));
        self.schedule_agent(sim, id, (1, ProgramCall::Start { methods: None }.into()));
    }

    pub(crate) fn renew_agents(&mut self, sim: &Sim, until: u64) {
        let now = self.clock.monotonic(sim.now);
        let wanted = Vec::from_iter(self.agents.keys().copied().filter(|id| self.is_wanted(*id)));
        for (id, process) in &mut self.agents {
            if wanted.contains(id) && now < process.lease {
                process.lease = process.lease.max(until);
            }
        }
    }

    fn schedule_agent(&self, sim: &mut Sim, id: InstanceId, (wait, timer): NextAction) {
        sim.timer(self.addr(), self.boot, wait, Timer::Agent(id, timer));
    }

    /// Enforces the lease first, so that a node that was frozen beyond it runs no further code.
    fn live_agent(&mut self, sim: &mut Sim, id: InstanceId) -> Option<&mut AgentProcess> {
        let has_expired = self.agents.get(&id)?.lease <= self.clock.monotonic(sim.now);
        if self.instances.host.running_spec(id).is_none() {
            self.agents.remove(&id);
        } else if has_expired && !sim.has_bug(Bug::AgentOutlivesLease) {
            sim.sometimes("an agent's lease expired");
            self.change_host(sim, |host| host.expire_lease(id));
            self.agents.remove(&id);
        }
        self.agents.get_mut(&id)
    }

    pub(crate) fn on_agent_timer(&mut self, sim: &mut Sim, id: InstanceId, timer: AgentTimer) {
        let now = self.clock.monotonic(sim.now);
        let Some(process) = self.live_agent(sim, id) else {
            return;
        };
        let next = match timer {
            AgentTimer::Call(call) => {
                (process.unanswered, process.sent_on) = (Some(call), None);
                return self.send_reports(sim);
            }
            AgentTimer::Effect(step) => process.program.execute(sim, &step),
            AgentTimer::TicketedEffect(start) => process.program.execute_ticketed(sim, *start),
            AgentTimer::Exit(code) => return self.change_host(sim, |host| host.exit(id, code)),
            AgentTimer::Lease if now < process.lease => (process.lease - now, AgentTimer::Lease),
            AgentTimer::Lease => return,
        };
        self.schedule_agent(sim, id, next);
    }

    /// Includes the last call of a dead process, which the real host may also still be sending.
    pub(crate) fn send_agent_calls(&mut self, sim: &mut Sim, conn: u64) {
        for (id, process) in &mut self.agents {
            if let Some(call) = &process.unanswered
                && process.sent_on != Some(conn)
            {
                if process.sent_on.replace(conn).is_some() {
                    sim.sometimes("an agent's call was resent");
                }
                let identity = &process.program.identity;
                let caller = Caller {
                    agent: identity.id,
                    fence: identity.fence,
                    instance: Some(*id),
                };
                sim.send_frame(conn, true, Frame::AgentCall(caller, call.clone()));
            }
        }
    }

    pub(crate) fn on_agent_response(
        &mut self,
        sim: &mut Sim,
        id: InstanceId,
        response: AgentResponse,
    ) {
        if let Some(process) = self.live_agent(sim, id)
            && let Some(call) = process.unanswered.take()
        {
            let next = match sim.instance_rng.permille(LOST_RESPONSES) {
                true => Some((sim.instance_rng.below(1_000), AgentTimer::Call(call))),
                false => process.program.on_response(sim, *call, response),
            };
            if let Some(next) = next {
                self.schedule_agent(sim, id, next);
            }
        }
    }
}
