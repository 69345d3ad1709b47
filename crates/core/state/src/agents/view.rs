//! Read-only queries on agents and their programs, instances and jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_agents::{AgentName, AgentRecord, AgentTable, Digest, JobWant, Usage};
use prism_spec::{AgentProgram, InstanceSpec};
use prism_types::{JobId, Name, Reason, Rejection};

use crate::{InstanceRecord, StartQueue, State, Visibility};

impl State {
    /// All agents and shared keys.
    pub fn agents(&self) -> &AgentTable {
        &self.agents
    }

    /// A visible agent by id or name.
    ///
    /// # Errors
    /// `conflict` if several of the searched namespaces have the name.
    pub fn search_agent(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<Option<&Arc<AgentRecord>>, Rejection> {
        if let Some(agent) = text.parse().ok().and_then(|id| self.agents.agent(id)) {
            return Ok(visibility.can_access(&agent.namespace).then_some(agent));
        }
        let Ok(name) = text.parse::<AgentName>() else {
            return Ok(None);
        };
        let searched = self
            .namespaces
            .0
            .keys()
            .filter(|namespace| visibility.searches(namespace));
        let mut found = searched.filter_map(|namespace| self.agents.named(namespace, &name));
        match (found.next(), found.next()) {
            (Some(first), Some(second)) => Err(Rejection::new(
                Reason::Conflict,
                format!(
                    "namespaces {} and {} both have an agent {name}; select one with --namespace",
                    first.namespace, second.namespace
                ),
            )),
            (only, _) => Ok(only),
        }
    }

    /// An agent's program.
    pub fn agent_program(&self, agent: &AgentRecord) -> Option<&Arc<AgentProgram>> {
        self.program_with(&agent.program)
    }

    /// The agent program with this digest.
    pub fn program_with(&self, digest: &Digest) -> Option<&Arc<AgentProgram>> {
        Some(&self.agent_programs.get(digest)?.program)
    }

    /// The instance specs of all programs that Prism runs.
    pub fn agent_specs(&self) -> impl Iterator<Item = &InstanceSpec> {
        let programs = self.agent_programs.values().map(|stored| &stored.program);
        programs
            .filter(|program| !program.external)
            .map(|program| &*program.instance)
    }

    /// The oldest agent that can run again and whose spec passes `uses`.
    pub fn agent_using(&self, uses: impl Fn(&InstanceSpec) -> bool) -> Option<&Arc<AgentRecord>> {
        let programs: BTreeSet<_> = (self.agent_programs.iter())
            .filter(|(_, stored)| !stored.program.external && uses(&stored.program.instance))
            .map(|(digest, _)| digest)
            .collect();
        if programs.is_empty() {
            return None;
        }
        let table = &self.agents;
        let resident = table.resident().find(|agent| {
            (agent.can_continue() || agent.run.is_some())
                && agent.programs().any(|it| programs.contains(&it))
        });
        // A cold agent has no run and no pending upgrade.
        let cold = (programs.iter().flat_map(|it| table.cold_classes_of(it)))
            .filter(|(class, _)| class.can_continue)
            .filter_map(|(class, _)| Some(table.cold_members(&class).next()?.0));
        table.agent(cold.chain(resident.map(|agent| agent.id)).min()?)
    }

    /// The instance of an agent's current run.
    pub fn agent_instance(&self, agent: &AgentRecord) -> Option<&InstanceRecord> {
        self.instance(agent.instance()?)
    }

    /// The instance whose scheduling status shows where an agent runs or why it waits.
    ///
    /// This is normally the agent's own instance. An agent in a start queue's backlog has none yet, so
    /// the queue's first pending instance, which has the same placement needs, stands in for it.
    pub fn agent_placement(&self, agent: &AgentRecord) -> Option<&InstanceRecord> {
        match self.backlog_of(agent) {
            Some(queue) => self.instance(*self.index.instances.pending_runs.get(&queue)?.first()?),
            None => self.agent_instance(agent),
        }
    }

    /// The start queues that have a backlog: agents that need to run but have no instance yet.
    pub fn start_queues(&self) -> impl Iterator<Item = StartQueue> {
        self.index.agent_backlog.keys().copied()
    }

    /// The agents of a queue that need an instance, in starting order.
    pub fn agent_backlog(&self, queue: StartQueue) -> impl Iterator<Item = &Arc<AgentRecord>> {
        let entries = self.index.agent_backlog.get(&queue).into_iter().flatten();
        entries.filter_map(|(_, id)| self.agents.agent(*id))
    }

    /// The number of pending instances in a queue.
    pub fn pending_runs(&self, queue: StartQueue) -> usize {
        self.index
            .instances
            .pending_runs
            .get(&queue)
            .map_or(0, BTreeSet::len)
    }

    /// Whether an instance from a queue is active on a node.
    pub fn has_placed_runs(&self, queue: StartQueue) -> bool {
        self.index.instances.placed_runs.contains_key(&queue)
    }

    /// The instances of a namespace's agents that are active on nodes.
    pub fn placed_runs_in<'a>(
        &'a self,
        namespace: &'a Name,
    ) -> impl Iterator<Item = &'a InstanceRecord> {
        self.index
            .instances
            .placed_runs
            .values()
            .flat_map(move |queue| {
                // A queue belongs to one namespace.
                let runs = queue.iter().filter_map(|id| self.instance(*id));
                runs.take_while(move |run| run.spec.namespace == *namespace)
            })
    }

    /// The usage of all ended attempts of a step's job.
    pub fn agent_job_usage(&self, job: JobId) -> Usage {
        self.agent_job_usage.get(&job).copied().unwrap_or_default()
    }

    /// The desired state (running, paused or cancelled) of a job that an agent's step submitted. Returns
    /// `None` if the job is already in that state, has finished or is being cancelled.
    pub fn agent_job_change(&self, job: JobId) -> Option<JobWant> {
        let (step, record) = (self.agents.job_step(job)?, self.job(job)?.record());
        let want = match step.state.is_finished() {
            true => JobWant::Cancel,
            false => self.agents.agent(step.agent)?.job_want(step.cleanup),
        };
        // After a restore from a backup, the job stays paused until an operator decides about its step.
        let want = match (want, step.blocked) {
            (JobWant::Run, Some(prism_agents::AgentReason::Restored)) => JobWant::Pause,
            _ => want,
        };
        let current = if record.paused {
            JobWant::Pause
        } else {
            JobWant::Run
        };
        (want != current && !record.state.is_final() && record.cancel.is_none()).then_some(want)
    }
}
