//! Stands in for the agent service: proposes programs' calls and responds after the commit.

use prism_agents::{AgentChange, AgentCommand, Caller, ProgramCall, Record, StepRecord, StepState};
use prism_state::{Change, Command, Reply, State};
use prism_types::Rejection;

use super::Origin;
use crate::agents::AgentResponse;
use crate::net::Frame;
use crate::server::Server;
use crate::sim::Sim;

impl Server {
    pub(crate) fn on_agent_call(
        &mut self,
        sim: &mut Sim,
        conn: u64,
        caller: Caller,
        call: ProgramCall,
    ) {
        let command = Command::Agent(AgentCommand::Program(caller, call));
        match self.connection(conn) {
            Some(_) => self.enqueue(sim, command.into(), Origin::Agent(conn, caller)),
            None => self.on_hang_up(sim, conn),
        }
    }

    pub(super) fn answer_agent(
        &self,
        sim: &mut Sim,
        conn: u64,
        caller: Caller,
        answer: Result<Reply, Rejection>,
    ) {
        let (Some(control), Some(instance)) = (&self.control, caller.instance) else {
            return;
        };
        let table = control.state.agents();
        let response = AgentResponse {
            reply: answer.map(|reply| match reply {
                Reply::Agent(reply) => reply,
                other => unreachable!("an agent command was answered with {other:?}"),
            }),
            directory: table.agent(caller.agent).and_then(|agent| agent.directory),
            stash: table.stashes(caller.agent).next().cloned(),
        };
        sim.stream(
            conn,
            false,
            Frame::AgentResponse(instance, Box::new(response)),
        );
    }
}

/// Shows the invariants the steps that a commit made durable.
pub(super) fn observe_commit(sim: &mut Sim, changes: &[Change]) {
    for change in changes {
        if let Change::Agent(AgentChange::Put(Record::Step(step))) = change {
            observe_step(sim, step);
        }
    }
}

/// Covers a commit that the previous leader never announced.
pub(super) fn observe_takeover(sim: &mut Sim, state: &State) {
    let table = state.agents();
    for step in table.agents().flat_map(|agent| table.steps(agent.id)) {
        observe_step(sim, step);
    }
}

fn observe_step(sim: &mut Sim, step: &StepRecord) {
    if step.kind.is_local() && step.state == StepState::Completed {
        sim.truth.effects.on_recorded(step.effect_key);
        sim.truth.directories.on_recorded(step);
    }
}
