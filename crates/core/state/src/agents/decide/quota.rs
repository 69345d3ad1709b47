//! Enforces the disk quota on agents' directories. Refusing a save, or stopping an open step, would
//! repeat an effect. The save therefore commits, and the agent parks between two steps.

use prism_agents::{AgentCommand, AgentPhase, FileReport, ProgramCall};
use prism_types::Bytes;

use crate::State;

/// Returns the command to run instead, if the agent must park before this step.
pub(super) fn park_instead(state: &State, command: &AgentCommand) -> Option<AgentCommand> {
    let AgentCommand::Program(caller, ProgramCall::Begin(_)) = command else {
        return None;
    };
    let agent = state.agents.agent(caller.agent)?;
    let files = agent.files.as_ref().filter(|files| files.outgrew_quota)?;
    let namespace = &agent.namespace;
    let (quota, used) = (
        state.namespace(namespace)?.quota.disk?,
        state.usage(namespace).resources.disk,
    );
    if agent.phase != AgentPhase::Active || agent.counts.running_steps > 0 || used <= quota {
        return None;
    }
    let message = format!(
        "the agent's saved files grew to {}, and namespace {namespace} uses {used} of its {quota} disk quota; raise the quota or remove other agents",
        Bytes(files.bytes)
    );
    Some(AgentCommand::Program(
        *caller,
        ProgramCall::Files(FileReport::QuotaExceeded(message.into())),
    ))
}
