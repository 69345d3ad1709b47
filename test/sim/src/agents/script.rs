//! Generates the programs of a root agent and its children.

use std::collections::BTreeMap;

use prism_agents::{AgentName, NewMessage, OnCrash, Payload};
use prism_types::{Millis, Name};

use crate::rng::Rng;

pub(super) const ROOT: &str = "root";
/// The number of steps with an outside effect in each program.
const EFFECTS: usize = 5;

/// One statement of a program.
#[derive(Clone, Debug)]
pub enum Operation {
    /// A local step that calls the outside server and writes to the directory. A message commits
    /// with its result.
    Effect(OnCrash, Option<NewMessage>),
    /// Sleeps, sometimes for long enough to be suspended.
    Sleep(Millis),
    /// Sends a message whose body counts those to the same recipient, from 1.
    Send(NewMessage),
    /// Receives the next message from any sender.
    Receive,
    /// Starts a receive whose message the program never reads.
    Listen,
    /// Cancels the preceding `Listen`.
    StopListening,
    /// Waits for the preceding `Listen` and the step before it, which has already finished.
    Race,
    /// Starts a child.
    Spawn(Name),
    /// Waits for a child.
    Join(AgentName),
    /// Saves the position in the script.
    Stash,
    /// Receives the next message, which begins a turn.
    BeginTurn,
    /// Like `Stash`, and ends the turn.
    EndTurn,
}

#[derive(Default)]
struct ScriptBuilder {
    scripts: BTreeMap<AgentName, Vec<Operation>>,
    sent: BTreeMap<(AgentName, AgentName), u32>,
    /// The recipient of each message that has no `Receive` yet.
    unread: Vec<AgentName>,
}

/// The scripts cannot deadlock, because the order of generation is a valid order of execution.
pub(super) fn generate(rng: &mut Rng) -> BTreeMap<AgentName, Vec<Operation>> {
    let root: AgentName = ROOT.parse().expect("a word is a name");
    let (mut builder, mut children) = (ScriptBuilder::default(), Vec::new());
    for number in 0..rng.within(1, 2) {
        let name: Name = format!("child{number}").parse().expect("a word is a name");
        children.push(root.child(&name).expect("the name is short"));
        builder.push(&root, Operation::Spawn(name));
    }
    for round in 1..=EFFECTS {
        builder.add_round(&root, &children[rng.index(children.len())], rng);
        for child in &children {
            builder.add_round(child, &root, rng);
        }
        if round == EFFECTS || rng.permille(400) {
            while let Some(recipient) = builder.unread.pop() {
                builder.add_receive(&recipient);
            }
        }
    }
    for child in children {
        builder.push(&root, Operation::Join(child));
    }
    builder.scripts
}

impl ScriptBuilder {
    fn push(&mut self, agent: &AgentName, operation: Operation) {
        self.scripts
            .entry(agent.clone())
            .or_default()
            .push(operation);
    }

    /// Some receives are followed by one that is abandoned, and must leave the next message in place.
    fn add_receive(&mut self, agent: &AgentName) {
        self.push(agent, Operation::Receive);
        let end = match self.scripts[agent].len() % 3 {
            0 => Operation::StopListening,
            1 => Operation::Race,
            _ => return,
        };
        self.push(agent, Operation::Listen);
        self.push(agent, end);
    }

    fn add_round(&mut self, agent: &AgentName, peer: &AgentName, rng: &mut Rng) {
        if rng.permille(300) {
            let message = self.message(agent, peer);
            self.push(agent, Operation::Send(message));
        }
        let message = rng.permille(250).then(|| self.message(agent, peer));
        let on_crash = [OnCrash::Retry, OnCrash::Park][rng.index(2)];
        self.push(agent, Operation::Effect(on_crash, message));
        if rng.permille(350) {
            self.push(agent, Operation::Stash);
        }
        if rng.permille(200) {
            self.push(agent, Operation::Sleep(Millis(rng.below(6_000))));
        }
    }

    fn message(&mut self, from: &AgentName, to: &AgentName) -> NewMessage {
        let number = self.sent.entry((from.clone(), to.clone())).or_default();
        *number += 1;
        self.unread.push(to.clone());
        NewMessage {
            to: to.clone(),
            subject: None,
            body: Payload::of(&number.to_string()),
        }
    }
}
