//! Admits the versions of agent types, and derives their events, owners and due times.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_agents::{
    AgentChange, AgentCommand, AgentRecord, AgentType, AgentTypeCommand, Decision, NewVersion,
    Record, RecordKey, ScheduleFiring, TypeSchedule,
};
use prism_spec::{AgentProgram, AgentTypeSpec, ScheduleSpec};
use prism_types::{FailureCause, Name, Reason, Rejection, TimeMs};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, AgentStateChange, Change, Reply, State, Subject};

/// Schedules that one tick fires.
const FIRINGS_MAX: usize = 64;

pub(crate) fn deploy(
    d: &mut ChangeBuilder<'_>,
    new: &NewVersion,
    program: &Arc<AgentProgram>,
) -> Result<Reply, Rejection> {
    let state = d.state;
    state.require_format_4("agent types")?;
    if !prism_types::is_default(&new.listing) {
        let features = "the settings `a2a` and `description`";
        state.require_format(crate::DataFormat::Turns, features)?;
    }
    if program.external {
        let message = "Prism starts the agents of a type, so it cannot be `external`";
        return Err(Rejection::new(Reason::Invalid, message));
    }
    let (mut new, mut program) = (new.clone(), Arc::clone(program));
    let old = state.agents.type_named(&new.namespace, &new.name);
    // Omitting `rights` must not lift the limits.
    if program.rights.is_none()
        && let Some(old) = old.and_then(|old| state.version_program(old, old.current))
    {
        Arc::make_mut(&mut program).rights.clone_from(&old.rights);
    }
    new.template.program = program.digest();
    super::programs::admit(d, new.template.program, &program)?;
    let owner = old.and_then(|old| state.agent_type_owner(old));
    new.changes_owner = owner.map(|it| it.token) != d.actor.as_ref().map(|it| it.token);
    if let Some(schedule) = &mut new.schedule {
        schedule.next_due = timing(schedule).next_after(d.now);
    }
    let command = AgentCommand::Type(AgentTypeCommand::Deploy(Box::new(new)));
    super::run(d, &command).map(Reply::Agent)
}

/// Checks a command that comes without a program.
pub(super) fn admit(
    d: &mut ChangeBuilder<'_>,
    command: &AgentTypeCommand,
) -> Result<(), Rejection> {
    let state = d.state;
    if let AgentTypeCommand::Rollback(namespace, name, to) = command
        && let Some(record) = state.agents.type_named(namespace, name)
        && let Some(program) = state.version_program(record, *to)
    {
        super::programs::admit(d, program.digest(), program)?;
    }
    Ok(())
}

/// Makes the caller the owner of a version that becomes current, and drops those of dropped versions.
fn update_owners(d: &mut ChangeBuilder<'_>, old: Option<&AgentType>, new: Option<&AgentType>) {
    if let Some(new) = new.filter(|new| old.is_none_or(|old| old.current != new.current))
        && let Some(actor) = d.actor.clone()
    {
        d.push(AccessChange::Owner(new.owner_key(new.current), actor));
    }
    let Some(old) = old else { return };
    for number in old.versions.iter().map(|version| version.number) {
        let key = old.owner_key(number);
        if new.is_none_or(|new| new.version(number).is_none()) && d.state.owner(key).is_some() {
            d.push(AccessChange::OwnerRemoved(key));
        }
    }
}

fn timing(schedule: &TypeSchedule) -> ScheduleSpec {
    AgentTypeSpec::timing(&schedule.cron, &schedule.time_zone)
}

/// Adds the first due time to a schedule that a rollback or a halt has brought back.
pub(super) fn plan_schedule(change: &mut AgentChange, now: TimeMs) {
    let is_unplanned = |schedule: &TypeSchedule| schedule.next_due.is_none();
    if let AgentChange::Put(Record::Type(record)) = change
        && record.schedule.as_ref().is_some_and(is_unplanned)
        && let Some(schedule) = &mut Arc::make_mut(record).schedule
    {
        schedule.next_due = timing(schedule).next_after(now);
    }
}

/// The command for a tick. A schedule that has missed several times fires only the latest.
pub(crate) fn tick_command(state: &State, now: TimeMs) -> AgentCommand {
    let (mut firings, mut used) = (Vec::new(), BTreeMap::<&Name, usize>::new());
    for record in state.agents.due_types(now).take(FIRINGS_MAX) {
        let Some(timing) = record.schedule.as_ref().map(timing) else {
            continue;
        };
        let count = used.entry(&record.namespace).or_default();
        *count += 1;
        firings.push(ScheduleFiring {
            namespace: record.namespace.clone(),
            name: record.name.clone(),
            due: timing.latest_until(now).unwrap_or(now),
            next: timing.next_after(now),
            may_create: check_room(state, &record.namespace, *count, || 0).is_ok(),
        });
    }
    match firings.is_empty() {
        true => AgentCommand::Tick,
        false => AgentCommand::Type(AgentTypeCommand::Fire(firings)),
    }
}

