//! Changes to the records of agents, and their encoding.

use std::sync::Arc;

use prism_agents::{AgentChange, Digest, Usage};
use prism_spec::AgentProgram;
use prism_types::JobId;

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of agents.
#[derive(Clone, Debug, PartialEq)]
pub enum AgentStateChange {
    /// A record under `agents/`, or a notification from the agent table.
    Table(AgentChange),
    /// `agent-programs/DIGEST`. Precedes the first agent that uses the program.
    Program(Digest, Arc<AgentProgram>),
    /// `agent-programs/DIGEST` removed.
    ProgramRemoved(Digest),
    /// `agent-jobs/JOB`: the usage of the ended attempts of a step's job.
    JobUsage(JobId, Usage),
    /// `agent-jobs/JOB` removed.
    JobUsageRemoved(JobId),
}

impl AreaChange for AgentStateChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Table(change) => state.apply_agent_change(change),
            Self::Program(digest, program) => state.put_agent_program(*digest, program),
            Self::ProgramRemoved(digest) => _ = state.agent_programs.remove(digest),
            Self::JobUsage(job, usage) => _ = state.agent_job_usage.insert(*job, *usage),
            Self::JobUsageRemoved(job) => _ = state.agent_job_usage.remove(job),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Table(AgentChange::Put(r)) => put(r.key().to_string(), encode_named(r)),
            Self::Table(AgentChange::Remove(key)) => delete(key.to_string()),
            Self::Table(_) => Vec::new(),
            Self::Program(digest, r) => put(key::agent_program(digest), encode_named(&**r)),
            Self::ProgramRemoved(digest) => delete(key::agent_program(digest)),
            Self::JobUsage(id, r) => put(key::agent_job(*id), encode_named(r)),
            Self::JobUsageRemoved(id) => delete(key::agent_job(*id)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
