//! Finds agents that wait for each other in calls and joins.

use std::collections::{BTreeMap, VecDeque};

use prism_types::{AgentId, Reason};

use super::{Draft, Result, reject};
use crate::{AgentPhase, StepError, StepKind, StepRecord, StepWait};

/// The open steps that one search visits. A cycle of calls beyond that ends at their deadlines.
const SEARCH_MAX: usize = 10_000;

impl Draft<'_> {
    /// Rejects a call or join that would close a cycle. The search follows only steps of the same kind,
    /// because a parent may serve calls from a child that it joins.
    pub fn check_cycle(&self, from: AgentId, to: AgentId, kind: StepKind) -> Result<()> {
        let mut reached_from = BTreeMap::from([(to, from)]);
        let mut queue = VecDeque::from([to]);
        let mut visited = 0;
        while let Some(id) = queue.pop_front().filter(|_| visited < SEARCH_MAX) {
            if id == from {
                let path =
                    std::iter::successors(Some(from), |id| (*id != to).then(|| reached_from[id]));
                let mut names: Vec<_> = path
                    .chain([from])
                    .map(|id| self.agent(id).name.as_str())
                    .collect();
                names.reverse();
                return reject(
                    Reason::CircularCall,
                    format!(
                        "this {kind} would close the cycle {}; send a message instead",
                        names.join(" -> ")
                    ),
                );
            }
            for step in self.table.open_steps(id) {
                visited += 1;
                if let Some(next) = self.target(step)
                    && step.kind == kind
                {
                    reached_from.entry(next).or_insert_with(|| {
                        queue.push_back(next);
                        id
                    });
                }
            }
        }
        Ok(())
    }

    /// Fails one call of a cycle that mixes calls and joins. Only a suspension shows that a joining
    /// agent is not also serving calls.
    pub fn break_deadlock(&mut self, mut id: AgentId) {
        let Some(mut waits) = self.deadlocked_waits(id) else {
            return;
        };
        let mut path = Vec::new();
        while let Some((step, next)) = waits.remove(&id) {
            path.push(step);
            id = next;
        }
        let cycle = Vec::from_iter(path.into_iter().skip_while(|step| step.agent != id));
        let agents = cycle.iter().map(|step| step.agent).chain([id]);
        let names = Vec::from_iter(agents.map(|id| self.agent(id).name.as_str())).join(" -> ");
        if let Some(mut call) = cycle.into_iter().find(|step| step.kind == StepKind::Call) {
            let message = format!(
                "this call is in the cycle {names} of calls and joins; send a message instead"
            );
            self.abandon_wait(&mut call);
            self.end_wait(call, Err(StepError::new(Reason::CircularCall, &message)));
        }
    }

    /// One awaited step and its target for each agent that `first` depends on, unless one can wake.
    fn deadlocked_waits(&self, first: AgentId) -> Option<BTreeMap<AgentId, (StepRecord, AgentId)>> {
        let (mut waits, mut pending, mut visited) = (BTreeMap::new(), vec![first], 0);
        while let Some(id) = pending.pop() {
            if waits.contains_key(&id) {
                continue;
            }
            let agent = self.agent(id);
            visited += agent.counts.open_steps as usize;
            if agent.phase != AgentPhase::Waiting || visited > SEARCH_MAX {
                return None;
            }
            for step in self.open_steps(id) {
                if step.awaited == agent.fence {
                    let next = self.target(&step)?;
                    pending.push(next);
                    waits.insert(id, (step, next));
                }
            }
        }
        Some(waits)
    }

    /// The agent that must make progress for the step to finish. A waiting agent answers queries.
    fn target(&self, step: &StepRecord) -> Option<AgentId> {
        match step.wait.as_deref()? {
            StepWait::Call { to, method, .. } if self.table.agent(*to)?.is_query(method) => None,
            StepWait::Call { to, .. } | StepWait::Join(to) => Some(*to),
            _ => None,
        }
    }
}
