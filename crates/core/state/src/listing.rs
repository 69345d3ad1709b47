//! Lists agents by owner without decoding cold ones.
//!
//! `cold/list/owners/GROUP` counts the cold agents of each [`OwnedAgents`] group, and
//! `cold/list/owned/HASH/ID` holds the name of each.

use prism_agents::{AgentName, AgentRecord, AgentSource, AgentState, merge_agents};
use prism_cold::{ColdEntry, ScanOrder, key_after, prefix_end};
use prism_types::{AgentId, Name};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{OwnerRecord, State};

const GROUPS: &str = "cold/list/owners/";

/// A group of agents with the same owner, namespace and state. Its JSON is part of their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnedAgents {
    /// The owner.
    pub owner: OwnerRecord,
    /// The namespace.
    pub namespace: Name,
    /// The state.
    pub state: AgentState,
}

/// The start of the keys of a group's agents. The hash keeps these keys short.
fn members_prefix(group_json: &str) -> String {
    let hash: [u8; 32] = Sha256::digest(group_json.as_bytes()).into();
    format!("cold/list/owned/{}/", hex::encode(&hash[..12]))
}

impl State {
    fn owner_group(&self, agent: &AgentRecord) -> Option<OwnedAgents> {
        Some(OwnedAgents {
            owner: self.owner(agent.id.0)?.clone(),
            namespace: agent.namespace.clone(),
            state: agent.state(),
        })
    }

    /// The keys by which an agent is found through its owner while it is cold.
    pub(crate) fn agent_list_entry(&self, id: AgentId) -> ColdEntry {
        let mut entry = ColdEntry::default();
        if let Some(agent) = self.agents().agent(id)
            && let Some(group) = self.owner_group(agent)
        {
            let json = serde_json::to_string(&group).expect("a group has only strings");
            entry.record(format!("{}{id}", members_prefix(&json)), &agent.name);
            entry.total(format!("{GROUPS}{json}"), 1);
        }
        entry
    }

    fn stored_groups(&self) -> impl Iterator<Item = (String, OwnedAgents, u64)> {
        self.cold_keys.totals(GROUPS).filter_map(|(json, count)| {
            let group = serde_json::from_str::<OwnedAgents>(&json);
            let group = self.cold_keys.or_fault(GROUPS, group)?;
            Some((json, group, count))
        })
    }

    /// The groups of the cold agents that have an owner, each with its number of agents.
    pub fn cold_owned_agents(&self) -> impl Iterator<Item = (OwnedAgents, u64)> {
        self.stored_groups().map(|(_, group, count)| (group, count))
    }

    /// The resident and cold agents of the wanted groups by ID, starting after `after`.
    pub fn agents_by_owner<'a>(
        &'a self,
        after: Option<AgentId>,
        order: ScanOrder,
        wanted: &dyn Fn(&OwnedAgents) -> bool,
    ) -> impl Iterator<Item = (AgentId, AgentName)> + use<'a> {
        let is_ahead = |id: AgentId| after.is_none_or(|after| rank(id, order) > rank(after, order));
        let resident = (self.agents().resident())
            .filter(|agent| is_ahead(agent.id))
            .filter(|agent| self.owner_group(agent).is_some_and(|it| wanted(&it)))
            .map(|agent| (agent.id, agent.name.clone()));
        let mut sources: Vec<AgentSource<'a>> =
            vec![Box::new(Vec::from_iter(resident).into_iter())];
        for (json, ..) in self.stored_groups().filter(|(_, group, _)| wanted(group)) {
            sources.push(self.owned_members(members_prefix(&json), after, order));
        }
        merge_agents(sources, order)
    }

    fn owned_members(
        &self,
        prefix: String,
        after: Option<AgentId>,
        order: ScanOrder,
    ) -> AgentSource<'_> {
        let (keys, length) = (&self.cold_keys, prefix.len());
        let range = match (after.map(|id| format!("{prefix}{id}")), order) {
            (None, _) => keys.prefix(&prefix),
            (Some(key), ScanOrder::Ascending) => keys.range(key_after(&key), prefix_end(&prefix)),
            (Some(key), ScanOrder::Descending) => keys.range(prefix, key),
        };
        Box::new(range.filter_map(move |(key, name)| {
            let id = keys.or_fault(&key, key[length..].parse::<AgentId>())?;
            Some((id, keys.decode::<AgentName>(&key, &name)?))
        }))
    }
}

/// A number that ascends in the direction of `order`.
fn rank(id: AgentId, order: ScanOrder) -> u128 {
    match order {
        ScanOrder::Ascending => id.0.0,
        ScanOrder::Descending => !id.0.0,
    }
}
