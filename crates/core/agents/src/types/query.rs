//! Indexes and reads of agent types.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prism_types::{AgentId, Name, TimeMs};

use super::MemberStanding;
use crate::cold::key;
use crate::table::{update_count, update_map, update_set};
use crate::{AgentRecord, AgentTable, AgentType};

/// The types by namespace and name, with their indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TypeIndex {
    pub records: BTreeMap<(Name, Name), Arc<AgentType>>,
    pub by_id: BTreeMap<AgentId, Arc<AgentType>>,
    /// The number of resident agents by type and standing.
    pub members: BTreeMap<(AgentId, MemberStanding), usize>,
    /// Schedules by their next due time.
    pub due: BTreeSet<(TimeMs, AgentId)>,
}

/// The agents that have one version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VersionCount {
    /// All of them.
    pub agents: usize,
    /// Those with an [`AgentRecord::program_fault`].
    pub broken: usize,
}

/// Counts a type's existing agents by when they move to its current version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RolloutPlan {
    /// Agents that move at once.
    pub now: u64,
    /// Agents that move when they next wait, or after their open turn.
    pub later: u64,
    /// Agents that keep their version.
    pub unchanged: u64,
    /// Those of `now` that are parked or failed, and resume.
    pub resumed: u64,
    /// Those that move and do not use turns, so that the new program replays their journals.
    pub replaying: u64,
}

impl AgentTable {
    pub(crate) fn link_type(&mut self, record: &Arc<AgentType>, add: bool) {
        let key = (record.namespace.clone(), record.name.clone());
        update_map(&mut self.types.records, key, record, add);
        update_map(&mut self.types.by_id, record.id, record, add);
        if let Some(due) = record.next_due() {
            update_set(&mut self.types.due, (due, record.id), add);
        }
        for version in &record.versions {
            update_count(&mut self.programs, version.template.program, add);
        }
    }

    pub(crate) fn link_member(&mut self, agent: &AgentRecord, add: bool) {
        if let Some(key) = agent.standing() {
            update_count(&mut self.types.members, key, add);
        }
    }

    /// All types, by namespace and name.
    pub fn types(&self) -> impl Iterator<Item = &Arc<AgentType>> {
        self.types.records.values()
    }

    /// A type by name.
    pub fn type_named(&self, namespace: &Name, name: &Name) -> Option<&Arc<AgentType>> {
        self.types.records.get(&(namespace.clone(), name.clone()))
    }

    /// A type by ID.
    pub fn type_by_id(&self, id: AgentId) -> Option<&Arc<AgentType>> {
        self.types.by_id.get(&id)
    }

    /// The type of a top-level agent.
    pub fn type_of(&self, agent: &AgentRecord) -> Option<&Arc<AgentType>> {
        self.type_by_id(agent.membership.as_ref()?.of)
    }

    /// The types whose schedules are due, earliest first.
    pub fn due_types(&self, now: TimeMs) -> impl Iterator<Item = &Arc<AgentType>> {
        let due = self.types.due.iter().take_while(move |(at, _)| *at <= now);
        due.filter_map(|(_, id)| self.type_by_id(*id))
    }

    /// The number of a namespace's agents, including sub-agents and finished ones.
    pub fn count_in(&self, namespace: &Name) -> usize {
        let entry = self.namespaces.get(namespace);
        entry.map_or(0, |entry| entry.agents.len()) + self.cold.count_in(namespace, |_| true)
    }

    /// A type's agents by version, including versions that it no longer retains.
    pub fn version_counts(&self, id: AgentId) -> BTreeMap<u32, VersionCount> {
        let mut counts = BTreeMap::<u32, VersionCount>::new();
        for (member, agents) in self.standings(id) {
            let count = counts.entry(member.version).or_default();
            count.agents += agents;
            count.broken += usize::from(member.fault.is_some()) * agents;
        }
        counts
    }

    /// The number of a type's agents.
    pub fn member_count(&self, id: AgentId) -> usize {
        self.version_counts(id).values().map(|it| it.agents).sum()
    }

    /// A type's agents and their sub-agents by name, starting after `after`.
    pub(crate) fn below_type<'a>(
        &'a self,
        of: &AgentType,
        after: &str,
    ) -> impl Iterator<Item = &'a Arc<AgentRecord>> + use<'a> {
        self.named_after(&of.namespace, after, of.prefix())
    }

    /// Counts the moves of a type's agents. The type's record need not be committed.
    pub fn rollout_plan(&self, of: &AgentType) -> RolloutPlan {
        let mut plan = RolloutPlan::default();
        for (member, agents) in self.standings(of.id) {
            let (target, agents) = (of.target_for(member), agents as u64);
            plan.replaying += u64::from(target.is_some() && member.replays) * agents;
            match target {
                None => plan.unchanged += agents,
                Some(_) if of.can_move(member) => {
                    plan.now += agents;
                    plan.resumed += u64::from(of.resumes(member)) * agents;
                }
                Some(_) => plan.later += agents,
            }
        }
        plan
    }

    /// The number of a type's agents with each standing. A standing can occur twice.
    fn standings(&self, of: AgentId) -> impl Iterator<Item = (MemberStanding, usize)> {
        let resident = self.types.members.range((of, MemberStanding::default())..);
        let resident = resident.take_while(move |(key, _)| key.0 == of);
        let cold = self.cold.json_totals(key::standings(of));
        resident.map(|(key, agents)| (key.1, *agents)).chain(cold)
    }
}
