//! Admits agents' programs, and stores each for as long as an agent uses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{
    AgentChange, AgentCommand, AgentRecord, Digest, NewAgent, Record, RecordKey, Upgrade,
};
use prism_spec::AgentProgram;
use prism_types::{AgentId, Reason, Rejection};

use crate::access::decide::{namespace, token};
use crate::agents::index::changed_agent;
use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, AgentStateChange, Change, Reply, State, Visibility};

/// Distinct programs in a cluster.
const PROGRAMS_MAX: usize = 100_000;

pub(crate) fn create(
    d: &mut ChangeBuilder<'_>,
    new: &NewAgent,
    program: &Arc<AgentProgram>,
) -> Result<Reply, Rejection> {
    d.state.require_named_format("agents")?;
    if d.state.agents.named(&new.namespace, &new.name).is_none() {
        admit(d, new.program, program)?;
    }
    super::run(d, &AgentCommand::Create(Box::new(new.clone()))).map(Reply::Agent)
}

pub(crate) fn upgrade(
    d: &mut ChangeBuilder<'_>,
    id: AgentId,
    to: &Upgrade,
    program: &Arc<AgentProgram>,
) -> Result<Reply, Rejection> {
    let agent = super::known(d.state, id)?;
    let (mut to, given) = (to.clone(), program);
    let program = replacement(d.state, agent, given)?;
    if !Arc::ptr_eq(&program, given) {
        to.program = program.digest();
    }
    admit(d, to.program, &program)?;
    // A program submits jobs with its owner's rights, which another token must not inherit.
    let changes_owner = d.actor.as_ref() != d.state.owner(id.0);
    // Nor may the old program continue with other rights than it was given.
    let old_rights = d.state.agent_program(agent).map(|old| &old.rights);
    to.interrupts_turn = changes_owner || old_rights != Some(&program.rights);
    if changes_owner {
        d.changes.extend(
            d.actor
                .clone()
                .map(|owner| Change::Access(AccessChange::Owner(id.0, owner))),
        );
    }
    super::run(d, &AgentCommand::Upgrade(id, Box::new(to))).map(Reply::Agent)
}

/// Checks a program that replaces an agent's, or that its fork gets, and adds the inherited rights.
pub(super) fn replacement(
    state: &State,
    agent: &AgentRecord,
    program: &Arc<AgentProgram>,
) -> Result<Arc<AgentProgram>, Rejection> {
    if agent.namespace != program.instance.namespace || agent.external != program.external {
        let message = format!(
            "a new program cannot change `namespace` or `external` of agent {}; create a new agent",
            agent.name
        );
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let mut program = Arc::clone(program);
    // Omitting `rights` must not lift the agent's limits.
    if program.rights.is_none()
        && let Some(rights) = state.agent_program(agent).and_then(|it| it.rights.clone())
    {
        Arc::make_mut(&mut program).rights = Some(rights);
    }
    Ok(program)
}

pub(super) fn admit(
    d: &mut ChangeBuilder<'_>,
    digest: Digest,
    program: &Arc<AgentProgram>,
) -> Result<(), Rejection> {
    let (state, spec) = (d.state, &*program.instance);
    state.find_namespace(spec.namespace.as_str(), &Visibility::everything())?;
    state.check_model_support(&spec.attached)?;
    if !program.ignore.is_empty() {
        state.require_format_4("agents with `ignore`")?;
    }
    if program.keep_warm.is_some() {
        state.require_format_4("agents with `keep_warm`")?;
    }
    if let Some(rights) = &program.rights {
        state.require_format_4("agents with `rights`")?;
        let creator = d.actor.as_ref().and_then(|actor| state.token(actor.token));
        if let Some(creator) = creator
            && let Some(right) = rights
                .host_rights()
                .without(state.permissions(creator).rights_in(&spec.namespace))
                .iter()
                .next()
        {
            let message = format!(
                "token {:?} lacks the right {}, so its agent cannot have it; remove it from `rights.allow`",
                creator.name,
                right.as_str()
            );
            return Err(Rejection::new(Reason::Forbidden, message));
        }
    }
    if !program.external {
        match spec.is_guest() {
            true => state.require_format_4("agents in microVMs")?,
            false => state.check_shared_kernel(
                &spec.namespace,
                "run the agent with --isolation microvm (`isolation: microvm`)",
            )?,
        }
        token::check_instance_host_access(d, spec)?;
        namespace::admit_instance(state, spec)?;
    }
    if state.agent_programs.contains_key(&digest) {
        return Ok(());
    }
    if state.agent_programs.len() >= PROGRAMS_MAX {
        let message = format!(
            "the cluster has {PROGRAMS_MAX} different agent programs; pass per-agent values in `input`, not in `env` or `labels`"
        );
        return Err(Rejection::new(Reason::LimitReached, message));
    }
    d.push(AgentStateChange::Program(digest, Arc::clone(program)));
    Ok(())
}

/// Removes the programs that no agent or type uses after these changes.
pub(crate) fn unused(state: &State, changes: &[Change]) -> Vec<Change> {
    let (mut after, mut gained) = (BTreeMap::new(), BTreeMap::<Digest, isize>::new());
    let mut types = BTreeMap::new();
    for change in changes {
        match change {
            Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Type(new)))) => {
                types.insert((&new.namespace, &new.name), Some(new));
            }
            Change::Agent(AgentStateChange::Table(AgentChange::Remove(RecordKey::Type(
                namespace,
                name,
            )))) => _ = types.insert((namespace, name), None),
            Change::Agent(AgentStateChange::Table(change)) => after.extend(changed_agent(change)),
            Change::Agent(AgentStateChange::Program(digest, _)) => _ = gained.insert(*digest, 0),
            _ => {}
        }
    }
    for ((namespace, name), new) in types {
        for (record, count) in [(state.agents.type_named(namespace, name), -1), (new, 1)] {
            for version in record.into_iter().flat_map(|record| &record.versions) {
                *gained.entry(version.template.program).or_default() += count;
            }
        }
    }
    for (id, new) in after {
        let old = state.agents.agent(id).map(Arc::as_ref);
        if old
            .zip(new)
            .is_some_and(|(old, new)| old.kept_programs().eq(new.kept_programs()))
        {
            continue;
        }
        for (agent, count) in [(old, -1), (new, 1)] {
            for digest in agent.into_iter().flat_map(|agent| agent.kept_programs()) {
                *gained.entry(digest).or_default() += count;
            }
        }
    }
    gained.retain(|digest, count| {
        state
            .agents
            .program_users(digest)
            .saturating_add_signed(*count)
            == 0
    });
    gained
        .into_keys()
        .map(AgentStateChange::ProgramRemoved)
        .map(Change::Agent)
        .collect()
}
