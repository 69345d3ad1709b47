//! Keeps the process of a waiting agent frozen, so that waking needs neither a start nor a replay.
//! The node decides for how long. Anything that would stop or replace a process also ends a frozen one.

use prism_types::AgentId;

use super::{Draft, Result};
use crate::{AgentPhase, BlobRef, CommandReply, StepRecord, Text};

impl Draft<'_> {
    /// Suspends the agent and keeps its run.
    pub fn freeze(&mut self, id: AgentId, names: &[Text], directory: Option<BlobRef>) -> Result {
        let suspended = self.suspend(id, names, directory)?;
        if suspended {
            self.meter(id);
            let now = self.now;
            self.update_run(id, |run| {
                run.frozen.get_or_insert(now);
                run.metered = None;
                run.next_meter = None;
                run.idled = true;
            });
        }
        Ok(CommandReply::Suspended(suspended))
    }

    /// Suspends the agent and stops its process, which may be frozen.
    pub fn release(&mut self, id: AgentId, names: &[Text], directory: Option<BlobRef>) -> Result {
        let suspended = self.suspend(id, names, directory)?;
        if suspended {
            self.update_run(id, |run| run.replace |= run.frozen.is_some());
        }
        Ok(CommandReply::Suspended(suspended))
    }

    /// The node also thaws a process whose steps are unfinished, for example after a daemon restart.
    pub fn thaw(&mut self, id: AgentId) {
        let agent = self.agent(id);
        if agent.phase == AgentPhase::Waiting && agent.is_frozen() {
            self.set_phase(id, AgentPhase::Active, None);
            self.mark_running(id);
        }
    }

    /// A thawed run keeps its fence, so the steps of its earlier waits would still wake the agent.
    pub fn forget_awaited(&mut self, id: AgentId) {
        let fence = self.agent(id).fence;
        for step in self.open_steps(id) {
            if step.awaited == fence {
                self.put_step(StepRecord { awaited: 0, ..step });
            }
        }
    }
}
