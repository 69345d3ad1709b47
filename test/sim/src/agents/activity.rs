//! Plays the operator, who creates, pauses and resumes agents, and the agent service's archiver.

use std::sync::Arc;

use prism_agents::{
    AgentCommand, AgentId, AgentRecord, AgentState, AgentTable, BlobRef, JournalArchive, Payload,
    Resolution, Resume,
};
use prism_state::{AgentStateCommand, ClusterCommand, Command, DataFormat, State};

use super::Operation;
use super::script::ROOT;
use crate::bugs::Bug;
use crate::control::Origin;
use crate::faults::FaultAction;
use crate::sim::{Event, Sim};
use crate::world::World;

impl World {
    /// Sometimes injects a fault between a call and its response, which random times rarely hit.
    pub(crate) fn disrupt_agent_call(&mut self, conn: u64, server: u32, worker: u32) {
        let (sim, worker) = (&mut self.sim, worker as usize);
        let kinds = sim.setup.kinds;
        let fault = match sim.instance_rng.below(150) {
            _ if self.healed => return,
            0..3 if kinds.breaks => return sim.sever(conn),
            3..6 if kinds.server_crashes => FaultAction::Crash(server),
            6..9 if kinds.daemon_crashes => FaultAction::DaemonCrash(worker),
            9 if kinds.machine_crashes => FaultAction::PowerLoss(worker),
            _ => return,
        };
        sim.sometimes("a fault hit an agent's call");
        let wait = sim.instance_rng.below(12);
        sim.after(wait, Event::Fault(fault));
    }

    /// Proposes whatever the agents need, and may inject a fault of a program or driver.
    pub(crate) fn on_agent_activity(&mut self) {
        if !self.healed && self.sim.instance_rng.permille(150) {
            self.inject_instance_fault();
        }
        let sim = &mut self.sim;
        let wait = sim.instance_rng.within(1, 1_000);
        sim.after(wait, Event::AgentActivity);
        // Deposed leaders take part too, with their stale state.
        for server in &mut self.servers {
            if let Some(control) = server.control.as_ref().filter(|c| !c.is_committing()) {
                for command in commands(sim, &control.state, self.healed) {
                    server.enqueue(sim, command.into(), Origin::Nobody);
                }
            }
        }
    }
}

fn commands(sim: &mut Sim, state: &State, healed: bool) -> Vec<Command> {
    let table = state.agents();
    if state.data_format() == DataFormat::Legacy {
        return vec![Command::Cluster(ClusterCommand::UpgradeFormat)];
    }
    if table.is_empty() {
        let id = AgentId::new(1, u128::from(sim.instance_rng.next_u64()));
        return vec![create(ROOT, id)];
    }
    let mut commands = archive_commands(sim, table);
    for agent in table.agents().filter(|agent| !agent.is_finished()) {
        if agent.state() == AgentState::Parked || agent.pause.is_some() {
            if healed || sim.instance_rng.permille(300) {
                commands.push(AgentCommand::Resume(
                    agent.id,
                    Box::new(resume(sim, table, agent)),
                ));
            }
        } else if !healed && sim.instance_rng.permille(4) {
            sim.sometimes("an agent was paused");
            commands.push(AgentCommand::Pause(agent.id));
        }
    }
    commands
        .into_iter()
        .map(AgentStateCommand::Table)
        .map(Command::Agent)
        .chain(super::forks::next_command(sim, table))
        .collect()
}

pub(super) fn create(name: &str, id: AgentId) -> Command {
    let text = format!("agent: {name}\ncommand: [run]\nresources: {{cpu: 100m, memory: 32Mi}}");
    let spec = prism_spec::parse_agent_draft("agent.yaml", text.as_bytes())
        .expect("the spec is valid")
        .spec;
    let agent = prism_state::new_agent(&spec, id, spec.request_digest());
    Command::Agent(AgentStateCommand::Create(
        Box::new(agent),
        Arc::new(spec.program),
    ))
}

/// Gives a parked step a result only if the outside server has its effect, and no agent waits for
/// a message from it.
fn resume(sim: &mut Sim, table: &AgentTable, agent: &AgentRecord) -> Resume {
    let Some(step) = table
        .open_steps(agent.id)
        .find(|step| step.blocked.is_some())
    else {
        return Resume::default();
    };
    let is_done = sim
        .truth
        .effects
        .position(step.effect_key)
        .is_some_and(|position| {
            matches!(
                sim.agents.scripts[&agent.name][usize::from(position)],
                Operation::Effect(_, None)
            )
        });
    let resolution = if is_done && sim.instance_rng.permille(500) {
        sim.sometimes("an operator gave a parked step its result");
        Resolution::Result(Payload::null())
    } else {
        sim.truth.retry_permits.grant(step);
        Resolution::Retry
    };
    Resume {
        step: Some(step.name.clone()),
        resolution: Some(resolution),
        ..Resume::default()
    }
}

/// Archives much sooner than the real service. An upload lasts until the next call, so that agents
/// sometimes wake during it.
fn archive_commands(sim: &mut Sim, table: &AgentTable) -> Vec<AgentCommand> {
    let mut commands = Vec::new();
    while let Some(blob) = sim.agents.uploads.pop() {
        commands.push(AgentCommand::Archive(
            blob,
            Arc::new(read_archive(sim, blob)),
        ));
    }
    for (_, id) in table.archive_candidates() {
        if sim.instance_rng.permille(300)
            && let Some(archive) = table.next_archive(id)
        {
            let blob = sim.agents.save(&archive.encode());
            sim.agents.uploads.push(blob);
        }
    }
    for (_, blob) in table.unarchive_candidates() {
        let mut archive = read_archive(sim, blob);
        if sim.has_bug(Bug::ArchiveLosesSteps) {
            archive.steps.retain(|step| !step.kind.is_local());
        }
        if !sim.has_bug(Bug::NeverUnarchived) {
            sim.sometimes("an agent's journal was unarchived");
            commands.push(AgentCommand::Unarchive(blob, Arc::new(archive)));
        }
    }
    commands
}

fn read_archive(sim: &Sim, blob: BlobRef) -> JournalArchive {
    JournalArchive::decode(&sim.agents.blobs[&blob]).expect("an encoded archive decodes")
}
