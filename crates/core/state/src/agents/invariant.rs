//! Invariants that link agents to their programs, instances and jobs.

use prism_agents::BrokenInvariant;

use crate::State;

impl State {
    /// Reads every cold agent, and checks its invariants and the cold indexes.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check_cold_agents(&self) -> Result<(), BrokenInvariant> {
        self.agents.check_cold()?;
        let mut programs = self.agents.cold_classes().map(|(class, _)| class.program);
        match programs.find(|digest| self.program_with(digest).is_none()) {
            Some(digest) => Err(BrokenInvariant(format!(
                "the program {digest} of a cold agent is missing"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn check_agents(&self) -> Result<(), String> {
        self.agents.check()?;
        for agent in self.agents.resident() {
            let parent = self
                .agent_instance(agent)
                .and_then(|run| run.parent.agent());
            if self.agent_program(agent).is_none() || parent != agent.instance().map(|_| agent.id) {
                return Err(format!(
                    "{}: its program or its instance is missing",
                    agent.id
                ));
            }
        }
        for run in self.instances().filter(|instance| instance.is_agent()) {
            let agent = run.parent.agent().and_then(|id| self.agents.agent(id));
            if agent.and_then(|agent| agent.instance()) != Some(run.id) {
                return Err(format!("{}: it is not its agent's current run", run.id));
            }
        }
        if let Some(digest) = self
            .agent_programs
            .keys()
            .find(|digest| self.agents.program_users(digest) == 0)
        {
            return Err(format!("no agent uses the program {digest}"));
        }
        let awaited = self.agents.job_steps().filter_map(|step| step.job());
        for job in awaited.chain(self.agent_job_usage.keys().copied()) {
            if self.job(job).is_none() || self.agents.job_step(job).is_none() {
                return Err(format!("{job}: an agent's job or its step is missing"));
            }
        }
        Ok(())
    }
}
