//! Simulates the leader's agent service: proposes each call from an agent's program to the state
//! machine, and responds after the commit.

use prism_agents::{
    AgentChange, AgentCommand, Caller, CommandReply, ProgramCall, Record, ReplayTracker,
    ReplayUpdate, ReplayVerdict, StepRecord, StepState,
};
use prism_state::{AgentStateChange, AgentStateCommand, Change, Command, Reply, State};
use prism_types::{Rejection, TimeMs};

use super::Origin;
use crate::agents::{AgentResponse, STRAY_STEP};
use crate::bugs::Bug;
use crate::net::Frame;
use crate::server::Server;
use crate::sim::Sim;

impl Server {
    pub(crate) fn on_agent_call(
        &mut self,
        sim: &mut Sim,
        conn: u64,
        caller: Caller,
        mut call: ProgramCall,
    ) {
        if self.connection(conn).is_none() {
            return self.on_hang_up(sim, conn);
        }
        let command = |call| {
            Command::Agent(AgentStateCommand::Table(AgentCommand::Program(
                caller, call,
            )))
        };
        let (proceeds, update) = self
            .check_replay(sim, caller, &mut call)
            .unwrap_or((true, None));
        if let Some(update) = update {
            observe_replay(sim, &update);
            self.enqueue(
                sim,
                command(ProgramCall::Replay(update)).into(),
                Origin::Nobody,
            );
        }
        match proceeds {
            true => self.enqueue(sim, command(call).into(), Origin::Agent(conn, caller)),
            false => self.respond_to_agent(sim, conn, caller, Ok(Reply::Agent(CommandReply::Held))),
        }
    }

    /// Checks a call against the journal that the agent is replaying. Returns whether the call
    /// proceeds, and an update to commit first. `None` if a newer run has replaced the caller.
    fn check_replay(
        &mut self,
        sim: &Sim,
        caller: Caller,
        call: &mut ProgramCall,
    ) -> Option<(bool, Option<ReplayUpdate>)> {
        let control = self.control.as_mut()?;
        let table = control.state.agents();
        let agent = table
            .agent(caller.agent)
            .filter(|agent| agent.fence == caller.fence)?;
        let tracker = control
            .replays
            .entry((agent.id, agent.fence))
            .or_insert_with(|| ReplayTracker::new(table, agent, checks_replays(sim)));
        if let ProgramCall::Ticket(call) = call {
            call.renews &= !tracker.has_unvisited();
        }
        let verdict = match tracker.admit(call) {
            true => ReplayVerdict::Proceed,
            false => tracker.check_divergence(table, call, TimeMs(sim.now)),
        };
        let stage = Some(tracker.stage()).filter(|stage| *stage > agent.replay_stage());
        Some(match verdict {
            ReplayVerdict::Proceed => (true, stage.map(ReplayUpdate::Stage)),
            ReplayVerdict::Hold => (false, None),
            ReplayVerdict::Report(update) => (false, Some(update)),
        })
    }

    pub(super) fn respond_to_agent(
        &self,
        sim: &mut Sim,
        conn: u64,
        caller: Caller,
        result: Result<Reply, Rejection>,
    ) {
        let (Some(control), Some(instance)) = (&self.control, caller.instance) else {
            return;
        };
        let table = control.state.agents();
        let response = AgentResponse {
            reply: result.map(|reply| match reply {
                Reply::Agent(reply) => reply,
                other => unreachable!("an agent command was answered with {other:?}"),
            }),
            directory: table.agent(caller.agent).and_then(|agent| agent.directory),
            replayable: table
                .agent(caller.agent)
                .filter(|_| checks_replays(sim))
                .map_or(0, |agent| agent.counts.steps - agent.counts.open_steps),
            stash: table.stashes(caller.agent).next().cloned(),
        };
        sim.send_frame(
            conn,
            false,
            Frame::AgentResponse(instance, Box::new(response)),
        );
    }
}

/// Whether replay checks are enabled. They would hide these two injected bugs from the invariants that must find them.
fn checks_replays(sim: &Sim) -> bool {
    !sim.has_bug(Bug::ArchiveLosesSteps) && !sim.has_bug(Bug::SendNotReplayed)
}

fn observe_replay(sim: &mut Sim, update: &ReplayUpdate) {
    match update {
        ReplayUpdate::Diverged(found) if *found.requested.name == *STRAY_STEP => {
            sim.sometimes("a diverged agent was parked")
        }
        ReplayUpdate::Diverged(found) => {
            sim.check(
                "agents_finish",
                Err(format!("a faithful replay was parked: {found:?}")),
            );
        }
        ReplayUpdate::Restart => sim.sometimes("a new leader restarted a replay"),
        _ => {}
    }
}

/// Records the steps that a commit made durable, for the invariants to check.
pub(super) fn observe_commit(sim: &mut Sim, changes: &[Change]) {
    for change in changes {
        if let Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Step(step)))) = change
        {
            observe_step(sim, step);
        }
    }
}

/// Records all stored steps when a leader takes over, because the previous leader may have
/// committed some without announcing them.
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
