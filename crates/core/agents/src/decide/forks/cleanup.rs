//! Keeps a cancelled fork from undoing the steps that it has copied from its original.
//!
//! All members of a family replay the same code outside turns. Its cleanup belongs to the parent of
//! a program's fork, and otherwise to the oldest member.

use prism_types::AgentId;

use crate::decide::Draft;
use crate::decide::journal::fiber_prefix;
use crate::{AgentPhase, StepRecord};

impl Draft<'_> {
    fn shares_cleanup(&self, id: AgentId) -> bool {
        let agent = self.agent(id);
        agent.fork.is_some()
            && agent.uses_turns()
            && (agent.parent.is_some() || self.budget_owner(id) != id)
    }

    /// Whether this is a fork that only waits for its next turn, and so has nothing to clean up.
    pub fn is_idle_fork(&self, id: AgentId) -> bool {
        let is_idle =
            |step: &StepRecord| step.is_set_aside() || self.turn_receive(id) == Some(&step.name);
        self.shares_cleanup(id)
            && self.agent(id).is_between_turns()
            && self.open_steps(id).iter().all(is_idle)
    }

    /// Whether a cancelled fork has finished the cleanup of its turns, and reached the shared code.
    pub fn is_shared_cleanup(&self, step: &StepRecord) -> bool {
        let id = step.agent;
        self.agent(id).phase == AgentPhase::Cancelling
            && self.shares_cleanup(id)
            && !step.name.starts_with(&fiber_prefix(&self.turn_fiber(id)))
    }
}
