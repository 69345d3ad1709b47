//! Consistency checks for tests and the simulation.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

use crate::{
    AgentPhase, AgentRecord, AgentTable, RecordCounts, SharedKey, StepRecord, StepState, StepWait,
};

/// The description of records that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenInvariant(pub String);

impl std::fmt::Display for BrokenInvariant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<String> for BrokenInvariant {
    fn from(description: String) -> Self {
        Self(description)
    }
}

impl From<BrokenInvariant> for String {
    fn from(broken: BrokenInvariant) -> Self {
        broken.0
    }
}

/// Returns the description of the first rule that does not hold.
fn first_broken<const N: usize>(rules: [(bool, &'static str); N]) -> Result<(), &'static str> {
    rules
        .into_iter()
        .try_for_each(|(holds, problem)| holds.then_some(()).ok_or(problem))
}

impl AgentTable {
    /// Checks every invariant of the resident agents. See also [`Self::check_cold`].
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        self.check_records(self)?;
        let mut loaded = Self::load(self.records());
        loaded.cold = self.cold.clone();
        if loaded != *self {
            return Err("the agent indexes differ from the records".into());
        }
        Ok(())
    }

    /// Checks the agents that are resident in `home`: this table, or that of one of its cold agents.
    pub(crate) fn check_records(&self, home: &Self) -> Result<(), BrokenInvariant> {
        let mut counts: BTreeMap<_, RecordCounts> = BTreeMap::new();
        for record in home.records() {
            if let Some(id) = record.key().agent() {
                home.resident_agent(id)
                    .ok_or_else(|| format!("{} has no agent", record.key()))?;
                counts.entry(id).or_default().add(Some(&record), 1);
            }
        }
        for agent in home.resident() {
            self.check_agent(agent, counts[&agent.id])
                .map_err(|problem| format!("agent {}: {problem}", agent.name))?;
            for step in self.steps(agent.id) {
                self.check_step(agent, step).map_err(|problem| {
                    format!("step {} of {}: {problem}", step.name, agent.name)
                })?;
            }
        }
        Ok(())
    }

    fn check_agent(
        &self,
        agent: &AgentRecord,
        mut counts: RecordCounts,
    ) -> Result<(), &'static str> {
        counts.children = self.child_ids(agent.id, (Unbounded, Unbounded)).count() as u32;
        counts.archived_steps = agent.counts.archived_steps;
        let follows = |parent: &AgentRecord| {
            agent.parent_paused == parent.pauses_dependents()
                && (parent.can_continue() || !agent.can_continue())
                && (agent.deleting || !parent.deleting)
        };
        let follows_parent = agent.parent.is_none_or(|id| {
            self.agent(id)
                .is_some_and(|parent| parent.cascade || follows(parent))
        });
        let can_wake = self
            .open_steps(agent.id)
            .any(|step| step.awaited == agent.fence);
        first_broken([
            (counts == agent.counts, "wrong record counts"),
            (follows_parent, "missed a change of its parent"),
            (
                agent.membership.is_some() == self.type_of(agent).is_some(),
                "its type is missing",
            ),
            (
                agent.run.is_some() || counts.running_steps == 0,
                "a step runs without a process",
            ),
            (
                agent.run.is_none() || agent.archives.is_empty(),
                "runs with an archived journal",
            ),
            (
                agent.phase != AgentPhase::Waiting || can_wake || agent.is_dormant(),
                "waits for nothing",
            ),
            (
                agent.pause.is_some() || agent.budget_reached().is_none(),
                "exceeds its budget without a pause",
            ),
            (
                agent.budget.is_none() || self.budget_holder(agent).is_none(),
                "has a budget beside that of its family",
            ),
            (
                agent.pending_upgrade().is_none() || agent.defers_upgrade(),
                "has a pending upgrade that no turn defers",
            ),
        ])
    }

    fn check_step(&self, agent: &AgentRecord, step: &StepRecord) -> Result<(), &'static str> {
        let must_wait = match step.wait.as_deref() {
            Some(StepWait::Message { subject, .. }) => !self
                .messages(agent.id)
                .filter(|message| !agent.is_query_call(message))
                .any(|message| subject.is_none() || message.subject == *subject),
            Some(StepWait::Call { to: other, .. } | StepWait::Join(other)) => self
                .agent(*other)
                .is_some_and(|other| other.cascade || !other.is_finished()),
            Some(StepWait::Key {
                namespace,
                key,
                after_version,
            }) => !SharedKey::has_changed(
                self.key(namespace, key).map_or(0, |key| key.version),
                *after_version,
            ),
            Some(_) => true,
            None => step.due.is_some(),
        };
        let waiting = step.state == StepState::Waiting;
        first_broken([
            (
                !waiting || must_wait || step.is_set_aside(),
                "missed its event",
            ),
            (
                waiting
                    || step.wait.is_none()
                    || (step.state.is_finished() && step.job().is_some()),
                "has a stale wait",
            ),
            (
                step.is_withdrawn()
                    || step.result.is_some() == (step.state == StepState::Completed),
                "the result does not match the state",
            ),
            (
                step.sequence.is_some() == step.state.is_finished(),
                "the sequence does not match the state",
            ),
            (
                step.blocked.is_some() || step.state != StepState::Unknown,
                "has an unknown outcome but needs no decision",
            ),
            (
                step.blocked.is_none() || agent.phase == AgentPhase::Parked || agent.is_ending(),
                "needs a decision, but the agent continues",
            ),
        ])
    }
}
