//! Fork points, forks and their budgets.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod adoption_conflicts;
mod budgets;
mod cleanup;
mod copies;
mod format;
mod points;
mod turn_forks;

use std::sync::Arc;

use crate::turns::done;
use crate::world::*;

fn version(text: &str) -> Option<BlobRef> {
    Some(BlobRef::of(text.as_bytes()))
}

/// A world in which the running agent `a` has finished two turns.
fn after_two_turns() -> (World, AgentId) {
    let (mut w, a) = running();
    w.local(a, "setup");
    w.take_turn(a, "1");
    w.take_turn(a, "2");
    (w, a)
}

impl World {
    fn open_turn(&mut self, id: AgentId) {
        let to = self.agent(id).name.to_string();
        self.run(send(&to, "0"));
        self.begin_turn(id);
    }

    /// The stash that ends the open turn with this state, and with a directory named after it.
    fn saving(&self, id: AgentId, state: &str) -> Box<NewStash> {
        let number = self.table.stash(id, "calls").map_or(0, |it| it.number);
        let mut stash = new_stash("calls", number + 1);
        (stash.state, stash.directory) = (Payload::of(state), version(state));
        stash.turn = Some(done());
        stash
    }

    fn save_turn(&mut self, id: AgentId, state: &str) {
        self.call(id, P::Stash(self.saving(id, state)));
    }

    pub fn take_turn(&mut self, id: AgentId, state: &str) {
        self.open_turn(id);
        self.save_turn(id, state);
    }

    fn saved(&self, id: AgentId) -> (&str, Option<BlobRef>) {
        let state = self.table.stash(id, "calls").unwrap().state.inline();
        (state.unwrap(), self.agent(id).directory)
    }

    fn point(&self, id: AgentId, turn: u64) -> Arc<ForkPoint> {
        let mut points = self.table.recent_fork_points(id);
        points.find(|it| it.turn == turn).unwrap().clone()
    }

    pub fn new_fork(&self, original: AgentId, turn: u64, text: &str) -> Box<NewFork> {
        Box::new(NewFork {
            id: AgentId::new(self.now.0, text.bytes().map(u128::from).sum()),
            name: name(text),
            request: Digest::of(text.as_bytes()),
            original,
            point: self.point(original, turn),
            program: None,
            messages: Vec::new(),
            keeps_triggers: false,
        })
    }

    #[track_caller]
    pub fn create_fork(&mut self, new: Box<NewFork>) -> AgentId {
        let id = new.id;
        assert_eq!(self.run(C::Fork(new)), CommandReply::Created(id));
        id
    }

    #[track_caller]
    pub fn fork(&mut self, original: AgentId, turn: u64, text: &str) -> AgentId {
        self.create_fork(self.new_fork(original, turn, text))
    }

    /// Sends a message to a fork without a process, and begins that turn.
    fn wake_fork(&mut self, id: AgentId) {
        let to = self.agent(id).name.to_string();
        self.run(send(&to, "0"));
        self.start(id);
        self.begin_turn(id);
    }

    /// Starts an agent whose replay requests another step than `setup`.
    fn start_diverging(&mut self, id: AgentId) {
        let step = |name: &str| StepSummary {
            kind: "local".into(),
            name: name.into(),
            preview: None,
        };
        let divergence = Box::new(Divergence {
            recorded: step("setup"),
            requested: step("other"),
            upgraded: false,
            added: false,
        });
        self.start(id);
        self.call(id, P::Replay(ReplayUpdate::Diverged(divergence)));
    }

    /// Deletes a running agent.
    fn remove(&mut self, id: AgentId) {
        self.run(C::Delete(id));
        self.end(id, crash());
        self.advance(Millis(0));
        assert!(self.table.agent(id).is_none());
    }

    /// Archives the turns up to `last`, and keeps the points from turn `first`.
    fn archive_points(&mut self, agent: AgentId, first: u64, last: u64) {
        let points = ArchivedPoints {
            first,
            bytes: 100,
            blob: BlobRef::of(&last.to_be_bytes()),
        };
        let archive = TurnArchive {
            agent,
            first: self.table.turns(agent).next().unwrap().number,
            last,
            last_message: 0,
            last_sequence: 0,
            since: self.now,
            until: self.now,
            tasks: Box::default(),
            points: Some(points),
            blob: BlobRef::of(b"turns"),
        };
        self.run(C::ArchiveTurns(Arc::new(archive)));
    }
}
