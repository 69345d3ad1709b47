//! Wakes the waiters of the agents and shared keys that a commit has changed.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::iter::successors;

use prism_agents::{AgentChange, Record, RecordKey, StepKind};
use prism_state::{AgentStateChange, Change, State};
use prism_types::{AgentId, Id, Name};

use crate::Control;

/// An event that has no record ID to wait on.
#[derive(Clone, Copy, Debug, Hash)]
pub enum AgentSignal<'a> {
    /// A namespace's shared key was written or deleted.
    Key(&'a Name, &'a str),
    /// A step has submitted a job.
    JobSubmitted,
    /// An agent needs its archived journal.
    JournalNeeded,
}

impl AgentSignal<'_> {
    /// The ID for [`Control::await_change`]. A collision only causes a spurious wake-up.
    pub fn id(self) -> Id {
        Id(BuildHasherDefault::<DefaultHasher>::default()
            .hash_one(self)
            .into())
    }
}

impl Control {
    pub(crate) fn wake_agent_waiters(&self, state: &State, changes: &[Change]) {
        self.shared.step_taps.record(changes);
        let mut woken: Vec<Id> = changes.iter().filter_map(waiter_id).collect();
        let parent = |id: &AgentId| state.agents().resident_agent(*id)?.parent;
        for id in changes.iter().filter_map(asking_agent) {
            woken.extend(successors(parent(&id), parent).map(|it| it.0));
        }
        woken.dedup();
        if state.agents().unarchive_candidates().next().is_some() {
            woken.push(AgentSignal::JournalNeeded.id());
        }
        for id in woken {
            self.shared.waits.changed(id);
        }
    }
}

fn waiter_id(change: &Change) -> Option<Id> {
    match change {
        Change::Agent(AgentStateChange::Table(AgentChange::SubmitJob(..))) => {
            Some(AgentSignal::JobSubmitted.id())
        }
        Change::Agent(AgentStateChange::Table(change)) => match change.key()? {
            RecordKey::Key(namespace, key) => Some(AgentSignal::Key(&namespace, &key).id()),
            other => other.agent().map(|agent| agent.0),
        },
        _ => None,
    }
}

/// The agent of a step that can change which approvals the task of an ancestor waits for.
fn asking_agent(change: &Change) -> Option<AgentId> {
    match change {
        Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Step(step)))) => {
            matches!(step.kind, StepKind::Approval | StepKind::Join).then_some(step.agent)
        }
        _ => None,
    }
}
