//! Adds an actor to some runs, which the operator forks from its first turn.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{
    AgentId, AgentName, AgentTable, Digest, ForkMessage, NewFork, NewMessage, OnCrash, Payload,
};
use prism_state::{AgentStateCommand, Command};
use prism_types::{Id, Millis};

use super::Operation;
use crate::bugs::Bug;
use crate::sim::Sim;

const ACTOR: (&str, AgentId) = ("actor", AgentId(Id(1)));
const FORK: (&str, AgentId) = ("fork", AgentId(Id(2)));
/// The script position after the first turn.
const FORK_START: u8 = 4;

fn name(text: &str) -> AgentName {
    text.parse().expect("a word is a name")
}

/// The first operation provides the turn's message.
fn turn(first: Operation, on_crash: OnCrash) -> [Operation; FORK_START as usize] {
    let effect = Operation::Effect(on_crash, None);
    [first, Operation::BeginTurn, effect, Operation::EndTurn]
}

/// Draws no random number, so the runs without a fork stay as they are.
pub(super) fn add_scripts(scripts: &mut BTreeMap<AgentName, Vec<Operation>>) {
    if !scripts.values().flatten().count().is_multiple_of(3) {
        return;
    }
    let send = |number| {
        Operation::Send(NewMessage {
            to: name(ACTOR.0),
            subject: None,
            body: Payload::of(number),
        })
    };
    let actor = [
        turn(send("1"), OnCrash::Park),
        turn(send("2"), OnCrash::Retry),
    ];
    scripts.insert(name(ACTOR.0), actor.concat());
    // The fork starts behind these placeholders. Its step has the same name as the actor's second.
    let mut fork = vec![Operation::Stash; FORK_START.into()];
    fork.extend(turn(Operation::Sleep(Millis(0)), OnCrash::Retry));
    scripts.insert(name(FORK.0), fork);
}

/// Creates the actor, and later its fork.
pub(super) fn next_command(sim: &mut Sim, table: &AgentTable) -> Option<Command> {
    if !sim.agents.scripts.contains_key(ACTOR.0) || table.agent(FORK.1).is_some() {
        return None;
    }
    let Some(actor) = table.agent(ACTOR.1) else {
        return Some(super::activity::create(ACTOR.0, ACTOR.1));
    };
    let mut point = table.recent_fork_points(actor.id).next()?.clone();
    if !sim.instance_rng.permille(300) {
        return None;
    }
    if actor.directory != point.directory {
        sim.sometimes("an agent was forked from an earlier turn");
    }
    if sim.has_bug(Bug::ForkHasLaterFiles) {
        Arc::make_mut(&mut point).directory = actor.directory;
    }
    sim.truth.directories.on_fork(actor.id, FORK.1, FORK_START);
    let new = NewFork {
        id: FORK.1,
        name: name(FORK.0),
        request: Digest::default(),
        original: actor.id,
        point,
        program: None,
        messages: vec![ForkMessage {
            subject: None,
            body: Payload::of("1"),
        }],
        keeps_triggers: false,
    };
    Some(Command::Agent(AgentStateCommand::Fork(Box::new(new), None)))
}
