//! Admits forks, and fits forks and fork points into the disk quota.

use std::sync::Arc;

use prism_agents::limits::FORK_POINT_BYTES_MAX;
use prism_agents::{AgentCommand, AgentRecord, NewFork, TurnArchive};
use prism_spec::AgentProgram;
use prism_types::{Bytes, FailureCause, Reason, Rejection};

use super::programs;
use crate::access::decide::token;
use crate::decide::draft::ChangeBuilder;
use crate::{DataFormat, Reply, State};

pub(crate) fn fork(
    d: &mut ChangeBuilder<'_>,
    new: &NewFork,
    program: Option<&Arc<AgentProgram>>,
) -> Result<Reply, Rejection> {
    let (state, mut new) = (d.state, new.clone());
    state.require_format(DataFormat::Turns, "forks")?;
    let original = super::known(state, new.original)?;
    match (&mut new.program, program) {
        // The table refuses a program for an agent of a type.
        (_, _) if original.membership.is_some() => {
            if let Some(program) = state.agent_program(original) {
                token::check_instance_host_access(d, &program.instance)?;
            }
        }
        (Some(version), Some(program)) => {
            let program = programs::replacement(state, original, program)?;
            version.program = program.digest();
            programs::admit(d, version.program, &program)?;
        }
        (None, None) => {
            // The caller becomes the owner, and so needs the rights to create an agent with that program.
            if let Some(version) = original.fork_program(new.point.program)
                && let Some(program) = state.program_with(&version.program)
            {
                programs::admit(d, version.program, program)?;
            }
        }
        _ => {
            let message = "a fork's program came without its settings, or the reverse";
            return Err(Rejection::new(Reason::Internal, message));
        }
    }
    super::run(d, &AgentCommand::Fork(Box::new(new))).map(Reply::Agent)
}

/// The forks of earlier turns, which are deleted when a program creates this fork. They must not
/// count against its quota, because a refusal would keep them for ever.
pub(super) fn replaced_by<'a>(
    state: &'a State,
    agent: &AgentRecord,
) -> impl Iterator<Item = &'a Arc<AgentRecord>> + use<'a> {
    let turn = agent.fork.as_ref().map(|origin| origin.turn);
    let parent = agent.parent.filter(|_| turn.is_some());
    let siblings = (parent.into_iter()).flat_map(move |it| state.agents.children(it));
    siblings.filter(move |it| it.fork.as_ref().is_some_and(|it| Some(it.turn) < turn))
}

/// Refuses a new agent whose files exceed the disk quota. A fork counts its whole directory, because
/// it may outlive its original or rewrite every file.
pub(super) fn check_disk(state: &State, agent: &AgentRecord) -> Result<(), Rejection> {
    let (namespace, bytes) = (&agent.namespace, agent.directory_bytes());
    let quota = state.namespace(namespace).and_then(|it| it.quota.disk);
    let Some(quota) = quota.filter(|_| bytes > 0) else {
        return Ok(());
    };
    let freed = replaced_by(state, agent).map(|it| it.directory_bytes());
    let used = state.usage(namespace).resources.disk.0;
    let used = Bytes(used.saturating_sub(freed.sum()));
    if used.0.saturating_add(bytes) <= quota.0 {
        return Ok(());
    }
    let message = format!(
        "fork {} has {} of files, and namespace {namespace} uses {used} of its {quota} disk quota; raise the quota or remove other agents",
        agent.name,
        Bytes(bytes)
    );
    Err(Rejection::new(Reason::LimitReached, message).with_cause(FailureCause::QuotaExceeded))
}

/// Refuses points whose room other agents have taken since the archive was planned.
pub(super) fn check_points(state: &State, archive: &TurnArchive) -> Result<(), Rejection> {
    let agent = super::known(state, archive.agent)?;
    if archive.points.map_or(0, |it| it.bytes) <= state.fork_point_room(agent) {
        return Ok(());
    }
    let message = format!(
        "the fork points of agent {} no longer fit into the disk quota",
        agent.name
    );
    Err(Rejection::new(Reason::Conflict, message))
}

impl State {
    /// The bytes that an agent's fork points may keep. Points use only the free part of the disk
    /// quota and do not count as usage, so they never hold up other work.
    pub fn fork_point_room(&self, agent: &AgentRecord) -> u64 {
        let namespace = &agent.namespace;
        let Some(quota) = self.namespace(namespace).and_then(|it| it.quota.disk) else {
            return FORK_POINT_BYTES_MAX;
        };
        let of_others = (self.agents.fork_point_bytes_in(namespace))
            .saturating_sub(self.agents.fork_point_bytes(agent.id));
        let taken = of_others.saturating_add(self.usage(namespace).resources.disk.0);
        quota.0.saturating_sub(taken).min(FORK_POINT_BYTES_MAX)
    }
}
