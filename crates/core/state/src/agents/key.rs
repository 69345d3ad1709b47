//! The store keys of agents.

use prism_types::JobId;

pub(crate) fn agent_program(digest: &prism_agents::Digest) -> String {
    format!("agent-programs/{digest}")
}

pub(crate) fn agent_job(id: JobId) -> String {
    format!("agent-jobs/{id}")
}