/// Skips the due times before a restore, which the original cluster may have fired.
pub(crate) fn skip_missed(state: &State, now: TimeMs) -> Vec<Change> {
    let skipped = state.agents.types().filter_map(|record| {
        let mut record = AgentType::clone(record);
        let schedule = record.schedule.as_mut()?;
        schedule.next_due = timing(schedule).next_after(now);
        schedule.cursor = None;
        let change = AgentChange::Put(Record::Type(Arc::new(record)));
        Some(Change::Agent(AgentStateChange::Table(change)))
    });
    skipped.collect()
}

/// Refuses a decision that creates more agents or files than their namespace's quota allows.
pub(crate) fn check_quota(state: &State, decision: &Decision) -> Result<(), Rejection> {
    let mut created = BTreeMap::<&Name, Vec<&AgentRecord>>::new();
    for change in &decision.changes {
        if let AgentChange::Transition(None, agent) = change {
            super::forks::check_disk(state, agent)?;
            created.entry(&agent.namespace).or_default().push(agent);
        }
    }
    created.into_iter().try_for_each(|(namespace, new)| {
        let replaced = (new.iter()).flat_map(|it| super::forks::replaced_by(state, it));
        check_room(state, namespace, new.len(), || replaced.count())
    })
}

/// `replaced` counts the agents that the new ones replace, and runs only under a quota.
fn check_room(
    state: &State,
    namespace: &Name,
    more: usize,
    replaced: impl FnOnce() -> usize,
) -> Result<(), Rejection> {
    let Some(max) = state.namespace(namespace).and_then(|it| it.quota.agents) else {
        return Ok(());
    };
    let used = state.agents.count_in(namespace).saturating_sub(replaced());
    if used + more <= max as usize {
        return Ok(());
    }
    let message = format!(
        "quota of namespace {namespace}: agents {used} of {max} in use; remove some or raise the quota"
    );
    Err(Rejection::new(Reason::LimitReached, message).with_cause(FailureCause::QuotaExceeded))
}

/// Gives an agent the owner of its new version, because a program submits jobs with its owner's rights.
pub(super) fn follow_owner(d: &mut ChangeBuilder<'_>, agent: &AgentRecord) {
    let state = d.state;
    let old = state.agents.agent(agent.id);
    // A pinned original can have a version that its type has dropped, together with its owner.
    let of_original = || state.owner(agent.fork.as_ref().filter(|_| old.is_none())?.agent.0);
    if let Some(member) = &agent.membership
        && old.and_then(|old| Some(old.membership.as_ref()?.version)) != Some(member.version)
        && let Some(of) = state.agents.type_by_id(member.of)
        && let Some(owner) = state
            .owner(of.owner_key(member.version))
            .or_else(of_original)
        && state.owner(agent.id.0) != Some(owner)
    {
        d.push(AccessChange::Owner(agent.id.0, owner.clone()));
    }
}

/// Records the events and owners for a change to a type.
pub(super) fn announce(d: &mut ChangeBuilder<'_>, change: &AgentChange) {
    let Some(RecordKey::Type(namespace, name)) = change.key() else {
        return;
    };
    let (state, by) = (d.state, d.by_caller());
    let old = state.agents.type_named(&namespace, &name).map(Arc::as_ref);
    let (kind, what) = match change {
        AgentChange::Put(Record::Type(new)) => {
            update_owners(d, old, Some(new));
            let was_halted = old.is_some_and(|old| old.rollout.halt.is_some());
            let is_same = old.is_some_and(|old| old.current == new.current);
            let number = new.current;
            match &new.rollout.halt {
                Some(_) if was_halted => return,
                Some(halt) => (
                    "agent.rollout_halted",
                    format!("halted its rollout: {}", halt.message),
                ),
                None if is_same && !was_halted => return,
                None if new.rollout.is_rollback => (
                    "agent.type_rolled_back",
                    format!("was rolled back to version {number} {by}"),
                ),
                None => (
                    "agent.type_deployed",
                    format!("was set to version {number} {by}"),
                ),
            }
        }
        _ => {
            update_owners(d, old, None);
            if let Some(old) = old {
                super::credentials::remove_tokens(d, old.id);
            }
            ("agent.type_removed", "was removed".to_owned())
        }
    };
    let subject = Subject::Namespace(namespace.clone());
    d.event_in(
        &namespace,
        kind,
        subject,
        format!("agent type {name} {what}"),
    );
    d.set_event_resource("agent-type", name.as_str());
}
