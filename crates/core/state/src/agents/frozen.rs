//! The frozen processes of waiting agents. They keep their reservations until other work needs them.

use prism_agents::{AgentRecord, AgentState};
use prism_types::Millis;

use crate::{DataFormat, InstanceRecord, Node, State};

impl State {
    /// How long the agent's idle process may stay frozen, if at all.
    ///
    /// Only the scheduler evicts frozen processes. One is therefore not kept if it holds something
    /// that is charged by the hour, or that admission and volume operations check.
    pub fn agent_keep_warm(&self, agent: &AgentRecord) -> Option<Millis> {
        let program = self.agent_program(agent)?;
        let spec = &*program.instance;
        let has_disk_quota = self.namespace(&spec.namespace)?.quota.disk.is_some();
        let holds_more = spec.resources.gpu.0 > 0
            || (has_disk_quota && spec.charged().disk.0 > 0)
            || spec.attached.volumes.iter().any(|it| it.managed.is_some());
        let time = program.time_frozen();
        (time.0 > 0 && !holds_more && self.data_format() >= DataFormat::Volumes).then_some(time)
    }

    /// The active instances whose processes are frozen, starting with the one that has been idle longest.
    pub fn frozen_runs(&self) -> impl Iterator<Item = (&AgentRecord, &InstanceRecord)> {
        self.agents.frozen().filter_map(|agent| {
            let run = self.agent_instance(agent)?;
            (!run.state.is_final()).then_some((&**agent, run))
        })
    }

    /// Whether the agent waits in a frozen process whose secrets have since changed or been removed.
    /// An agent that wakes often enough would otherwise never get the new values.
    pub fn holds_stale_secret(&self, agent: &AgentRecord) -> bool {
        let is_stale = |run: &InstanceRecord| {
            run.spec.attached.secrets.iter().any(|used| {
                let secret = self.secret(&agent.namespace, &used.name);
                secret.is_none_or(|secret| secret.updated > run.created)
            })
        };
        agent.is_frozen()
            && agent.state() == AgentState::Waiting
            && self.agent_instance(agent).is_some_and(is_stale)
    }

    /// Calls `read` with the state as it would be once all frozen processes have stopped, and leaves
    /// the state unchanged. Copying the state instead would take too long.
    pub fn without_frozen_runs<T>(&mut self, read: impl FnOnce(&Self) -> T) -> T {
        let runs = Vec::from_iter(self.frozen_runs().map(|(_, run)| run.clone()));
        for run in &runs {
            self.take_instance(run.id);
        }
        let result = read(self);
        for run in &runs {
            self.put_instance(run);
        }
        result
    }

    /// Whether the node has no work, apart from frozen processes.
    pub(crate) fn has_only_frozen_runs(&self, node: &Node) -> bool {
        node.tasks() == 0
            && self.instances_on(node).all(|run| {
                let agent = run.parent.agent().and_then(|id| self.agents.agent(id));
                agent.is_some_and(|agent| agent.is_frozen())
            })
    }
}
